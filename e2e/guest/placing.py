"""Options for a kubelet that aligns pods, the pods' turns, and checks of their alignment."""

from collections.abc import Iterable, Mapping
from typing import Any
from uuid import uuid4

from guest.daemon import READY_SECONDS
from guest.node import CONFIGURATION, NODE_NAME, probe_manifest
from guest.site import POD_SECONDS, VFIO, Site
from harness.flows import wait_for
from harness.kubelet import KubeletOptions
from harness.pods import Pod
from harness.waiters import until
from numaplace.adapters.host.host import parse_cpulist

TURNS = {"gate": {"serviceAccount": "numaplace/gate"}, "kubelet": {"configFile": CONFIGURATION}}
"""The settings of a daemon that takes turns."""

_NOT_YET = ("unavailable", "kubelet-just-started", "state-unknown", "policy-unknown", "kubelet-not-tested")
"""The last two follow a lookup of the kubelet's settings or version that has timed out, until its retry."""


def aligned(policy: str) -> KubeletOptions:
    """Return options for exclusive CPUs and static memory under this Topology Manager policy."""
    return KubeletOptions(
        topology_manager_policy=policy,
        static_cpu_manager=True,
        extra={
            "memoryManagerPolicy": "Static",
            "systemReserved": {"memory": "100Mi"},
            "reservedMemory": [{"numaNode": 0, "limits": {"memory": "200Mi"}}],
        },
    )


def check_alignment(site: Site, pod: Pod) -> None:
    """Check that PodResources, the container's own cgroup and its devices agree on one NUMA node."""
    (node,) = site.placement().nodes(pod.name)
    held = site.node.held()[pod.name]["main"]
    seen = site.node.given(pod.name, "main")
    assert len(held.cpus) == 1
    assert held.cpus <= site.guest.numa_nodes()[node]
    assert parse_cpulist(seen.cpus) == held.cpus
    assert parse_cpulist(seen.memory) == {node}
    assert {vf: one["problem"] for vf, one in seen.vfio.items()} == dict.fromkeys(held.devices[VFIO], "")


def wait_steering(site: Site, manifest: Mapping[str, Any]) -> None:
    """Wait until the daemon could plan the turn of such a pod."""

    def reason() -> str:
        return str(_announce(site, manifest, check=True)["reason"])

    until(
        lambda: reason() not in _NOT_YET,
        "the daemon to know the kubelet's state",
        limit_seconds=READY_SECONDS,
        every_seconds=2,
        detail=lambda: (reason(), site.daemon.tail(4)),
    )


def create_in_turn(site: Site, manifest: Mapping[str, Any]) -> None:
    """Announce a pod as the gate would, and then create it as a static pod. The daemon needs ``TURNS``."""
    name = manifest["metadata"]["name"]
    manifest = {**manifest, "metadata": {**manifest["metadata"], "uid": str(uuid4())}}
    wait_steering(site, manifest)
    response = _announce(site, manifest, check=False)
    assert response["verdict"] == "allow", response
    site.node.create_manifest(name, manifest)


def run_in_turns(site: Site, pods: Iterable[Pod]) -> None:
    """Create each pod in its turn, and wait until it runs before the next."""
    for pod in pods:
        create_in_turn(site, probe_manifest(pod))
        wait_for(site.node, [pod], limit_seconds=POD_SECONDS)


def _announce(site: Site, manifest: Mapping[str, Any], *, check: bool) -> Any:
    metadata = {
        "uid": "checked",
        **manifest["metadata"],
        "name": f"{manifest['metadata']['name']}-{NODE_NAME}",
    }
    return site.daemon.post(
        "/turn", {"pod": {**manifest, "metadata": metadata}, "waitSeconds": 8, "check": check}
    )
