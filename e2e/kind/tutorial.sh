#!/usr/bin/env bash
# Runs the commands of docs/kind.md as a reader pastes them, and fails with the first one that fails.
# Needs docker, kind, kubectl and helm. Your kubeconfig is not used.
set -euo pipefail
cd "$(dirname "$0")/../.."

die() { printf 'tutorial: %s\n' "$*" >&2; exit 2; }

for tool in docker kind kubectl helm; do
    command -v "$tool" >/dev/null || die "'$tool' is missing"
done
clusters=$(kind get clusters)
! grep -qx numaplace <<<"$clusters" || die "the cluster numaplace exists: run 'kind delete cluster --name numaplace'"

scratch=$(mktemp -d)
export KUBECONFIG=$scratch/kubeconfig
trap 'kind delete cluster --name numaplace >/dev/null 2>&1 || true; rm -rf "$scratch"' EXIT
trap 'exit 130' INT TERM HUP

sed -n '/^ *```sh$/,/^ *```$/{/```/!p}' docs/kind.md >"$scratch/commands"
bash -ex "$scratch/commands"
