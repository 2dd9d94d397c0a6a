# The steps of a release (RELEASING.md). `make dist` writes dist/, and `make publish` pushes from there.
OWNER    ?=
REGISTRY ?= ghcr.io
SOURCE   ?= https://github.com/$(OWNER)/numaplace
ARCHES   ?= amd64 arm64
BASE     ?= docker.io/library/python:3.15-slim
HELM     ?= helm
# 1 for a registry without TLS.
PLAIN_HTTP ?=

VERSION   = $(shell sed -n 's/^version = "\(.*\)"$$/\1/p' pyproject.toml)
# Registries take no capital letters.
NAMESPACE = $(REGISTRY)/$(shell echo '$(OWNER)' | tr A-Z a-z)
IMAGE     = $(NAMESPACE)/numaplace
CHARTS    = oci://$(NAMESPACE)/charts
TLS       = $(if $(PLAIN_HTTP),--tls-verify=false)
LIST      = localhost/numaplace-release:$(VERSION)

.PHONY: owner version release-notes dist dist-image dist-chart dist-wheel dist-plugin dist-checksums publish publish-image publish-chart

owner:
	@[ -n '$(OWNER)' ] || { echo 'OWNER is not set: name the account that publishes, as in: make dist OWNER=example' >&2; exit 2; }

version:
	@echo $(VERSION)

# The changelog's section of this version.
release-notes:
	@awk '/^## / { own = index($$0, "## [$(VERSION)]") == 1; next } own { print; found = 1 } \
	    END { if (!found) { print "CHANGELOG.md has no section [$(VERSION)]" >"/dev/stderr"; exit 2 } }' CHANGELOG.md

dist: owner
	rm -rf dist
	$(MAKE) dist-wheel dist-plugin dist-chart dist-image
	$(MAKE) dist-checksums

# Needs buildah, and qemu-user-static for another architecture than the machine's. Each image contains its SBOM.
dist-image: owner
	mkdir -p dist/images
	for arch in $(ARCHES); do \
	    archive=dist/images/$$arch.tar && rm -f $$archive && \
	    buildah bud $(TLS) --platform linux/$$arch --ignorefile .dockerignore --build-arg BASE=$(BASE) \
	        --build-arg REVISION=$$(git rev-parse HEAD) --label org.opencontainers.image.source=$(SOURCE) \
	        --tag $(IMAGE):$(VERSION)-$$arch . && \
	    buildah push --quiet $(IMAGE):$(VERSION)-$$arch docker-archive:$$archive:$(IMAGE):$(VERSION)-$$arch && \
	    $(PYTHON) hack/image/check.py $$archive dist/numaplace-$(VERSION)-$$arch.cdx.json || exit; \
	done

dist-chart: owner $(RUNS)
	rm -rf dist/chart
	$(BIN)/python -m hack.published dist/chart $(IMAGE) $(CHARTS)/numaplace $(SOURCE)
	$(HELM) package dist/chart --destination dist

# With the locked setuptools. The wheel is built from the source archive, so both are complete.
dist-wheel: $(RUNS) | $(BIN)/uv
	$(BIN)/uv build --quiet --no-build-isolation --python $(BIN)/python --out-dir dist

dist-plugin: owner
	kubectl-plugin/package.sh dist $(SOURCE)

dist-checksums:
	cd dist && find . -maxdepth 1 -type f ! -name '.*' ! -name SHA256SUMS -printf '%P\n' | sort | xargs sha256sum >SHA256SUMS

# Log in first, with `buildah login` and `helm registry login`. The image goes first, because the chart names it.
publish: publish-image
	$(MAKE) publish-chart

publish-image: owner
	buildah manifest rm $(LIST) >/dev/null 2>&1 || true
	buildah manifest create $(LIST)
	for arch in $(ARCHES); do buildah manifest add $(LIST) containers-storage:$(IMAGE):$(VERSION)-$$arch || exit; done
	buildah manifest push $(TLS) --all --rm $(LIST) docker://$(IMAGE):$(VERSION)

publish-chart: owner
	$(HELM) push $(if $(PLAIN_HTTP),--plain-http) dist/numaplace-$(VERSION).tgz $(CHARTS)
