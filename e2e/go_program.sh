#!/usr/bin/env bash
# Builds a Go program of ours and prints its path:
#
#   e2e/go_program.sh FOLDER NAME CACHE WHAT
#
# It is kept as CACHE/NAME-... in the cache until its source, the pinned modules or the Go version change. WHAT is told
# while it builds. Needs neither root nor a kubelet. With NUMAPLACE_E2E_MANAGERS=1.38 it is built against that
# kubelet's modules (conformance/kubelet-1.38.mod), with the build tag kubelet_1_38.
set -euo pipefail
shopt -s nullglob
here=$(cd "$(dirname "$0")" && pwd)
cd "$1"
name=$2 cache=${NUMAPLACE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/numaplace}/$3 what=$4
flags="-s -w"
module=go tags=
if [ "${NUMAPLACE_E2E_MANAGERS:-}" = 1.38 ]; then
    module=$here/conformance/kubelet-1.38 tags=kubelet_1_38
fi

command -v go >/dev/null || { echo "$name: Go 1.27 or newer is missing" >&2; exit 2; }
key=$({ cat "$module.mod" "$module.sum" ./*.go ./*.s; go env GOVERSION; echo "$flags"; } | sha256sum | cut -c1-12)
program=$cache/$name-$key
if [ ! -x "$program" ]; then
    echo "$name: building $what, once" >&2
    mkdir -p "$cache"
    CGO_ENABLED=0 go build -mod=readonly -modfile "$module.mod" -tags "$tags" -trimpath -ldflags "$flags" \
        -o "$program.part.$$" . >&2
    mv "$program.part.$$" "$program"
fi
echo "$program"
