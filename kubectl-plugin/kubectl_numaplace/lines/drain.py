"""The objects from which ``fit`` plans a drain, for ``numaplace.cli.cluster_listing``.

Tabs separate the fields. A field that can hold any text, such as an owner's name, is written as JSON.
"""

from __future__ import annotations

import json
from collections.abc import Iterable

from kubectl_numaplace.console import printable
from kubectl_numaplace.records.daemons import NODE_TERMS
from kubectl_numaplace.records.fields import Json, condition, each, field, mapping, name_of, namespace_of

_REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
_DEFAULT_SCHEDULER = "default-scheduler"
_compact = json.JSONEncoder(separators=(",", ":"), sort_keys=True).encode


def option_line(option: str) -> str:
    return _line("option", option=option)


def unread_line(plural: str) -> str:
    return _line("unread", plural=plural)


def node_line(node: Json) -> str:
    return _line(
        "node",
        name=name_of(node),
        labels=_json(node, "metadata.labels"),
        allocatable=_json(node, "status.allocatable"),
        taints=_json(node, "spec.taints"),
        unschedulable=_json(node, "spec.unschedulable"),
    )


def budget_line(budget: Json) -> str:
    return _line(
        "budget",
        namespace=namespace_of(budget),
        selector=_json(budget, "spec.selector"),
        disruptions_allowed=_json(budget, "status.disruptionsAllowed"),
    )


def pod_line(pod: Json) -> str:
    containers, init_containers = each(pod, "spec.containers"), each(pod, "spec.initContainers")
    ports = (port for container in containers for port in each(container, "ports"))
    volumes = each(pod, "spec.volumes")
    scheduler = field(pod, "spec.schedulerName", _DEFAULT_SCHEDULER)
    return _line(
        "pod",
        scheduler="default" if scheduler == _DEFAULT_SCHEDULER else "other",
        namespace=namespace_of(pod),
        name=name_of(pod),
        node=field(pod, "spec.nodeName", ""),
        phase=field(pod, "status.phase", ""),
        deleted=field(pod, "metadata.deletionTimestamp", ""),
        ready=printable(condition(pod, "Ready").get("status", "")),
        owner=" ".join(
            _compact(one) for one in each(pod, "metadata.ownerReferences") if one.get("controller")
        ),
        labels=_json(pod, "metadata.labels"),
        resources=_resources(containers),
        init_resources=_resources(init_containers),
        init_names=_names(init_containers),
        sidecar_names=_names(one for one in init_containers if one.get("restartPolicy") == "Always"),
        pod_requests=_json(pod, "spec.resources.requests"),
        overhead=_json(pod, "spec.overhead"),
        node_selector=_json(pod, "spec.nodeSelector"),
        node_terms=_json(pod, NODE_TERMS),
        tolerations=_json(pod, "spec.tolerations"),
        spread=_json(pod, "spec.topologySpreadConstraints"),
        anti_affinity=_json(pod, f"spec.affinity.podAntiAffinity.{_REQUIRED}"),
        pod_affinity=_json(pod, f"spec.affinity.podAffinity.{_REQUIRED}"),
        host_ports=" ".join(str(port["hostPort"]) for port in ports if "hostPort" in port),
        claims=_names(each(pod, "spec.resourceClaims")),
        empty_dirs=_names(one for one in volumes if "emptyDir" in one),
        ephemeral_volumes=_names(one for one in volumes if "ephemeral" in one),
        persistent_volumes=_names(one for one in volumes if "persistentVolumeClaim" in one),
        host_paths=_names(one for one in volumes if "hostPath" in one),
    )


def _line(keyword: str, **fields: str) -> str:
    """Join the fields in their order. Their names are those of the reader, and are not written."""
    return "\t".join((keyword, *fields.values()))


def _json(item: Json, path: str) -> str:
    value: object = field(item, path, None)
    return "" if value is None else _compact(value)


def _resources(containers: Iterable[Json]) -> str:
    return " ".join(_compact(mapping(container, "resources")) for container in containers)


def _names(entries: Iterable[Json]) -> str:
    return " ".join(entry["name"] for entry in entries)
