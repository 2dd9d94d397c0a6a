"""A part of the daemon's ``/state`` response. ``numaplace explain`` uses it to predict a pod's admission."""

from dataclasses import replace

from numaplace.api.codec import Record
from numaplace.core.explain.cause import KnownNode
from numaplace.core.model.names import ResourceName
from numaplace.core.prediction.model import KubeletModel, model_of
from numaplace.core.state.view import NodeView


class Admission(Record, frozen=True):
    """The facts about a node that are needed to predict whether its kubelet admits a pod.

    Other parts of ``/state`` have the node's allocations. ``known_node`` combines these facts with the
    allocations.

    - ``problem`` says why admissions cannot be predicted, and is empty if they can.
    - ``distances`` are the NUMA distances. They are present only under ``prefer-closest-numa-nodes``.
    - ``hidden`` is true if init containers keep CPUs or devices that the allocations do not show.
    - ``requests`` has each pod's namespace, name and requested amounts. The requests of all pods together
      must fit into ``allocatable``.
    """

    problem: str = ""
    distances: dict[int, dict[int, int]] | None = None
    hidden: bool = False
    allocatable: dict[ResourceName, int] = {}  # noqa: RUF012 - msgspec copies it
    requests: tuple[tuple[str, str, dict[ResourceName, int]], ...] = ()

    @classmethod
    def of(cls, known: KnownNode) -> Admission:
        model = known.model
        distances = {node: dict(row) for node, row in model.topology.distances.items()}
        return cls(
            model.problem,
            distances if model.options.prefer_closest else None,
            known.hidden,
            dict(known.allocatable),
            tuple((*key, dict(amounts)) for key, amounts in known.requests.items() if amounts),
        )

    def known_node(self, view: NodeView) -> KnownNode:
        """Combine this record with ``view``, which has the allocations of the same ``/state`` response."""
        if self.problem:
            return KnownNode(KubeletModel(view.topology, None, problem=self.problem), view)
        model = model_of(view)
        model = replace(
            model,
            options=replace(model.options, prefer_closest=self.distances is not None),
            topology=replace(view.topology, distances=self.distances or {}),
        )
        requests = {(namespace, name): amounts for namespace, name, amounts in self.requests}
        return KnownNode(model, view, requests, self.allocatable, self.hidden)
