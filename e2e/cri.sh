#!/usr/bin/env bash
# Generates the container runtime interface (CRI) in Python, from the proto file inside its Go module, and prints the
# folder. It is kept in the end-to-end tests' cache. Needs Go and a .venv.
set -euo pipefail
cd "$(dirname "$0")"

version=v0.37.3
python=$(realpath -s ../.venv/bin/python)
export GOTOOLCHAIN=${GOTOOLCHAIN:-auto} # Debian's Go would not fetch a newer one by itself
cache=${NUMAPLACE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/numaplace}/e2e

versions=$("$python" -c 'import grpc_tools, importlib.metadata as m; print(m.version("grpcio-tools"), m.version("protobuf"))')
key=$(echo "$version $versions" | sha256sum | cut -c1-12)
cri=$cache/cri-$version-$key
if [ ! -d "$cri" ]; then
    module=$(cd kubelet && go mod download -json "k8s.io/cri-api@$version" |
        "$python" -c 'import json, sys; print(json.load(sys.stdin)["Dir"])')
    part=$cri.part.$$
    mkdir -p "$part"
    cp "$module/pkg/apis/runtime/v1/api.proto" "$part/cri.proto"
    chmod u+w "$part/cri.proto"
    "$python" -m grpc_tools.protoc --proto_path="$part" --python_out="$part" --grpc_python_out="$part" cri.proto >&2
    rm -rf "$cri"
    mv "$part" "$cri"
fi
echo "$cri"
