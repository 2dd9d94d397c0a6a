"""The daemon with the chart's CPU request and deadline, beside jobs that use all their cores."""

import json
import os
import re
import subprocess
from collections import defaultdict
from dataclasses import replace
from pathlib import Path

import pytest
from harness.busy_node import DEFAULT_MILLICORES, START_SECONDS, busy_node
from harness.cpu_weights import DAEMON_POD, IS_V2
from harness.daemon import COMMAND
from harness.kubelet import kubelet_minor
from numaplace.adapters.host.pod_shares import REPORTED_FROM_MINOR
from numaplace.adapters.kubelet.constants import FALLS_BACK_FROM_MINOR
from numaplace.metrics.incidents import REPEATED

ROUNDS = int(os.environ.get("NUMAPLACE_E2E_BUSY_ROUNDS", "0"))
SATURATED_START = os.environ.get("NUMAPLACE_E2E_BUSY_START") == "1"
"""That adds two minutes, so by default it is left to the cluster's ``test_saturated.py``."""
CORES = {max(os.sched_getaffinity(0))}
"""The node has one core, so that other tests keep theirs. More cores with a job each give the same share."""
MEASURED_SIZES = (1, 2, 2, 1, 1, 1)

measurement = pytest.mark.skipif(not ROUNDS, reason="a measurement for `python -m bench --only busy`")


@pytest.fixture
def newer(tools):
    if kubelet_minor(tools.kubelet) < FALLS_BACK_FROM_MINOR:
        pytest.skip("this kubelet keeps one endpoint for a resource")
    return tools


@pytest.fixture
def older(tools):
    kubelet = Path(os.environ["NUMAPLACE_E2E_OLDER_KUBELET"])
    if IS_V2 or kubelet_minor(kubelet) >= REPORTED_FROM_MINOR:
        pytest.skip("needs cgroup v1, and a kubelet that does not report a pod's shares")
    return replace(tools, kubelet=kubelet)


def pod_ms(waves):
    return 1000 * sum(one.seconds for one in waves) / sum(len(one.pods) for one in waves)


def total(daemon, metric):
    return sum(float(line.split()[-1]) for line in daemon.metrics().splitlines() if line.startswith(metric))


def has_waited_often(daemon):
    starved = sum(one["count"] for one in daemon.page("/incidents")["incidents"] if one["kind"] == "starved")
    print(f"{starved} recent decisions were starved")
    return starved >= REPEATED


def doctor_warnings(daemon):
    """Return the advice of each warning and problem, by code."""
    command = [COMMAND, "doctor", "-o", "json", "--config", daemon.config_file]
    done = subprocess.run(command, env=daemon.env, capture_output=True, timeout=60, check=False)
    findings = json.loads(done.stdout)["findings"]
    return {one["code"]: one["advice"] for one in findings if one["level"] in ("warning", "problem")}


@pytest.mark.timeout(300 + START_SECONDS)
def test_a_starved_daemon_places_pods_as_on_an_idle_node(newer, scratch, logs, report):
    sizes, busy_waves = (1, 2, 2, 1), 0
    with (
        busy_node(newer, scratch, logs=logs, cores=CORES) as node,
        node.daemon(saturated_start=SATURATED_START) as daemon,
    ):
        idle = node.wave(sizes, saturated=False)
        assert [(one.numa_nodes, one.paired) for one in idle.pods] == [({n}, True) for n in (0, 1, 0, 1)]
        # The kernel decides which calls wait. One wave usually has enough of them.
        while not (busy_waves and has_waited_often(daemon)):
            busy = node.wave(sizes, saturated=True)
            busy_waves += 1
            assert daemon.alive, "the watchdog must not kill a starved daemon"
            assert busy.pods == idle.pods
            assert total(daemon, "numaplace_fallbacks_total") == 0
            assert total(daemon, "numaplace_variables_omitted_total") == 0
        before = doctor_warnings(daemon)
        advised = re.search(r"raise resources.requests.cpu to (\d+)m", before.pop("cpu-starved"))
        assert daemon.terminate() == 0
        # A new request replaces the pod. That alone removes the finding, so the load is repeated.
        with node.daemon() as replacement:
            node.weights.request(DAEMON_POD, int(advised[1]))
            for _ in range(busy_waves):
                assert node.wave(sizes, saturated=True).pods == idle.pods
            assert doctor_warnings(replacement).keys() <= before.keys()
    report.lines.append(
        f"{len(sizes)} pods took {idle.seconds:.1f} s, and {busy.seconds:.1f} s on a busy core"
    )


