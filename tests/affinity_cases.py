"""The pods and expected affinities of ``cases/affinity.yaml``."""

from __future__ import annotations

from pathlib import Path

import yaml

CASES = yaml.safe_load((Path(__file__).parent / "cases/affinity.yaml").read_text())


def manifest(case):
    def containers(key):
        return [
            {
                "name": f"{key}-{number}",
                "image": "pause",
                "resources": {"limits": {name: str(n) for name, n in limits.items() if name != "sidecar"}},
                **({"restartPolicy": "Always"} if "sidecar" in limits else {}),
            }
            for number, limits in enumerate(case.get(key, ()))
        ]

    spec = {"containers": containers("containers"), "initContainers": containers("init")}
    if "pod" in case:
        spec["resources"] = {"limits": case["pod"]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": case["id"]}, "spec": spec}


def expected(case, goal):
    """Return the pod's ``affinity``, or ``None``."""
    terms = [
        {
            "weight": weight,
            "preference": {
                "matchExpressions": [
                    {"key": key, "operator": "Gt", "values": [str(least - 1)]}
                    for key, least in labels.items()
                ]
            },
        }
        for weight, labels in case["terms"]
        if goal == "pack" or not next(iter(labels)).startswith("leftover")
    ]
    return {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": terms}} if terms else None
