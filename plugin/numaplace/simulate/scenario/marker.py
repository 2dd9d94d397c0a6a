"""Adds the marker to a scenario's pods, as a cluster does in a namespace with the label ``INJECT_LABEL``.

The *marker* is a mock device that a pod requests, so that steering can influence its NUMA node
(``core.steering``). Real manifests lack it, because the chart's admission policy adds it to each new pod.
"""

from dataclasses import replace

from numaplace.core.model.marker import needs_marker
from numaplace.core.model.names import MARKER
from numaplace.core.model.pod import Container, Pod
from numaplace.simulate.scenario.records import Create, Step


def with_marker(step: Step) -> Step:
    """Return the step with the marker added to each container that needs it."""
    return Create(marked(step.pod)) if isinstance(step, Create) and not step.pod.belongs_to_node else step


def marked(pod: Pod) -> Pod:
    def mark(one: Container) -> Container:
        if not needs_marker(pod, one, ignored=()):
            return one
        return replace(one, requests={**one.requests, MARKER: 1}, limits={**one.limits, MARKER: 1})

    containers, init_containers = tuple(map(mark, pod.containers)), tuple(map(mark, pod.init_containers))
    return replace(pod, containers=containers, init_containers=init_containers)
