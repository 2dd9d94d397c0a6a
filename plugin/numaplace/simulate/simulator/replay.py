"""Rewrites a simulator scenario to start with an empty node, so that its running pods are placed anew."""

from dataclasses import replace

from numaplace.core.model.names import CPU, MEMORY
from numaplace.core.model.pod import Container, Pod, QosClass
from numaplace.simulate.scenario.records import Create, Running, Scenario

_NEGLIGIBLE = {CPU: 1, MEMORY: 1 << 20}


def replayed(scenario: Scenario) -> Scenario:
    """Return the scenario with a create step for each running pod. These steps precede the original steps."""
    arrivals = tuple(Create(as_created(running)) for running in scenario.running)
    return replace(scenario, running=(), steps=arrivals + scenario.steps)


def as_created(running: Running) -> Pod:
    """Return the pod to create for a running pod.

    A pod that holds exclusive CPUs or pinned memory is made Guaranteed, even if its spec is not known. A pod
    with ``EXCLUSIVE_LABEL`` has a spec.
    """
    is_as_specified = running.pod.qos is QosClass.GUARANTEED or running.pod.wants_exclusive is not None
    if not is_as_specified and any(held.cpus or held.memory for held in running.held):
        return replace(running.pod, containers=tuple(map(as_guaranteed, running.pod.containers)))
    return running.pod


def as_guaranteed(container: Container) -> Container:
    """Return the container with limits equal to its requests, as the Guaranteed QoS class requires.

    If the container states no CPU or no memory, it gets a negligible amount of that resource.
    """
    amounts = {**_NEGLIGIBLE, **container.limits, **container.requests}
    return replace(container, requests=amounts, limits=amounts)
