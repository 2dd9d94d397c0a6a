"""Turns a scenario's running pods into pods that arrive on the empty node."""

from __future__ import annotations

from dataclasses import replace

from numaplace.core.model.names import CPU, MEMORY
from numaplace.core.model.pod import Container, Pod, QosClass
from numaplace.simulate.scenario.records import Create, Running, Scenario

_NEGLIGIBLE = {CPU: 1, MEMORY: 1 << 20}


def replayed(scenario: Scenario) -> Scenario:
    """Return the scenario in which the running pods arrive in their order, before the steps."""
    arrivals = tuple(Create(_as_created(running)) for running in scenario.running)
    return replace(scenario, running=(), steps=arrivals + scenario.steps)


def _as_created(running: Running) -> Pod:
    """Return the pod to create for a running pod.

    A pod that holds exclusive CPUs or pinned memory is made Guaranteed, even if its spec is not known.
    """
    if running.pod.qos is not QosClass.GUARANTEED and any(held.cpus or held.memory for held in running.held):
        return replace(running.pod, containers=tuple(map(as_guaranteed, running.pod.containers)))
    return running.pod


def as_guaranteed(container: Container) -> Container:
    """Return the container with limits equal to its requests, and negligible amounts for missing ones."""
    amounts = {**_NEGLIGIBLE, **container.limits, **container.requests}
    return replace(container, requests=amounts, limits=amounts)