@pytest.mark.timeout(300 + START_SECONDS + 60 * ROUNDS)
def test_figures_with_cgroup_v1_stay_within_a_second_of_the_twin(older, scratch, logs):
    """The daemon starts with 2 shares, and loses its raised ones again, as at a reload of systemd."""
    twin, ours = [], []
    with busy_node(older, scratch, logs=logs, cores=CORES) as node:
        node.wave(MEASURED_SIZES, saturated=False)  # The kubelet's first pods are slower.
        twin.append(node.wave(MEASURED_SIZES, saturated=True))
        with node.daemon(saturated_start=True, as_with_v1=True) as daemon:
            idle = node.wave(MEASURED_SIZES, saturated=False)
            assert all(len(one.numa_nodes) == 1 and one.paired for one in idle.pods)
            node.weights.request(DAEMON_POD, DEFAULT_MILLICORES)
            # The repair itself runs at 2 shares, so this wave's first pod can wait for seconds.
            repairing = node.wave(MEASURED_SIZES, saturated=True)
            print(f"\nthe wave with the repair took {repairing.seconds:.1f} s")
            assert repairing.pods == idle.pods
            for _ in range(max(1, ROUNDS)):
                ours.append(node.wave(MEASURED_SIZES, saturated=True))
                assert ours[-1].pods == idle.pods
            assert daemon.terminate() == 0
        twin.append(node.wave(MEASURED_SIZES, saturated=True))
    print(f"\nfigure v1_default: {pod_ms(ours):.1f} ms (alone {pod_ms(twin):.1f})")
    assert pod_ms(ours) <= pod_ms(twin) + 1000


@measurement
@pytest.mark.timeout(300 + 240 * ROUNDS)
def test_figures_of_starts(newer, scratch, logs):
    """The twin and the requests alternate, because a machine's speed drifts by more than the daemon costs."""
    sizes, waves_of_round = MEASURED_SIZES, 2
    # The slow default comes last, so that the other runs within seconds of its twin.
    requests = {"250m": 250, "default": DEFAULT_MILLICORES}
    twin, waves_with = [], defaultdict(list)
    weighted_twin, weighted = [], []

    def saturated_waves():
        return [node.wave(sizes, saturated=True) for _ in range(waves_of_round)]

    with busy_node(newer, scratch, logs=logs, cores=CORES) as node:
        node.wave(sizes, saturated=False)  # The kubelet's first pods are slower.
        for _ in range(ROUNDS):
            twin += saturated_waves()
            with node.real_plugin_weights():
                weighted_twin += saturated_waves()
            with node.daemon() as daemon:
                idle = node.wave(sizes, saturated=False)
                for name, request in requests.items():
                    node.weights.request_as_with_v2(DAEMON_POD, request)
                    waves_with[name] += saturated_waves()
                with node.real_plugin_weights():
                    weighted += saturated_waves()
                assert daemon.terminate() == 0

    def misplaced_percent(waves):
        differs = [a != b for wave in waves for a, b in zip(wave.pods, idle.pods, strict=True)]
        return 100 * sum(differs) / len(differs)

    for name, waves in waves_with.items():
        ours, alone = misplaced_percent(waves), misplaced_percent(twin)
        print(f"\nfigure misplaced_{name}: {ours:.1f} percent (alone {alone:.1f})")
        print(f"figure time_{name}: {pod_ms(waves):.1f} ms (alone {pod_ms(twin):.1f})")
    print(f"figure weighted_default: {pod_ms(weighted):.1f} ms (alone {pod_ms(weighted_twin):.1f})")


@measurement
@pytest.mark.timeout(300 + 120 * ROUNDS)
def test_figures_of_cpu_time(newer, scratch, logs):
    """The daemon and the bare relay each have a node on the same core, and alternate after every wave.

    On a shared machine, the CPU time for the same wave changes by a third within seconds. Replacing the
    daemon with the relay on one node takes longer than that.
    """
    waves_of_round, with_daemon, with_relay = 8, [], []

    def pod_cpu_ms(waves):
        return 1000 * sum(one.cpu_seconds for one in waves) / sum(len(one.pods) for one in waves)

    with (
        busy_node(newer, scratch, logs=logs, cores=CORES) as node,
        busy_node(newer, scratch, logs=logs, cores=CORES) as twin,
    ):
        for _ in range(ROUNDS):
            with node.daemon() as daemon, twin.bare_relay():
                for one in (node, twin):
                    one.weights.request(DAEMON_POD, 500)
                    one.wave(MEASURED_SIZES, saturated=False)  # A process's first calls are slower.
                for _ in range(waves_of_round):
                    with_daemon.append(node.wave(MEASURED_SIZES, saturated=True))
                    with_relay.append(twin.wave(MEASURED_SIZES, saturated=True))
                assert daemon.terminate() == 0
            ratio = pod_cpu_ms(with_daemon[-waves_of_round:]) / pod_cpu_ms(with_relay[-waves_of_round:])
            print(f"\nthis round's ratio: {ratio:.2f}")
    print(f"figure cpu_500m: {pod_cpu_ms(with_daemon):.2f} ms (alone {pod_cpu_ms(with_relay):.2f})")
