"""A node whose runtime loses a starting container's updates, and takes no unsolicited ones."""

from contextlib import asynccontextmanager
from dataclasses import replace

from daemon_site import MACHINE, VF, build_site, pod
from doubles.runtime import FakeRuntime
from doubles.runtime_connection import Behaviour
from nri_site import Node
from numaplace.adapters.host.host import parse_cpulist
from numaplace.adapters.nri.values import Container, Resources, Runtime
from numaplace.demo.emulator import ContainerSpec

ALL = frozenset(range(16))
GIB = 1 << 30
OLDER = Behaviour(Runtime("containerd", "v2.1.9"), request_timeout_seconds=30.0, own_calls=False)


@asynccontextmanager
async def older_node(root):
    site = build_site(root, machine=replace(MACHINE, static_cpus=False, static_memory=False))
    site.resources, site.pods_api = (VF,), True
    runtime = FakeRuntime(root / "nri.sock", OLDER)
    async with site.kubelet, runtime.running():
        yield Node(site, runtime)


def size(cores):
    if not cores:
        return Resources(cpu_shares=2)
    return Resources(int(cores * 1024), int(cores * 100_000), 100_000, GIB)


async def admit(node, name, cores=0, *, vfs=0, init=0):
    first = (ContainerSpec("init", {}, cpus=init, memory_bytes=GIB),) if init else ()
    main = ContainerSpec("main", {VF: vfs} if vfs else {}, cpus=cores, memory_bytes=GIB if cores else 0)
    spec = pod(name, containers=(main,), init_containers=first, uid=f"uid-{name}")
    return node.sandbox(spec, await node.site.kubelet.admit(spec))


async def begin_start(node, stack, sandbox, cores=0):
    """Create the pod's container, which then is starting until the stack is closed."""
    container = Container(f"{sandbox.name}-starting", sandbox.id, "main", resources=size(cores))
    made = await node.runtime.create_container(container)
    await stack.enter_async_context(node.runtime.starting(made.id))
    return made


def cpus(node, container):
    return parse_cpulist(node.now(container).cpus) or ALL
