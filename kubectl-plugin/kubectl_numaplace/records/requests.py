"""A pod's requests as text, such as ``init,cpu=1 app,cpu=15,nvidia.com/gpu=8 pod overhead``.

The plugin does not add them up: ``numaplace.doctor.rollout`` reads this text, and has the scheduler's rules.
"""

from __future__ import annotations

from collections.abc import Mapping

from kubectl_numaplace.records.fields import Json, each, mapping


def requests_of(pod: Json) -> str:
    containers = [("sidecar" if is_sidecar(one) else "init", one) for one in each(pod, "spec.initContainers")]
    containers += [("app", one) for one in each(pod, "spec.containers")]
    words = [amounts(kind, mapping(container, "resources.requests")) for kind, container in containers]
    words.append(amounts("pod", mapping(pod, "spec.resources.requests")))
    words.append(amounts("overhead", mapping(pod, "spec.overhead")))
    return " ".join(words)


def limits_of(pod: Json) -> str:
    return " ".join(
        amounts("limits", mapping(one, "resources.limits")) for one in each(pod, "spec.containers")
    )


def amounts(kind: str, quantities: Mapping[str, str]) -> str:
    return ",".join([kind, *(f"{name}={quantity}" for name, quantity in quantities.items())])


def is_sidecar(init_container: Json) -> bool:
    return init_container.get("restartPolicy") == "Always"
