# The image of the daemon. From a checkout:
#
#   docker build --platform linux/amd64 -t registry.example.com/numaplace:0.17.0 .
#
# Another base, by digest or from a mirror, needs Python 3.15 with venv in both stages:
#
#   docker build --build-arg BASE=mirror.example.com/python:3.15-slim -t ... .
ARG BASE=python:3.15-slim

FROM ${BASE} AS build
WORKDIR /src
# The bill of materials lists the base's packages, without those that this stage adds.
RUN mkdir /base && cp --parents --dereference /etc/os-release /var/lib/dpkg/status /base \
    || echo 'The bill of materials lists the system packages only for a base with dpkg.'
# For strip. A build without a Debian mirror, or on another base, still works.
RUN apt-get update -qq && apt-get install -qq --no-install-recommends binutils \
    || echo 'Without binutils, the image is 13 MB larger.'
# A virtual environment without pip: only what runs is copied into the image.
RUN python3 -m venv --without-pip /opt/numaplace && python3 -m venv /opt/build
COPY requirements/run.lock requirements/build.lock requirements/
RUN /opt/build/bin/pip --python /opt/numaplace/bin/python install \
        --no-cache-dir --no-compile --require-hashes -r requirements/run.lock \
    && /opt/build/bin/pip install --no-cache-dir --require-hashes -r requirements/build.lock
# The kubernetes package imports its generated API classes and models on first use, and numaplace uses none: 120 MB.
# Nothing reads pydantic's old API, type stubs, C sources, or the compiled modules' symbols for debuggers: 17 MB.
RUN cd /opt/numaplace/lib/python3*/site-packages \
    && find kubernetes -regex '.*/client/\(api\|models\)/.*\.py' ! -name __init__.py -delete \
    && rm -r pydantic/v1 \
    && find . -regex '.*\.\(pyi\|pyx\|pxd\|h\|cc\)' -delete \
    && if command -v strip; then find . -name '*.so' -exec strip --strip-unneeded {} +; fi
COPY pyproject.toml README.md LICENSE ./
COPY docs docs
COPY plugin plugin
# Bytecode by hash, not by time: the image is then the same whenever it is built. Without bytecode a start takes
# 0.6 s longer, and a read-only root cannot keep what Python compiles.
RUN /opt/build/bin/pip wheel --no-cache-dir --no-deps --no-build-isolation --wheel-dir /wheels . \
    && /opt/build/bin/pip --python /opt/numaplace/bin/python install \
        --no-cache-dir --no-compile --no-deps /wheels/*.whl \
    && /opt/numaplace/bin/python -m compileall -q --invalidation-mode unchecked-hash /opt/numaplace/lib \
    && /opt/numaplace/bin/python -c 'import grpc, xxhash, numaplace.adapters.apiserver.library, numaplace.gate.app'

# What is in the image: the packages of Python as they are installed, and those of the base.
COPY requirements/sbom.lock requirements/
RUN python3 -m venv /opt/sbom \
    && /opt/sbom/bin/pip install --no-cache-dir --require-hashes -r requirements/sbom.lock
COPY hack/image/sbom.py hack/image/
RUN /opt/sbom/bin/cyclonedx-py environment --output-reproducible --pyproject pyproject.toml \
        /opt/numaplace/bin/python >/tmp/python.json \
    && /opt/sbom/bin/python hack/image/sbom.py /base </tmp/python.json >/opt/numaplace/sbom.cdx.json

# Nothing here changes its user or installs packages: su, mount, pip and their like only help an intruder.
FROM ${BASE} AS base
RUN find / -xdev -type f -perm /6002 -exec chmod a-s,o-w {} + \
    && rm -rf /usr/local/lib/python3*/site-packages/* /usr/local/bin/pip* /usr/local/bin/wheel
# The official Python images have no bytecode for the standard library. Each process would compile its imports again,
# which doubles the time of a short one. The excluded packages are never imported.
RUN python3 -B -m compileall -q -f --invalidation-mode unchecked-hash -x '/(tests?|idlelib|tkinter|turtledemo)/' \
        "$(python3 -B -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')"

FROM base
ARG BASE
ARG VERSION=0.17.0
ARG REVISION=unknown
LABEL org.opencontainers.image.title="numaplace" \
      org.opencontainers.image.description="A Kubernetes device plugin that puts SR-IOV VFs and GPUs on the right NUMA node" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}" \
      org.opencontainers.image.base.name="${BASE}"
COPY --from=build /opt/numaplace /opt/numaplace
ENV PATH=/opt/numaplace/bin:$PATH PYTHONDONTWRITEBYTECODE=1
# The kubelet's sockets belong to root, so `run` needs user 0, but no capability: run it with all of them dropped.
# Commands that open no socket (simulate, explain, config check) work as any user.
USER 0
EXPOSE 9477
ENTRYPOINT ["numaplace"]
