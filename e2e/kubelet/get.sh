#!/usr/bin/env bash
# Prints the path of a tested kubelet (plugin/numaplace/adapters/kubelet/versions.py), and builds or installs it if it is missing.
#
#   get.sh [MINOR]     such as 1.36; by default the version of this directory's go.mod
#
# A version with a Go module here is built from it. Other versions are conda-forge's, and need micromamba. All are kept
# in a cache outside the repository, until the pinned modules or the Go version change.
set -euo pipefail
cd "$(dirname "$0")"
export GOTOOLCHAIN=${GOTOOLCHAIN:-auto} # Debian's Go would not fetch a newer one by itself
cache=${NUMAPLACE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/numaplace}/e2e

say() { printf 'kubelet: %s\n' "$*" >&2; }
die() { say "$@"; exit 2; }

default=$(sed -n 's/^require k8s.io\/kubernetes v\(1\.[0-9]*\)\..*/\1/p' go.mod)
minor=${1:-$default}
tested=$(sed -n 's/^TESTED = //p' ../../plugin/numaplace/adapters/kubelet/versions.py | grep -o 'v1[^"]*')
version=$(awk -v prefix="v$minor." 'index($0, prefix) == 1' <<<"$tested")
[ -n "$version" ] || die "'$minor' is not the minor version of a tested kubelet: ${tested//$'\n'/ }"
mkdir -p "$cache"

if [ "$minor" != "$default" ] && [ ! -d "$minor" ]; then
    kubelet=$cache/kubernetes-node-$version/bin/kubelet
    if [ ! -x "$kubelet" ]; then
        command -v micromamba >/dev/null || die "$version is installed with micromamba, which is missing"
        say "installing $version"
        micromamba create --quiet --yes --prefix "${kubelet%/bin/*}" --override-channels --channel conda-forge \
            "kubernetes-node==${version#v}" >&2
    fi
else
    [ "$minor" = "$default" ] || cd "$minor"
    command -v go >/dev/null || die "Go 1.27 or newer is missing (Debian package: golang-go, or https://go.dev/dl)"
    # Inside the module, Go first fetches the toolchain that the module needs.
    go_version=$(go env GOVERSION) || die "$(cd / && go version) cannot build $version: install a newer Go"
    stamp="-X k8s.io/component-base/version"
    flags="-s -w $stamp.gitVersion=$version $stamp.gitMajor=1 $stamp.gitMinor=${minor#1.}"
    key=$({ cat go.mod go.sum tools.go; echo "$go_version $flags"; } | sha256sum | cut -c1-12)
    kubelet=$cache/kubelet-$version-$key
    if [ ! -x "$kubelet" ]; then
        say "building $version; this takes 5 to 20 minutes, once"
        CGO_ENABLED=0 go build -mod=readonly -trimpath -ldflags "$flags" -o "$kubelet.part.$$" \
            k8s.io/kubernetes/cmd/kubelet >&2
        mv "$kubelet.part.$$" "$kubelet"
    fi
fi
echo "$kubelet"
