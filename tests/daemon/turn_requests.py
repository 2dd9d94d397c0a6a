"""The gate's side of ``POST /turn``, for pods of the kubelet emulator."""

import asyncio
import json
from contextlib import asynccontextmanager

from waiting import LIMIT_SECONDS


def manifest(of):
    def container(one):
        limits = {"cpu": one.cpus, "memory": one.memory_bytes, **one.devices}
        return {"name": one.name, "resources": {"limits": {key: str(n) for key, n in limits.items()}}}

    return {
        "metadata": {"namespace": of.namespace, "name": of.name, "uid": f"uid-{of.name}"},
        "spec": {
            "containers": list(map(container, of.containers)),
            "initContainers": list(map(container, of.init_containers)),
        },
    }


@asynccontextmanager
async def sent(served, body, *, size=None, source="127.0.0.1"):
    reader, writer = await asyncio.open_connection("127.0.0.1", served.node.port, local_addr=(source, 0))
    try:
        writer.write(
            b"POST /turn HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s" % (size or len(body), body)
        )
        yield reader
    finally:
        writer.close()


async def post(served, body, **more):
    async with sent(served, body, **more) as reader, asyncio.timeout(LIMIT_SECONDS):
        head, _, text = (await reader.read()).partition(b"\r\n\r\n")
    return int(head.split()[1]), text


def request(of, **fields):
    return json.dumps({"pod": manifest(of), "waitSeconds": 8, **fields}).encode()


async def turn(served, of, **fields):
    status, text = await post(served, request(of, **fields))
    assert status == 200, text
    return json.loads(text)
