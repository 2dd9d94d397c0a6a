"""The same kubelet without numaplace: a copy of the emulator's managers that calls the stand-ins directly."""

import pickle
from collections.abc import Iterator
from contextlib import suppress
from itertools import count

from ground_truth import Holding, Outcome
from numaplace.core.managers.device_manager import ContainerRequest
from numaplace.core.managers.devices import PreferredCall
from numaplace.demo.emulator import KubeletEmulator, PodSpec
from numaplace.util.errors import AllocationError


def twin_of(kubelet: KubeletEmulator, pod: PodSpec, choosers) -> Iterator[Outcome]:
    """Copy the kubelet's state now, between two turns. Each outcome admits the pod with another seed."""
    state = pickle.dumps((kubelet._node, kubelet._order))  # Ten times as fast as ``deepcopy``.

    def run(seed):
        node, order = pickle.loads(state)
        order._random.seed(seed)
        try:
            return _admit(node, pod, order=order, choosers=choosers)
        except AllocationError:
            return {}

    return map(run, count())


def _admit(node, pod, *, order, choosers) -> Outcome:
    node.release_inactive()
    uid, outcome = node.add(pod).uid, {}
    for container, kind in pod.in_admission_order:
        name = container.name
        admitted, mask = node.managers.decide(uid, pod, name, devices=node.devices, given=None)
        if not admitted:
            return {}
        resources = tuple(order.walk(container.devices.items()))
        request = ContainerRequest(pod=uid, name=name, resources=resources, kind=kind, affinity=mask)
        _respond(node.devices.allocate(request, active=node.active_uids), choosers)
        node.managers.allocate(uid, name)
        outcome[name] = Holding(
            {resource: sorted(ids) for resource, ids in node.devices.held(uid, name).items()},
            node.managers.cpus(uid, name),
            frozenset(numa for block in node.managers.memory(uid, name) for numa in block.nodes),
        )
    return outcome


def _respond(calls, choosers) -> None:
    response = None
    with suppress(StopIteration):
        while True:
            call = calls.send(response)
            choose = choosers.get(call.resource) if isinstance(call, PreferredCall) else None
            response = choose and tuple(choose(call.available, call.must_include, call.size))
