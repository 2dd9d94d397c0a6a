"""Pods as scenario files write them: a manifest, or its fields without the levels between, in short.

What Kubernetes knows and the kubelet's managers do not read is passed over.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import StrEnum

from numaplace.engine.pod_overrides import PodOverride
from numaplace.managers.device_manager import ContainerKind, PodUid
from numaplace.managers.pod import Container, Pod
from numaplace.model.names import CPU, HUGEPAGES_PREFIX, MEMORY, ResourceName
from numaplace.reading.document import Scalar
from numaplace.reading.keys import Keys
from numaplace.reading.kinds import TEXT, choice, matching
from numaplace.reading.kubernetes_fields import CONTAINER, POD_SPEC
from numaplace.simulate.scenario.amounts import read_amounts
from numaplace.simulate.scenario.records import DEFAULT_NAMESPACE

IGNORED = ("ephemeral-storage",)
NAME = matching(r"[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?", "a name of lower-case letters, digits, - and .")


class _Restart(StrEnum):
    ALWAYS = "Always"


def read_pod(keys: Keys, *, index: int) -> Pod:
    """Return the pod of the create step ``index``; a pod created again is another pod."""
    metadata, spec = keys.mapping("metadata"), keys.mapping("spec")
    named = keys if spec is None or metadata is None else metadata
    name, namespace = named.required("name", NAME, ""), named.value("namespace", NAME, DEFAULT_NAMESPACE)
    annotations = _read_annotations(named)
    if spec is None:
        spec = keys
    else:
        kind = keys.take("kind")
        if isinstance(kind, Scalar) and kind.text != "Pod":
            advice = "write the pod of its template, a step for each replica"
            keys.problem(f'unsupported kind "{kind.text}": expected Pod; {advice}', name="kind")
            return Pod(uid=PodUid(f"{name}-{index}"), namespace=namespace, name=name, containers=())
        for other in ("apiVersion", "status"):
            keys.take(other)
        keys.refuse_rest()
    init = tuple(_read_containers(spec, "initContainers"))
    containers = tuple(_read_containers(spec, "containers"))
    if not containers and "containers" in spec.known:
        spec.problem('a pod needs "containers": a list such as [{name: main, cpu: 2, memory: 4Gi}]')
    resources = spec.mapping("resources")
    requests, limits = ({}, {}) if resources is None else _read_amounts(resources)
    overhead = spec.mapping("overhead")
    spec.pass_over(POD_SPEC)
    spec.refuse_rest()
    _check_names(spec, [one.name for one in (*init, *containers)])
    return Pod(
        uid=PodUid(f"{name}-{index}"),
        namespace=namespace,
        name=name,
        containers=containers,
        init_containers=init,
        pod_level=resources is not None,
        pod_requests=requests or limits,
        overhead={} if overhead is None else read_amounts(overhead, ignored=IGNORED),
        annotations=annotations,
    )


def _read_annotations(keys: Keys) -> dict[str, str]:
    """Return the annotations that affect placement; all others may hold anything."""
    annotations = keys.mapping("annotations")
    if annotations is None:
        return {}
    names = [
        override.annotation for override in PodOverride if override.annotation in annotations.section.entries
    ]
    return {name: annotations.value(name, TEXT, "") for name in names}


def _check_names(keys: Keys, names: list[str]) -> None:
    for number, name in enumerate(names):
        if name in names[:number]:
            keys.problem(f'two containers are named "{name}"')


def _read_containers(keys: Keys, list_name: str) -> Iterator[Container]:
    init = list_name == "initContainers"
    for one in keys.mappings(list_name):
        name = one.required("name", NAME, "")
        kind = ContainerKind.INIT if init else ContainerKind.APP
        if init and one.take("restartPolicy") is not None:
            one.value("restartPolicy", choice(_Restart), _Restart.ALWAYS)
            kind = ContainerKind.SIDECAR
        resources = one.mapping("resources")
        one.pass_over(CONTAINER)
        requests, limits = _read_amounts(one)
        if resources is not None:
            if requests or limits:
                one.problem('amounts stand either in the container or in "resources", not in both')
            resources.take("claims")
            requests, limits = _read_amounts(resources)
        yield Container(name, requests, limits, kind)


def _read_amounts(keys: Keys) -> tuple[dict[ResourceName, int], dict[ResourceName, int]]:
    """Return requests and limits; an amount without a request is requested as much as it is limited to."""
    explicit = [name for name in ("requests", "limits") if name in keys.section.entries]
    asked, limited = keys.mapping("requests"), keys.mapping("limits")
    requests = {} if asked is None else read_amounts(asked, ignored=IGNORED)
    limits = {} if limited is None else read_amounts(limited, ignored=IGNORED)
    short = read_amounts(keys, ignored=IGNORED)
    if not explicit:
        return short, short
    if short:
        first = next(iter(short))
        keys.problem(f'amounts stand either in the container or in "{explicit[0]}", not in both', name=first)
    requests = {**limits, **requests}
    for resource, amount in requests.items():
        _check_amount(keys, resource, amount, limits.get(resource))
    return requests, limits


def _check_amount(keys: Keys, resource: ResourceName, amount: int, limit: int | None) -> None:
    """Refuse what the API server refuses."""
    overcommitted = resource in (CPU, MEMORY)
    if not overcommitted and amount != limit:
        what = "hugepages" if resource.startswith(HUGEPAGES_PREFIX) else "devices"
        keys.problem(f"{resource}: {what} need a limit, and a request equal to it", name="requests")
    elif limit is not None and amount > limit:
        keys.problem(f"{resource}: the request is above the limit", name="requests")
