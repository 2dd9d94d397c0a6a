"""The idle daemon: memory, time to registrations, CPU; beside processes with only its libraries."""

import contextlib
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from bench.machine import Machine, Request
from bench.parts import Child, Daemon, PodResources, channel, rss_mib, watchdog_pss_mib
from bench.stats import Row, middle_round
from e2e.harness.process import cpu_seconds_of
from tests.doubles.host import FakeHost

NODES = 4
LISTED = Request(nodes=NODES, devices_per_node=64, pods=110, devices_per_pod=2)
KERNEL_VFS, VFIO_VFS, GPUS = "example.com/vf_kernel", "example.com/vf_dpdk", "nvidia.com/gpu"
RESOURCES = (KERNEL_VFS, VFIO_VFS, GPUS)
STARTS = 5
SETTLE_SECONDS, IDLE_SECONDS = 3.0, 30.0
IDLE_AFTER_SECONDS = 60.0
"""By then a daemon has seen each pod of the List in several orders, and its start is over.

The start includes the first lookups of the kubelet's settings, whose pauses double from one second.
"""
LISTINGS = 8

MAX_RSS_MIB, MAX_WATCHDOG_MIB = 72.0, 6.0
MAX_START_RATIO, MAX_IDLE_RATIO = 4.5, 2.0


def measure_size(folder: Path) -> list[Row]:
    """Return the rows of a daemon with 3 resources and 128 devices, all settings at their defaults."""
    folder.mkdir()
    config = host_of(folder)
    starts: list[float] = []
    bare_starts: list[float] = []
    for number in range(STARTS):
        with contextlib.ExitStack() as stack:
            bare = Child("reference", folder)
            stack.callback(bare.stop)
            bare_starts.append(_seconds(bare.fact()["ready"]) - bare.spawned)
            daemon, seconds = stack.enter_context(_registered(folder, config))
            starts.append(seconds)
            if number < STARTS - 1:
                continue
            lister = Child("lister", folder)
            stack.callback(lister.stop)
            lister.fact()
            time.sleep(IDLE_AFTER_SECONDS)
            idle, bare_idle = _idle(daemon.pid, lister.pid)
            rss, bare_rss = rss_mib(daemon.pid), rss_mib(bare.pid)
            watchdog = watchdog_pss_mib(daemon.pid)
    start = middle_round(starts, bare_starts, 50, rounds=STARTS)
    return [
        Row("resident memory after start, beside a bare server", "MiB", rss, bare_rss, max_value=MAX_RSS_MIB),
        Row("memory that the watchdog adds (PSS)", "MiB", watchdog, 0, max_value=MAX_WATCHDOG_MIB),
        Row("start to registered, beside a bare server", "s", *start, max_ratio=MAX_START_RATIO),
        Row("idle CPU, beside a bare List each second", "%", idle, bare_idle, max_ratio=MAX_IDLE_RATIO),
    ]


@contextlib.contextmanager
def _registered(folder: Path, config: Mapping[str, Any]) -> Iterator[tuple[Daemon, float]]:
    """Run a daemon with its own kubelet; yield it and the seconds until the kubelet had all devices."""
    with contextlib.ExitStack() as stack:
        kubelet = Child("kubelet", folder, *RESOURCES)
        stack.callback(kubelet.stop)
        kubelet.fact()
        pod_resources = PodResources(stack.enter_context(channel(folder / "list.sock")))
        machine = Machine(LISTED)
        pod_resources.set_allocatable(machine.allocatable())
        pod_resources.show(*(machine.listing() for _ in range(LISTINGS)))
        daemon = Daemon(folder, config)
        stack.callback(daemon.stop)
        yield daemon, _seconds(kubelet.fact(hint=daemon.log)["registered"]) - daemon.spawned


def _idle(*pids: int) -> list[float]:
    """Return the CPU of each process over the idle time, in percent of one core."""
    started = time.monotonic()
    before = [cpu_seconds_of(pid) for pid in pids]
    time.sleep(IDLE_SECONDS)
    after = [cpu_seconds_of(pid) for pid in pids]
    elapsed = time.monotonic() - started
    return [100 * (late - early) / elapsed for early, late in zip(before, after, strict=True)]


def _seconds(value: object) -> float:
    assert isinstance(value, float)
    return value


def host_of(folder: Path) -> dict[str, Any]:
    """Write a host with 64 VFs of kernel drivers, 48 of vfio-pci and 16 GPUs; return the configuration."""
    host = FakeHost(folder / "host")
    for node in range(NODES):
        host.numa_node(node, cpus=f"{node * 32}-{node * 32 + 31}", memory_bytes=128 << 30)
        bus = 0x10 + 0x20 * node
        host.pf(f"0000:{bus:02x}:00.0", f"ens{node}f0", numa=node, vfs=16)
        host.pf(f"0000:{bus + 4:02x}:00.0", f"ens{node}f1", numa=node, vfs=12, vf_driver="vfio-pci")
        for index in range(4):
            host.gpu("nvidia", f"0000:{bus + 8 + index:02x}:00.0", numa=node)
    roots = host.roots
    return {
        "strategy": "least-allocated",
        "resources": [
            {"name": KERNEL_VFS, "sriov": {"drivers": ["iavf"]}},
            {"name": VFIO_VFS, "sriov": {"drivers": ["vfio-pci"]}},
            {"name": GPUS, "gpu": {"vendor": "nvidia"}},
        ],
        "host": {
            "sysfs": str(roots.sysfs),
            "devfs": str(roots.devfs),
            "procfs": str(roots.procfs),
            "deviceInfoDirectory": str(roots.sysfs.parent / "devinfo"),
        },
    }
