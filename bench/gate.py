"""The binding gate: one replica for 2,000 simulated nodes, and bursts of pods on a real kubelet."""

import asyncio
import json
import os
import re
import ssl
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import aiohttp
import yaml
from aiohttp import web
from numaplace.gate.certificates import self_signed
from numaplace.gate.server import serve
from numaplace.gate.waiting import MAX_WAITING_PODS
from numaplace.util.listener import listen_on

from bench.parts import ROOT, Child, printed_figures, rss_mib
from bench.stats import Row, middle_round, percentile
from e2e.harness.process import cpu_seconds_of
from tests.doubles.apiserver import FakeApiServer

NODES = 2000
BINDINGS_PER_SECOND, LOAD_SECONDS = 200, 15
CPU_ROUNDS, ROUND_SECONDS = 15, 2
MAX_RSS_MIB = 128.0
MAX_NO_DAEMON_RATIO = 2.0
MAX_CPU_RATIO = 6.8
MAX_WAITING_RATIO = 1.5
BURSTS = {
    "few_shapes": ("40 pods of three shapes", 1.5),
    "different_shapes": ("40 pods of different shapes", 1.7),
    "large_node": ("110 pods on 8 NUMA nodes", None),
}
"""The kinds of e2e/cluster/test_gate_burst.py, with their limits as ratios to the time without a webhook."""

START_SECONDS = 120.0

_HOST, _VF = "localhost", "intel.com/vf"
_PODS = "/api/v1/namespaces/default/pods"
# Volumes, conditions and managed fields: the chart's daemon has about this much at an API server.
_OTHER_BYTES = 10 * 1024


def measure_gate(directory: Path, *, calls: int) -> Iterator[Row]:
    directory.mkdir()
    yield from asyncio.run(_measure_replica(directory, calls))
    if os.geteuid():
        print("bench: skipped the burst on a real kubelet, which needs root", file=sys.stderr)
    else:
        yield from _burst()


def measure_waiting() -> Iterator[Row]:
    """Yield the figures that e2e/cluster/test_gate_waiting_cost.py prints."""
    if os.geteuid():
        print("bench: skipped the waiting pods on a real scheduler, which need root", file=sys.stderr)
        return
    command = [str(ROOT / "e2e/cluster/run.sh"), "--gate_waiting_cost"]
    figures = printed_figures(command, os.environ | {"NUMAPLACE_E2E_GATE_NODES": "1"})
    for key, pods in (("all", "500 pods want to wait"), ("most", f"{MAX_WAITING_PODS} of 500 pods wait")):
        name = f"a pod's binding while {pods}, beside 500 unschedulable pods: p50"
        yield Row(name, "ms", *figures[f"waiting_{key}"], max_ratio=MAX_WAITING_RATIO)
    name = "gate: peak resident memory with those pods"
    yield Row(name, "MiB", *figures["waiting_memory"], max_value=MAX_RSS_MIB)


def _burst() -> Iterator[Row]:
    command = [str(ROOT / "e2e/cluster/run.sh"), "--gate_burst"]
    env = os.environ | {"NUMAPLACE_E2E_GATE_NODES": "1"}
    done = subprocess.run(command, env=env, stdout=subprocess.PIPE, text=True, check=False)
    lines = dict(re.findall(r"^burst (\w+): (.*)", done.stdout, re.MULTILINE))
    if done.returncode or lines.keys() != BURSTS.keys():
        raise RuntimeError(f"{command}: {done.stdout[-4000:]}")
    for kind, (pods, limit) in BURSTS.items():
        figures = map(float, re.findall(r"[\d.]+", lines[kind]))
        _, seconds, alone, calls, calls_alone, denials, steered, count, by_chance = figures
        name, none = f"gate: {pods}", None if limit is None else 0
        yield Row(f"{name}, on a real kubelet beside no webhook", "s", seconds, alone, max_ratio=limit)
        yield Row(f"{name}: PodResources calls", "calls", calls, calls_alone)
        yield Row(f"{name}: denials", "bindings", denials, 0, max_value=none)
        yield Row(f"{name}: not by the strategy", "pods", count - steered, count - by_chance, max_value=none)


class _Webhook:
    """Sends bindings as the API server does: over TLS, on connections that are kept."""

    def __init__(self, session: aiohttp.ClientSession, port: int, trust: ssl.SSLContext) -> None:
        self._session, self._trust = session, trust
        self._url = f"https://127.0.0.1:{port}/validate?timeout=3s"

    async def bind_ms(self, pod: str, node: str) -> float:
        binding = {"metadata": {"name": pod, "uid": f"uid-{pod}"}, "target": {"name": node}}
        body = json.dumps({"request": {"uid": "review", "namespace": "default", "object": binding}})
        began = time.perf_counter()
        async with self._session.post(self._url, data=body, ssl=self._trust, server_hostname=_HOST) as reply:
            await reply.read()
            reply.raise_for_status()
        return (time.perf_counter() - began) * 1000


