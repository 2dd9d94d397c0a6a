#!/usr/bin/env bash
# Runs the commands of docs/kind.md as a reader pastes them. Fails with the first one that fails, or if the output
# lacks lines that the page promises.
# Needs docker, kind, kubectl, helm and python3. Your kubeconfig is not used.
set -euo pipefail
cd "$(dirname "$0")/../.."

die() { printf 'tutorial: %s\n' "$*" >&2; exit 2; }

for tool in docker kind kubectl helm python3; do
    command -v "$tool" >/dev/null || die "'$tool' is missing"
done
clusters=$(kind get clusters)
! grep -qx numaplace <<<"$clusters" || die "the cluster numaplace exists: run 'kind delete cluster --name numaplace'"

scratch=$(mktemp -d)
export KUBECONFIG=$scratch/kubeconfig
trap 'kind delete cluster --name numaplace >/dev/null 2>&1 || true; rm -rf "$scratch"' EXIT
trap 'exit 130' INT TERM HUP

sed -n '/^ *```sh$/,/^ *```$/{/```/!p}' docs/kind.md >"$scratch/commands"
bash -ex "$scratch/commands" | tee "$scratch/output"

PYTHONPATH=tests/docs python3 -B - "$scratch/output" <<'EOF'
import sys
from pathlib import Path

from doc_commands import excerpts, shows

output = Path(sys.argv[1]).read_text()
for command, excerpt in excerpts(Path("docs/kind.md")):
    if not shows(output, excerpt):
        sys.exit(f"tutorial: '{command}' did not print:\n{excerpt}")
EOF
