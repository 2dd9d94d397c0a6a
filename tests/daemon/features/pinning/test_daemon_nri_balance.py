"""The balance of a node on which numaplace assigns the CPUs, from its daemon's ``/state``."""

from dataclasses import replace

import msgspec
import pytest
from daemon_site import MACHINE, build_site, pod, until
from doubles.runtime import FakeRuntime
from nri_site import PATIENT_RUNTIME, Node
from numaplace.api.state import State
from numaplace.demo.emulator import ContainerSpec
from numaplace.simulate.rebalancing import balance_of


def database(name):
    """The kubelet's Pods API is the only source of the controller. ``db-5``, the youngest pod, is a Job's."""
    containers = (ContainerSpec("main", {}, cpus=1, memory_bytes=1 << 30),)
    return pod(name, containers=containers, controller_kind="Job" if name == "db-5" else "StatefulSet")


async def balance(served):
    state = msgspec.json.decode((await served.page("/state"))[1], type=State)
    is_complete = state.spreading and len(state.spreading.pods) == len(state.pods) == 6
    return is_complete and balance_of(state, state.view(), should_stop=lambda: False)


@pytest.mark.parametrize("memory", [False, True, "prefer"])
async def test_recreating_the_named_pods_spreads_a_node_that_was_packed(root, memory):
    site = build_site(root, machine=replace(MACHINE, static_cpus=False, static_memory=False))
    site.pods_api, site.poll_seconds = True, 0.05
    node, nri = Node(site, FakeRuntime(root / "nri.sock", PATIENT_RUNTIME)), {"memory": memory}
    async with site.kubelet, node.runtime.running():
        async with node.serving("exclusive", nri=nri, strategy="most-allocated"):
            for number in range(6):
                await node.run_whole(database(f"db-{number}"), 1)
        async with node.serving("exclusive", nri=nri, strategy="least-allocated") as served:
            before = await until(lambda: balance(served))
            assert (before.far, len(before.pods), before.after) == (("cpu",), 3, {"cpu": 0})
            assert ("default", "db-5") not in before.pods
            for _, name in before.pods:
                await node.runtime.stop_pod(f"sandbox-{name}")
                await node.runtime.remove_container(node.made(name, "main").id)
                await site.kubelet.remove(database(name))
                await node.run_whole(database(f"new-{name}"), 1)
            assert (await until(lambda: balance(served))).now == {"cpu": 0}
