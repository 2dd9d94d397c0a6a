"""``numaplace fit`` over 200 nodes, as a process, with pages that come over HTTP."""

from __future__ import annotations

import json
import random
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from bench.command import beside_version
from bench.stats import Row

NODES = 200
CPUS_PER_NUMA_NODE = 64
GPUS_PER_NUMA_NODE = 4
REQUEST = "nvidia.com/gpu=4,cpu=32"
MAX_RATIO = 6.0
GIB = 1 << 30


def page(seed: int) -> dict[str, Any]:
    """Return the state of a node of two sockets with 8 GPUs, on which jobs of 1, 2 and 4 GPUs run."""
    chance = random.Random(seed)
    numa_nodes, cores, pods = [], [], []
    for numa in (0, 1):
        first = numa * CPUS_PER_NUMA_NODE
        numa_nodes.append({"id": numa, "cpus": f"{first}-{first + CPUS_PER_NUMA_NODE - 1}"})
        cores += [[f"{cpu}-{cpu + 1}", numa, numa, numa] for cpu in range(first, first + 64, 2)]
        gpu, cpu = 0, first + 4
        while gpu < GPUS_PER_NUMA_NODE and chance.random() < 0.8:
            size = min(chance.choice((1, 1, 2, 4)), GPUS_PER_NUMA_NODE - gpu)
            held = [{"resource": "nvidia.com/gpu", "count": size, "numaNodes": [numa]}]
            cpus = f"{cpu}-{cpu + 8 * size - 1}"
            pods.append(_pod(f"train-{numa}-{gpu}", cpus=cpus, devices=held, numa=numa))
            gpu, cpu = gpu + size, cpu + 8 * size
    pods += [_pod(f"web-{number}", cpus="", devices=[]) for number in range(20)]
    devices = [
        {"resource": "nvidia.com/gpu", "numaNodes": [numa], "healthy": GPUS_PER_NUMA_NODE} for numa in (0, 1)
    ]
    return {
        "version": "0.1.0",
        "policy": "best-effort",
        "numaNodes": numa_nodes,
        "cpus": {"allocatable": "4-127", "options": ["full-pcpus-only"], "cores": cores},
        "memory": [{"type": "memory", "sizeBytes": 512 * GIB, "numaNodes": [numa]} for numa in (0, 1)],
        "devices": devices,
        "pods": pods,
    }


def _pod(name: str, *, cpus: str, devices: list[dict[str, Any]], numa: int = 0) -> dict[str, Any]:
    memory = [{"type": "memory", "sizeBytes": 2 * GIB, "numaNodes": [numa]}]
    container = {"name": "main", "cpus": cpus, "devices": devices, "memory": memory}
    return {"namespace": "default", "name": name, "containers": [container]}


@contextmanager
def daemons(count: int) -> Iterator[Mapping[str, str]]:
    """Serve the pages of so many daemons, each at an address of its own; give their URLs by node."""
    pages = {f"127.0.1.{number}": json.dumps(page(number)).encode() for number in range(1, count + 1)}

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            text = pages[self.connection.getsockname()[0]]
            self.send_response(200)
            self.send_header("Content-Length", str(len(text)))
            self.end_headers()
            self.wfile.write(text)

        def log_message(self, format: str, *args: object) -> None:  # noqa: A002 - the base class's name
            """Stay quiet."""

    class Server(ThreadingHTTPServer):
        request_queue_size = 256

    server = Server(("0.0.0.0", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    try:
        port = server.server_address[1]
        yield {f"gpu-{address.rpartition('.')[2]:>03}": f"http://{address}:{port}" for address in pages}
    finally:
        server.shutdown()
        server.server_close()


def measure_fleet(folder: Path) -> Iterator[Row]:
    """Yield the CPU time of the whole command, beside that of ``numaplace version``, which only starts."""
    folder.mkdir(parents=True, exist_ok=True)
    listed = folder / "daemons"
    with daemons(NODES) as urls:
        listed.write_text("".join(f"{name} {url}\n" for name, url in urls.items()))
        value, reference = beside_version("fit", REQUEST, "--daemons", str(listed))
    name = f"numaplace fit over {NODES} nodes: CPU time, beside numaplace version"
    yield Row(name, "s", value, reference, max_ratio=MAX_RATIO)