async def _measure_replica(directory: Path, calls: int) -> list[Row]:
    pair = self_signed(_HOST, datetime.now(UTC))
    (directory / "tls.key").write_bytes(pair.key)
    (directory / "tls.crt").write_bytes(pair.pem)
    trust = ssl.create_default_context(cadata=pair.pem.decode())
    api, requests = FakeApiServer(), {"checks": 0, "turns": 0}

    async def daemon(request: web.BaseRequest) -> web.Response:
        requests["checks" if (await request.json())["check"] else "turns"] += 1
        response = web.json_response({"steered": True, "numaNodes": [0], "resources": [_VF]})
        response.force_close()
        return response

    async with AsyncExitStack() as stack:
        daemons = serve(listen_on("127.0.0.1", 0), daemon, most=200)
        stack.push_async_callback(daemons.close)
        for number in range(NODES):
            api.put(_daemon_pod(number, daemons.port))
            api.objects.create(_PODS, _pod("default", f"pod-{number}"))
        url = stack.enter_context(api.serving(tls=pair.context)).replace("127.0.0.1", _HOST)
        pid, port = await stack.enter_async_context(_replica(directory, url))
        allowing = Child("webhook", directory)
        stack.callback(allowing.stop)
        async with asyncio.timeout(START_SECONDS):
            while requests["checks"] < NODES:  # noqa: ASYNC110
                await asyncio.sleep(0.1)
        session = await stack.enter_async_context(aiohttp.ClientSession())
        gate = _Webhook(session, port, trust)
        reference = _Webhook(session, int(str(allowing.fact()["port"])), trust)
        pairs = [[await one.bind_ms("pod-0", "other") for one in (gate, reference)] for _ in range(calls)]
        own, bare = middle_round([one for one, _ in pairs], [one for _, one in pairs], 50, rounds=5)
        times_ms = await _load(gate, seconds=LOAD_SECONDS)
        without_turn = len(times_ms) - requests["turns"]
        # They alternate, so that both meet the same changes of the machine's speed.
        gate_cpu_ms, reference_cpu_ms = [], []
        for _ in range(CPU_ROUNDS):
            gate_cpu_ms.append(await _cpu_ms_of_a_binding(gate, pid))
            reference_cpu_ms.append(await _cpu_ms_of_a_binding(reference, allowing.pid))
        cpu_ms, bare_cpu_ms = middle_round(gate_cpu_ms, reference_cpu_ms, 50, rounds=CPU_ROUNDS)
        load = f"gate: {BINDINGS_PER_SECOND} bindings a second, {NODES} nodes"
        name = "gate: binding for a node without a daemon, beside a webhook that allows (p50)"
        return [
            Row(name, "ms", own, bare, max_ratio=MAX_NO_DAEMON_RATIO),
            Row(f"{load}: CPU time of one", "ms", cpu_ms, bare_cpu_ms, max_ratio=MAX_CPU_RATIO),
            Row(f"{load}: without a turn", "bindings", without_turn, 0, max_value=0),
            Row(f"{load}: p99", "ms", percentile(times_ms, 99), 0),
            Row(f"{load}: peak resident memory", "MiB", rss_mib(pid, "VmHWM"), 0, max_value=MAX_RSS_MIB),
        ]


async def _load(webhook: _Webhook, *, seconds: int) -> list[float]:
    """Send at a fixed rate, however slow the responses; return their times in milliseconds."""
    began, sent = time.monotonic(), []
    for number in range(BINDINGS_PER_SECOND * seconds):
        await asyncio.sleep(began + number / BINDINGS_PER_SECOND - time.monotonic())
        sent.append(asyncio.create_task(webhook.bind_ms(f"pod-{number % NODES}", f"node-{number % NODES}")))
    return await asyncio.gather(*sent)


async def _cpu_ms_of_a_binding(webhook: _Webhook, pid: int) -> float:
    before = cpu_seconds_of(pid)
    bindings = len(await _load(webhook, seconds=ROUND_SECONDS))
    return 1000 * (cpu_seconds_of(pid) - before) / bindings


@asynccontextmanager
async def _replica(directory: Path, url: str) -> AsyncIterator[tuple[int, int]]:
    """Run ``numaplace gate``; yield its process id and the webhook's port."""
    cluster = {"server": url, "certificate-authority": str(directory / "tls.crt")}
    kubeconfig = {
        "clusters": [{"name": "k", "cluster": cluster}],
        "contexts": [{"name": "c", "context": {"cluster": "k", "user": "u"}}],
        "users": [{"name": "u", "user": {"token": "t"}}],
        "current-context": "c",
    }
    (directory / "kubeconfig").write_text(yaml.safe_dump(kubeconfig))
    with listen_on("127.0.0.1", 0) as free:
        port = free.getsockname()[1]
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "numaplace", "gate", "--namespace=numaplace", "--daemon-selector=app=daemon"),
        *(f"--tls-dir={directory}", f"--listen=127.0.0.1:{port}", "--metrics-listen=127.0.0.1:0"),
        env={"KUBECONFIG": str(directory / "kubeconfig")},
        stderr=subprocess.DEVNULL,
    )
    try:
        yield process.pid, port
    finally:
        process.kill()
        await process.wait()


def _pod(namespace: str, name: str) -> dict[str, Any]:
    amounts = {"cpu": "4", "memory": "8Gi", _VF: "2"}
    container = {"name": "main", "image": "x", "resources": {"limits": amounts, "requests": amounts}}
    return {
        "metadata": {"namespace": namespace, "name": name, "uid": f"uid-{name}"},
        "spec": {"containers": [container], "other": "x" * _OTHER_BYTES},
        "status": {"phase": "Pending", "qosClass": "Guaranteed"},
    }


def _daemon_pod(number: int, port: int) -> dict[str, Any]:
    pod = _pod("numaplace", f"daemon-{number}")
    pod["metadata"]["labels"] = {"app": "daemon"}
    pod["spec"]["nodeName"] = f"node-{number}"
    pod["spec"]["containers"][0]["ports"] = [{"name": "http", "containerPort": port}]
    pod["status"] = {"phase": "Running", "podIP": "127.0.0.1"}
    return pod
