"""Stands in for the binding gate and the scheduler: announces pods with ``POST /turn``, and binds them."""

import contextlib
import tempfile
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from numaplace.core.model.names import MARKER

from harness import podresources
from harness.apiserver import Cluster, api_object, fake_cluster
from harness.daemon import Daemon
from harness.equipped import EquippedNode
from harness.landing import Landing, landings, settle, vanish
from harness.pods import Pod
from harness.steering import count
from harness.waiters import until

GATE = {"gate": {"serviceAccount": "numaplace/gate", "marker": True}}
"""The settings of a daemon that takes turns."""

Withheld = Mapping[str, frozenset[int]]


def turn_request(pod: Pod, *, check: bool = False) -> dict[str, object]:
    """Return the gate's request for a pod. With ``check``, it begins no turn."""
    return {"pod": api_object(pod), "waitSeconds": 8, "check": check}


PROBE = turn_request(Pod.of("probe", {MARKER: 1}), check=True)
"""A request for a pod that fits everywhere. The daemon steers if the response's reason is ``STEERS``."""
STEERS = "nothing-to-gain"


def wait_steering(daemon: Daemon) -> None:
    """Wait until the daemon knows the kubelet's state, and nothing suspends steering."""
    daemon.wait_ready()
    until(
        lambda: daemon.post("/turn", PROBE)["reason"] == STEERS,
        "the daemon to steer",
        detail=lambda: daemon.post("/turn", PROBE),
    )


@dataclass(frozen=True, slots=True)
class Gate:
    """A node whose daemon takes turns, and the API server from which it learns of bindings."""

    site: EquippedNode
    daemon: Daemon
    cluster: Cluster

    def begin_turn(self, pod: Pod) -> Any:
        """Return the daemon's response. Unless it is a denial, bind the pod at the API server only."""
        response = self.daemon.post("/turn", turn_request(pod))
        assert response["verdict"] != "unavailable", response
        if response["verdict"] != "reject":
            self.cluster.announce(pod)
        return response

    def deliver(self, pod: Pod) -> None:
        """Give a bound pod to the kubelet."""
        self.site.node.create(replace(pod, uid=api_object(pod)["metadata"]["uid"]))

    def settle(self, pods: Sequence[Pod]) -> list[Landing]:
        """Return the outcomes of delivered pods, and report their status to the API server."""
        settle(self.site, pods)
        self.report()
        return landings(self.site, pods)

    def land(self, pods: Sequence[Pod]) -> list[Landing]:
        """Bind the pods as fast as the daemon allows. A denied pod's outcome has the predicted rejection."""
        found: dict[str, Landing] = {}
        bound = []
        for pod in pods:
            response = self.begin_turn(pod)
            if response["verdict"] == "reject":
                found[pod.name] = Landing(refusal=response["reason"])
            else:
                self.deliver(pod)
                bound.append(pod)
        found |= zip((pod.name for pod in bound), self.settle(bound), strict=True)
        return [found[pod.name] for pod in pods]

    def delete(self, pods: Sequence[Pod]) -> None:
        vanish(self.site, pods)
        self.report()

    def report(self) -> None:
        self.cluster.mirror(self.site.node.kubelet)

    def withheld(self) -> Withheld:
        """Return the NUMA nodes that the kubelet does not see now, by resource. The marker is one of them."""
        shown = podresources.shown_devices(self.site.node.kubelet.pod_resources_socket)
        found = {
            resource: {devices[id_] for id_, nodes in shown[resource].items() if not nodes}
            for resource, devices in self.site.hardware.devices.items()
        }
        if marked := {node for nodes in shown[MARKER].values() for node in nodes}:
            found[MARKER] = set(self.site.node.topology.node_ids) - marked
        return {resource: frozenset(nodes) for resource, nodes in found.items() if nodes}

    def wait_true_topology(self) -> None:
        until(lambda: not self.withheld(), "nothing to be withheld", detail=self.withheld)

    def reload(self, strategy: str, *, weights: str, **steering: object) -> None:
        before = count(self.daemon, "reloads_total", result="accepted")
        config = self.site.configuration(strategy, weights=weights, steering=steering)
        self.daemon.configure(config | GATE | self.cluster.config)
        self.daemon.reload()
        until(
            lambda: count(self.daemon, "reloads_total", result="accepted") > before,
            "the daemon to take its new configuration",
            detail=self.daemon.tail,
        )
        wait_steering(self.daemon)


@contextlib.contextmanager
def gated(
    site: EquippedNode, strategy: str, *, weights: str = "", keep: Collection[Pod] = (), **steering: object
) -> Iterator[Gate]:
    """Run a daemon with these settings of ``steering``, as ``EquippedNode.daemon`` does."""
    with fake_cluster(Path(tempfile.mkdtemp(dir=site.node.folder))) as cluster:
        cluster.mirror(site.node.kubelet)
        cluster.serve_configz(site.node.kubelet)
        with site.daemon(
            strategy, weights=weights, steering=steering, cluster=cluster, keep=keep, settings=GATE
        ) as daemon:
            until(lambda: count(daemon, "cluster_watch_connected") == 1, "the watch", detail=daemon.tail)
            wait_steering(daemon)
            yield Gate(site, daemon, cluster)
