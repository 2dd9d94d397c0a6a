#!/bin/sh
# `make lowest`: installs the wheel with the lowest versions that pyproject.toml allows, and tests it there.
# Arguments: uv, and Python 3.15.
set -eu
uv=$1
cd "$(dirname "$0")/.."
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
bin=$scratch/venv/bin

# The wheel is built from the source archive, so both are complete.
"$uv" build --quiet --out-dir "$scratch"
"$uv" venv --quiet --python "$2" "$scratch/venv"
"$uv" pip compile --quiet --python "$bin/python" --resolution lowest-direct pyproject.toml -o "$scratch/lowest.txt"
"$uv" pip install --quiet --python "$bin/python" -r "$scratch/lowest.txt" "$scratch"/*.whl

"$bin/numaplace" demo >/dev/null
for example in "$scratch"/venv/share/numaplace/docs/examples/scenario*.yaml; do "$bin/numaplace" simulate "$example" >/dev/null; done
"$bin/kubectl-numaplace" version --client

"$uv" pip install --quiet --python "$bin/python" -c "$scratch/lowest.txt" \
    hypothesis pytest pytest-asyncio pytest-timeout pytest-xdist
# The tests of the code that uses a dependency.
"$bin/pytest" -n "$(nproc)" --dist loadfile tests/api tests/adapters/apiserver tests/adapters/kubelet tests/config tests/gate tests/metrics \
    tests/daemon/test_daemon_compatibility.py tests/daemon/test_daemon_http.py
