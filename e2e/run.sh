#!/usr/bin/env bash
# The end-to-end tests: a real kubelet on a simulated NUMA node (e2e/README.md).
#
#   e2e/run.sh [pytest arguments]     builds what is missing, then runs the tests
#   e2e/run.sh --prepare              only builds what is missing
#   e2e/run.sh --collect-only ...     only imports the tests; needs no root, as in every lane's run.sh
#
# NUMAPLACE_KUBELET is another kubelet to run, such as the output of `e2e/kubelet/get.sh 1.33`.
#
# Needs root and a .venv (`make e2e` makes it). Builds go to a cache outside the repository and are
# reused until the pinned modules or the Go version change.
set -euo pipefail
cd "$(dirname "$0")"

python=$(dirname "$PWD")/.venv/bin/python
export GOTOOLCHAIN=${GOTOOLCHAIN:-auto} # Debian's Go would not fetch a newer one by itself

say() { printf 'e2e: %s\n' "$*"; }
die() { printf 'e2e: %s\n' "$*" >&2; exit 2; }

check_prerequisites() {
    [ "$(id -u)" = 0 ] || die "must run as root: the kubelet needs it, and so does a private mount namespace"
    local tool
    for tool in unshare mount setpriv; do
        command -v "$tool" >/dev/null || die "'$tool' is missing (Debian packages: util-linux, mount)"
    done
    [ -x "$python" ] || die "there is no .venv: run 'make e2e' in the repository root"
    unshare -m true 2>/dev/null ||
        die "no private mount namespace can be made here (needs CAP_SYS_ADMIN: in a container, run it privileged)"
}

# Whatever ends the run, its processes are ended and its folder goes. Mounts live in the kubelet's
# own namespace and go with it.
run_tests() {
    local scratch pid status=0
    scratch=$(mktemp -d /tmp/np.XXXX) # short: a unix socket path has 107 bytes
    pid=
    trap 'rm -rf "$scratch"' EXIT
    trap '[ -z "$pid" ] || kill -TERM "$pid" 2>/dev/null || true' INT TERM HUP
    NUMAPLACE_E2E_KUBELET=$kubelet NUMAPLACE_E2E_CRI=$cri NUMAPLACE_E2E_SCRATCH=$scratch \
        "$python" -m pytest -c pytest.ini "$@" &
    pid=$!
    # A trapped signal ends `wait` early; pytest is then still tidying up.
    wait "$pid" || status=$?
    while kill -0 "$pid" 2>/dev/null; do
        wait "$pid" || status=$?
    done
    exit "$status"
}

if [ "${1:-}" = --collect-only ]; then
    kubelet=
    cri=$(./cri.sh)
    run_tests "$@"
fi
check_prerequisites
kubelet=${NUMAPLACE_KUBELET:-$(kubelet/get.sh)}
say "kubelet: $("$kubelet" --version) ($kubelet)"
# test_hand_back.py needs a kubelet before 1.37. Installing 1.34 takes seconds, and building 1.35 minutes.
if command -v micromamba >/dev/null; then older=1.34; else older=1.35; fi
export NUMAPLACE_E2E_OLDER_KUBELET; NUMAPLACE_E2E_OLDER_KUBELET=${NUMAPLACE_KUBELET:-$(kubelet/get.sh $older)}
cri=$(./cri.sh)
export NUMAPLACE_E2E_CONFORMANCE; NUMAPLACE_E2E_CONFORMANCE=$(conformance/build.sh)
[ "${1:-}" != --prepare ] || exit 0
run_tests "$@"
