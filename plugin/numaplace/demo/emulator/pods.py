"""The emulator's Pods API, which returns each known pod as a marshalled v1 Pod.

Reimplements kubelet v1.37.2 ``apis/pods/server.go`` (``ListPods``). A pod is listed from before its admission
until its deletion. Pods are sorted by UID.
"""

import asyncio
from collections import Counter
from collections.abc import Callable
from typing import Any

import grpc
from grpc import aio

from numaplace.adapters.kubelet.api import pods_pb2 as pb
from numaplace.adapters.kubelet.api.pods_pb2_grpc import PodsServicer
from numaplace.demo.emulator.node import Node, PodRecord
from numaplace.demo.emulator.values import ContainerSpec, Faults, KubeletMethod

_Context = aio.ServicerContext[Any, Any]


class PodsService(PodsServicer):
    """Serves ListPods of v1alpha1. ``calls`` counts the calls."""

    def __init__(self, node: Node, *, faults: Callable[[], Faults], calls: Counter[KubeletMethod]) -> None:
        self._node = node
        self._faults = faults
        self._calls = calls

    async def ListPods(  # noqa: N802
        self,
        request: pb.ListPodsRequest,
        context: _Context,
    ) -> pb.ListPodsResponse:
        """All pods, with what each container requests."""
        faults = self._faults()
        self._calls["ListPods"] += 1
        await asyncio.sleep(faults.delays_seconds.get("ListPods", 0))
        if code := faults.errors.get("ListPods"):
            await context.abort(grpc.StatusCode[code], "ListPods fails on purpose")
        records = sorted(self._node.records, key=lambda record: record.uid)
        return pb.ListPodsResponse(pods=[_marshalled(record) for record in records])


def _marshalled(record: PodRecord) -> bytes:
    spec = record.spec
    pod = pb.Pod(
        metadata=pb.ObjectMeta(
            name=spec.name, namespace=spec.namespace, uid=record.uid, annotations=spec.annotations
        ),
        spec=pb.PodSpec(
            containers=map(_container, spec.containers),
            init_containers=map(_container, spec.init_containers),
        ),
        status=pb.PodStatus(phase="Running" if record.active else "Failed"),
    )
    if spec.controller_kind:
        pod.metadata.owner_references.add(kind=spec.controller_kind, controller=True)
    return pod.SerializeToString(deterministic=True)


def _container(spec: ContainerSpec) -> pb.Container:
    """Return a container whose requests equal its limits, as exclusive CPUs and memory require."""
    amounts = {
        **{str(name): str(count) for name, count in (*spec.devices.items(), *spec.hugepages_bytes.items())},
        **({"cpu": str(spec.cpus)} if spec.cpus else {}),
        **({"memory": str(spec.memory_bytes)} if spec.memory_bytes else {}),
    }
    quantities = {name: pb.Quantity(string=amount) for name, amount in amounts.items()}
    return pb.Container(
        name=spec.name,
        restart_policy=spec.restart_policy,
        resources=pb.ResourceRequirements(limits=quantities, requests=quantities),
    )
