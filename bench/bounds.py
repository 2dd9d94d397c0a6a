"""The daemon's peak memory and longest stall with ten times the usual objects at the API server.

The load arrives through the watches, and is then replaced by new objects in lists after 410 Gone.
"""

import contextlib
import json
import time
from collections.abc import Iterator
from dataclasses import replace
from itertools import chain
from pathlib import Path
from statistics import median

from bench.clustered import NODE_NAME, kubeconfig, usual_pod
from bench.machine import Machine
from bench.parts import Child, Daemon, PodResources, channel, rss_mib
from bench.size import LISTED, RESOURCES, SETTLE_SECONDS, host_of
from bench.stats import Row
from tests.doubles.apiserver import FakeApiServer, Object

MAX_PEAK_MIB, MAX_STALL_RATIO = 170.0, 7.5
WAIT_SECONDS = 300.0
PODS, REJECTED, SLICES, SLICE_DEVICES = 10 * LISTED.pods, 1200, 124, 128
DRIVER = "gpu.example.com"


def _annotations() -> Iterator[Object]:
    annotations = {f"{number:x}": "" for number in range(45_000)}
    for pod in map(usual_pod, range(PODS + REJECTED, PODS + REJECTED + LISTED.pods)):
        yield {**pod, "metadata": {**pod["metadata"], "annotations": annotations}}


def _rejections() -> Iterator[Object]:
    limits = {f"example.com/r{number}": "0" for number in range(48)}
    containers = [{"name": f"c{number}", "resources": {"limits": limits}} for number in range(40)]
    for pod in map(usual_pod, range(PODS, PODS + REJECTED)):
        status = {"phase": "Failed", "reason": "TopologyAffinityError"}
        yield {**pod, "spec": {**pod["spec"], "containers": containers}, "status": status}


def _devices() -> Iterator[Object]:
    """Yield twice the devices that are kept, with 32 attributes each, and pods that claim one each."""
    attributes = {f"attribute{number}": {"string": "x" * 32} for number in range(31)}
    for number in range(SLICES):
        devices = [
            {"name": f"gpu-{index}", "attributes": {**attributes, "numaNode": {"int": index % LISTED.nodes}}}
            for index in range(number * SLICE_DEVICES, (number + 1) * SLICE_DEVICES)
        ]
        spec = {"driver": DRIVER, "nodeName": NODE_NAME, "pool": {"name": "pool"}, "devices": devices}
        yield {"kind": "ResourceSlice", "metadata": {"name": f"slice-{number}"}, "spec": spec}
    for number, pod in enumerate(map(usual_pod, range(PODS))):
        name = pod["metadata"]["name"]
        result = {"request": "gpu", "driver": DRIVER, "pool": "pool", "device": f"gpu-{number}"}
        status = {"allocation": {"devices": {"results": [result]}}}
        yield {"kind": "ResourceClaim", "metadata": {"namespace": "bench", "name": name}, "status": status}
        yield {**pod, "spec": {**pod["spec"], "resourceClaims": [{"name": "gpu", "resourceClaimName": name}]}}


def measure_bounds(folder: Path) -> list[Row]:
    """Return the rows, beside the same daemon before the load, and beside decoding the largest pod."""
    folder.mkdir()
    api, stalls = FakeApiServer(), folder / "stalls"
    with _daemon(folder, api, stalls) as daemon:
        _await_watches(api, daemon, since=0)
        idle_mib = rss_mib(daemon.pid, "VmHWM")
        stalls.write_text("")
        decoding_ms = list(_decoding_ms())
        for uid, end_watches in (("watched", api.hang_up), ("listed", api.forget_history)):
            with api.changed:
                for item in chain(_devices(), _rejections(), _annotations()):
                    metadata = item["metadata"]
                    api.put({**item, "metadata": {**metadata, "uid": f"{uid}-{metadata['name']}"}})
                end_watches()
                since = len(api.requests)
            _await_watches(api, daemon, since=since, after_list=uid == "listed")
            decoding_ms += _decoding_ms()
        peak_mib = rss_mib(daemon.pid, "VmHWM")
        stall_ms = 1000 * max(map(float, stalls.read_text().split()), default=0.0)
    if not api.events or not any("/resourceclaims/" in path for _, path, _ in api.requests):
        raise RuntimeError(f"the daemon has ignored the load\n{daemon.log.read_text()[-2000:]}")
    stall = "ten times the objects: longest stall, beside json.loads of the largest pod"
    return [
        Row("ten times the objects: peak memory", "MiB", peak_mib, idle_mib, max_value=MAX_PEAK_MIB),
        Row(stall, "ms", stall_ms, median(decoding_ms), max_ratio=MAX_STALL_RATIO),
    ]


def _decoding_ms() -> Iterator[float]:
    text = json.dumps(next(_annotations()))
    for _ in range(15):
        began = time.thread_time()
        json.loads(text)
        yield 1000 * (time.thread_time() - began)


@contextlib.contextmanager
def _daemon(folder: Path, api: FakeApiServer, stalls: Path) -> Iterator[Daemon]:
    config = host_of(folder)
    with contextlib.ExitStack() as stack:
        kubelet = Child("kubelet", folder, *RESOURCES)
        stack.callback(kubelet.stop)
        kubelet.fact()
        machine = Machine(replace(LISTED, pods=PODS, devices_per_pod=0))
        pod_resources = PodResources(stack.enter_context(channel(folder / "list.sock")))
        pod_resources.set_allocatable(machine.allocatable())
        pod_resources.show(machine.listing())
        file = kubeconfig(folder, stack.enter_context(api.serving()))
        environment = {"NODE_NAME": NODE_NAME, "KUBECONFIG": str(file), "STALLS": str(stalls)}
        daemon = Daemon(folder, config, module="bench.timed_loop", environment=environment)
        stack.callback(daemon.stop)
        kubelet.fact(hint=daemon.log)
        yield daemon


def _await_watches(api: FakeApiServer, daemon: Daemon, *, since: int, after_list: bool = False) -> None:
    """Wait until pods and slices are watched again: the daemon has then read all that came before."""
    deadline = time.monotonic() + WAIT_SECONDS
    for resource in ("pods", "resourceslices"):
        while True:
            calls = ["watch" in query for _, path, query in api.requests[since:] if path.endswith(resource)]
            if calls and calls[-1] and not (after_list and all(calls)):
                break
            if time.monotonic() > deadline:
                raise RuntimeError(f"no watch of {resource}\n{daemon.log.read_text()[-2000:]}")
            time.sleep(0.1)
    time.sleep(SETTLE_SECONDS)
