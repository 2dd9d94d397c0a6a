"""Runs the suites that depend on the kubelet on each tested version, and prints a table (README.md)."""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from xml.etree import ElementTree

from numaplace.adapters.kubelet.versions import TESTED, TESTED_MINORS
from tabulate import tabulate

HERE = Path(__file__).resolve().parent
SUITES = {
    "strategies": (
        "test_strategies.py::test_strategy_decides_where_devices_come_from[4-numa-nodes-nvidia.com/gpu-2]",
        "test_containers.py::test_pods_in_a_burst[least-allocated]",
        "test_containers.py::test_init_containers_and_sidecars",
        "test_followed_cpus.py::test_devices_are_where_the_cpus_are",
    ),
    "steering": (
        "test_steering_stories.py::test_user_story[1 and 3]",
        "test_steering_stories.py::test_user_story[2]",
        "test_steering_events.py::test_what_init_containers_keep",
        "test_steering_events.py::test_the_kubelet_is_killed",
    ),
    "turns": ("test_turns.py::test_mixed_pods_land_where_the_kep_puts_them[single-numa-node]",),
    "relay": (
        "test_relay.py::test_pods_get_the_devices_of_all_six[single-numa-node]",
        "test_relay.py::test_the_kubelet_restarts",
        "test_attach.py::test_pods_follow_the_strategy_through_restarts_and_no_device_is_lost",
        "test_relay.py::test_a_vendor_restarts[nvidia-9]",
        "test_doctor.py::test_a_resource_that_another_plugin_serves",
    ),
    "handing back": (
        "test_hand_back.py::test_an_upgrade_and_an_exit_leave_no_gap",
        "test_hand_back.py::test_the_plugin_serves_alone_after_a_kill_of_the_container",
        "test_hand_back.py::test_a_kill_just_after_the_plugins_restart_is_repaired",
    ),
    "ended pods": ("test_ended_pods.py",),
    "feature gates": ("test_feature_gates.py",),
}
"""Tests of run.sh. A file belongs to one suite."""

EXCLUDED = {"1.36": ("test_steering_events.py::test_what_init_containers_keep",)}
"""Kubelet 1.36.8 resizes a pod with CPUs or memory after its init container, and panics without pod cgroups
(``doPodResizeAction``). The simulated node has none."""


def cell(tests: list[str], cases: list[ElementTree.Element]) -> tuple[str, bool]:
    """Return a suite's text and whether it passed, from JUnit's test cases. A skipped test has not passed."""
    modules = {test.partition(".py")[0] for test in tests}
    results = [len(case) == 0 for case in cases if case.get("classname") in modules]
    passed = len(results) >= len(tests) and all(results)
    return f"{sum(results)} of {len(results)}{'' if passed else ' FAILED'}", passed


def run(minor: str) -> tuple[list[str], bool]:
    """Return the cells of a version's row, and whether all suites passed."""
    got = subprocess.run([HERE / "kubelet/get.sh", minor], stdout=subprocess.PIPE, text=True, check=False)
    if got.returncode:
        return ["NO KUBELET"] * len(SUITES), False
    suites = [[test for test in suite if test not in EXCLUDED.get(minor, ())] for suite in SUITES.values()]
    with tempfile.TemporaryDirectory() as directory:
        report = Path(directory, "junit.xml")
        options = ("-q", "-n", "2", "--dist", "loadfile", f"--junitxml={report}")
        tests = (test for suite in suites for test in suite)
        env = os.environ | {"NUMAPLACE_KUBELET": got.stdout.strip(), "NUMAPLACE_E2E_LOGS": f"logs/{minor}"}
        done = subprocess.run([HERE / "run.sh", *options, *tests], env=env, check=False)
        cases = list(ElementTree.parse(report).iter("testcase")) if report.exists() else []
    cells = [cell(suite, cases) for suite in suites]
    return [text for text, _ in cells], done.returncode == 0 and all(passed for _, passed in cells)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("minors", nargs="*", metavar="MINOR", help=f"default: {' '.join(TESTED_MINORS)}")
    parser.add_argument("--collect-only", action="store_true", help="only check that the suites' tests exist")
    arguments = parser.parse_args()
    if arguments.collect_only:
        tests = (test for suite in SUITES.values() for test in suite)
        return subprocess.run([HERE / "run.sh", "--collect-only", "-qq", *tests], check=False).returncode
    minors = arguments.minors or TESTED_MINORS
    versions = dict(zip(TESTED_MINORS, TESTED, strict=True))
    if unknown := [minor for minor in minors if minor not in versions]:
        parser.error(f"{unknown[0]!r} is not one of {', '.join(TESTED_MINORS)}")
    rows, all_passed = [], True
    for minor in minors:
        started = time.monotonic()
        cells, passed = run(minor)
        all_passed &= passed
        rows.append([versions[minor], *cells, f"{time.monotonic() - started:.0f}"])
    print(tabulate(rows, headers=["kubelet", *SUITES, "seconds"], disable_numparse=True))
    return 0 if all_passed else 1


if __name__ == "__main__":
    sys.exit(main())
