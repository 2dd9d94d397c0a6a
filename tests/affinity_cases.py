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
    terms = []
    for weight, least, *more in case["terms"]:
        only = "pack" if next(iter(least)).startswith("leftover") else "spread" if "spread" in more else goal
        if only == goal:
            above = [{"key": key, "operator": "Gt", "values": [str(n - 1)]} for key, n in least.items()]
            exact = {} if "spread" in more else dict(*more)
            equal = [{"key": key, "operator": "In", "values": [str(n)]} for key, n in exact.items()]
            terms.append({"weight": weight, "preference": {"matchExpressions": above + equal}})
    return {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": terms}} if terms else None
