#!/usr/bin/env bash
# Generates the packages `api` below plugin/numaplace from the .proto files (proto/README.md).
# With --check it changes nothing and fails if the committed code is not what would be generated.
set -euo pipefail
cd "$(dirname "$0")/.."
target=plugin
python=.venv/bin/python
if [ "${1:-}" = --check ]; then
    target=$(mktemp -d)
    trap 'rm -rf "$target"' EXIT
fi
PATH="$PWD/.venv/bin:$PATH"

# Folder, further options of protoc.
generate() {
    local folder=$1
    shift
    "$python" -m grpc_tools.protoc --proto_path=proto --python_out="$target" --mypy_out=quiet:"$target" "$@" \
        "proto/$folder"/*.proto
    # After each service, protoc adds a class for gRPC's experimental calls without a channel. Nothing uses them.
    find "$target/$folder" -name '*_pb2_grpc.py' -exec "$python" -c '
import pathlib, re, sys
unused = re.compile(r" # This class is part of an EXPERIMENTAL API.\n.*\n(?:(?: .*)?\n)*")
for path in map(pathlib.Path, sys.argv[1:]):
    path.write_text(unused.sub("", path.read_text()).rstrip() + "\n")
' {} +
    printf '"""Generated from proto/%s by proto/generate.sh; never edited."""\n' "$folder" \
        > "$target/$folder/__init__.py"
    if [ "$target" != plugin ] && ! diff -r --exclude=__pycache__ "$target/$folder" "plugin/$folder"; then
        echo "generated code is not current: run 'make proto'" >&2
        exit 1
    fi
}

generate numaplace/adapters/kubelet/api --grpc_python_out="$target" --mypy_grpc_out=quiet:"$target"
generate numaplace/adapters/nri/api # its calls are ttrpc, not gRPC
if [ "$target" != plugin ]; then echo "generated code is current"; fi
