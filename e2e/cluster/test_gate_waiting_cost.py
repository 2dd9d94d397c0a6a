"""How much pods that wait for alignment delay another pod. ``python -m bench`` applies the limits."""

import random
import re
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median

import pytest
from cluster.gated import GatedCluster, setting
from cluster.queued import GpuPool, gpu_pool
from harness.waiters import until
from numaplace.gate.waiting import MAX_WAITING_PODS

NODES, PENDING = 4, 500
PROBES, ROUNDS = int(setting("PROBES", "60")), 3
BACKOFF_SECONDS = 15
"""After this time, the scheduler's pauses between a pod's attempts have reached their full length."""


def _binding_ms(pool: GpuPool) -> float:
    """The pod stays: its deletion would make the scheduler retry the unschedulable pods."""
    began, pod = time.monotonic(), pool.create(0)
    until(lambda: pod in pool.nodes.bound, "the binding", every_seconds=0.002, limit_seconds=120)
    return 1000 * (time.monotonic() - began)


def _add(pool: GpuPool, count: int, *, gpus: int) -> list[str]:
    """Create labelled pods, and wait for the scheduler's first attempt at each."""
    with ThreadPoolExecutor(4) as threads:
        pods = list(threads.map(lambda _: pool.create(gpus, "1h"), range(count)))
    tried = (pool.nodes.denied, pool.nodes.unschedulable, pool.nodes.bound)
    until(lambda: not set(pods).difference(*tried), "the attempts", limit_seconds=300, every_seconds=0.25)
    return pods


def _times_ms(pool: GpuPool, beside: str, probes: int) -> list[float]:
    time.sleep(BACKOFF_SECONDS)
    before, times, chance = pool.cluster.metric("denials_total"), [], random.Random(1)
    for _ in range(probes):
        # The scheduler retries at whole seconds, so a fixed pause would always meet or miss that.
        time.sleep(chance.random())
        times.append(_binding_ms(pool))
    denials = (pool.cluster.metric("denials_total") - before)["split"]
    print(f"\nbeside {beside}: {denials} denials, ms {sorted(map(round, times))}")
    return times


def _peak_mib(pid: int) -> float:
    return int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) / 1024


@pytest.mark.timeout(1200)
def test_another_pod_beside_waiting_pods(gated: GatedCluster) -> None:
    """Pods with 3 GPUs are unschedulable, and those with 2 wait: each node has 1 + 1 free.

    Pods beyond the gate's limit take the free GPUs, which ends all retries. So the scheduler has the most
    work if exactly that many pods wait, and each of their denials makes it retry the others.
    """
    with gpu_pool(gated, NODES) as pool:
        pool.leave_free([(1, 1)] * NODES)
        unschedulable = _add(pool, PENDING - MAX_WAITING_PODS, gpus=3)
        alone, most = [], []
        # They alternate, so that both meet the same changes of the machine's speed.
        for _ in range(ROUNDS):
            others = _add(pool, MAX_WAITING_PODS, gpus=3)
            alone += _times_ms(pool, "unschedulable pods", PROBES // ROUNDS)
            pool.nodes.delete(others)
            held = _add(pool, MAX_WAITING_PODS, gpus=2)
            most += _times_ms(pool, f"{MAX_WAITING_PODS} waiting pods", PROBES // ROUNDS)
            assert pool.nodes.bound.keys().isdisjoint(held)
            pool.nodes.delete(held)
        pool.nodes.delete(unschedulable)
        _add(pool, PENDING, gpus=2)
        every = _times_ms(pool, f"{PENDING} pods that want to wait", PROBES)
    for name, times in (("all", every), ("most", most)):
        print(f"figure waiting_{name}: {median(times):.1f} ms (alone {median(alone):.1f})")
    print(f"figure waiting_memory: {max(_peak_mib(one.pid) for one in gated.replicas):.1f} MiB (alone 0)")
