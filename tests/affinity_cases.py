"""The pods of ``cases/affinity.yaml``, and generated ones."""

import random
from pathlib import Path

import yaml
from numaplace.core.model.exclusive_label import EXCLUSIVE_LABEL
from numaplace.core.scheduling.batch import KUEUE_PREFERRED_TOPOLOGY, KUEUE_TOPOLOGY_ANNOTATIONS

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
    metadata = {"name": case["id"]} | (
        {"labels": {EXCLUSIVE_LABEL: case["label"]}} if "label" in case else {}
    )
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


_INDEX, _RAY = "apps.kubernetes.io/pod-index", {"ray.io/node-type": "worker"}
OWNED = {
    "a Deployment": ("ReplicaSet", "Always", {}, "avoid"),
    "a Deployment in a virtual cluster": ("Service", "Always", {}, "avoid"),
    "a model server of an operator": ("Model", "Always", {}, "avoid"),
    "a StatefulSet's pod 1": ("StatefulSet", "Always", {_INDEX: "1"}, "avoid"),
    "a StatefulSet's pod without its ordinal": ("StatefulSet", "Always", {}, "avoid"),
    "a notebook": ("StatefulSet", "Always", {_INDEX: "0"}, "pack"),
    "a notebook in a virtual cluster": ("Service", "Always", {_INDEX: "0"}, "pack"),
    "a Job": ("Job", "OnFailure", {}, "pack"),
    "a workflow": ("Workflow", "Never", {}, "pack"),
    "a bare pod": (None, "Always", {}, "pack"),
    "a RayService's worker": ("RayCluster", "Always", _RAY | {"ray.io/serve": "true"}, "avoid"),
    "an autoscaled RayService's worker": ("RayCluster", "Never", _RAY | {"ray.io/serve": "true"}, "avoid"),
    "a RayService's head": (
        "RayCluster",
        "Always",
        {"ray.io/node-type": "head", "ray.io/serve": "false"},
        "avoid",
    ),
    "a RayJob": ("RayCluster", "Always", _RAY, "pack"),
    "a RayJob in a virtual cluster": ("Service", "Always", _RAY, "pack"),
}
"""For each workload: the owner's kind, the restart policy, the labels, and the expected affinity."""


def owned(title):
    """Return a pod of ``OWNED`` with one GPU, and its expected affinity."""
    kind, restart_policy, labels, choice = OWNED[title]
    pod = manifest({"id": "p", "containers": [{"nvidia.com/gpu": 1}]})
    owners = [{"apiVersion": "example.com/v1", "kind": kind, "name": "o", "uid": "o"}] if kind else []
    pod["metadata"] |= {"namespace": "default", "labels": dict(labels), "ownerReferences": owners}
    pod["spec"]["restartPolicy"] = restart_policy
    return pod, choice


def of_stateful_set(index=0, labels=(), **spec):
    """Return a pod with one GPU and the labels that the StatefulSet controller sets."""
    pod, _ = owned("a notebook")
    pod["metadata"]["labels"] = {_INDEX: str(index), "controller-revision-hash": "chat-5d8f", **dict(labels)}
    pod["spec"] |= spec
    return pod


_OWN_SPREAD = {"maxSkew": 1, "topologyKey": "kubernetes.io/hostname"}
KEPT_FROM_SIBLINGS = {
    "pod 0": (of_stateful_set(), True),
    "pod 0 with a required anti-affinity": (
        of_stateful_set(
            affinity={
                "podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "a"}]}
            }
        ),
        True,
    ),
    "pod 1": (of_stateful_set(1), False),
    "pod 0 without a revision": (owned("a notebook")[0], False),
    "pod 0 whose siblings' names would not fit a label": (
        of_stateful_set(labels={"controller-revision-hash": "x" * 61 + "-1"}),
        False,
    ),
    "pod 0 that is labelled to be packed": (of_stateful_set(labels={"numaplace.io/affinity": "pack"}), False),
    "pod 0 of another scheduler": (of_stateful_set(schedulerName="volcano"), False),
    **{
        f"pod 0 with its own {kind} constraint": (
            of_stateful_set(topologySpreadConstraints=[_OWN_SPREAD | {"whenUnsatisfiable": kind}]),
            False,
        )
        for kind in ("DoNotSchedule", "ScheduleAnyway")
    },
}
"""For each pod: whether it gets the preferences of ``core.scheduling.siblings``."""


DEVICES = [
    *(
        "nvidia.com/gpu",
        "nvidia.com/GH100_H100",
        "nvidia.com/mig-1g.10gb",
        "nvidia.com/hostdev",
        "amd.com/cpx",
    ),
    *("habana.ai/gaudi", "intel.com/sriov_vf", "mellanox.com/rail0", "rdma/ib", "example.com/fpga"),
    *("devices.kubevirt.io/kvm", "numaplace.io/numa", "deviceclass.resource.kubernetes.io/dra.net"),
]


def generated(seed):
    """Return a pod without preferences of its own."""
    chance = random.Random(seed)
    devices, guaranteed = chance.sample(DEVICES, chance.choice([1, 1, 2, 3, 8])), chance.random() < 0.6

    def container():
        limits = {name: chance.choice([0, 1, 1, 2, 4, 9]) for name in devices if chance.random() < 0.7}
        if guaranteed or chance.random() < 0.3:
            limits["cpu"] = chance.choice([1, 4, "500m", "2000m", "1.5"])
            limits["memory"] = chance.choice(["64Mi", "1.5Gi", "3G", "0.1Gi", "1Ti", "1e9"])
            limits |= {
                f"hugepages-{size}": "2Gi" for size in ("2Mi", "1Gi", "32Mi") if chance.random() < 0.15
            }
        return limits

    init = [container() | chance.choice([{}, {"sidecar": True}]) for _ in range(chance.choice([0, 0, 1, 3]))]
    pod = manifest(
        {"id": f"p{seed}", "init": init, "containers": [container() for _ in range(chance.randint(1, 3))]}
    )
    if choice := chance.choice(["", "", "", "", "none", "avoid", "pack"]):
        pod["metadata"]["labels"] = {"numaplace.io/affinity": choice}
    if owner := chance.choice(["", "", "Job", "ReplicaSet", "StatefulSet"]):
        pod["metadata"]["ownerReferences"] = [
            {"apiVersion": "apps/v1", "kind": owner, "name": "o", "uid": "o"}
        ]
        pod["spec"]["restartPolicy"] = "Never" if owner == "Job" else "Always"
    zones = {"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule"}
    rare = {
        "schedulerName": "volcano",
        "topologySpreadConstraints": [zones],
        "resourceClaims": [{"name": "c", "resourceClaimName": "c"}],
    }
    pod["spec"] |= {key: value for key, value in rare.items() if chance.random() < 0.08}
    if index := chance.choice(["", "0", "0", "1"]):
        pod["metadata"].setdefault("labels", {})["apps.kubernetes.io/pod-index"] = index
    if chance.random() < 0.25:
        # No generated pod has a preference of its own, for which only the command prints terms.
        topologies = [key for key in KUEUE_TOPOLOGY_ANNOTATIONS if key != KUEUE_PREFERRED_TOPOLOGY]
        key = chance.choice([*topologies, "kueue.x-k8s.io/workload"])
        pod["metadata"]["annotations"] = {key: "true"}
    if wish := chance.choice(["", "", "", "true", "true", "Yes", "false", "OFF", "maybe"]):
        pod["metadata"].setdefault("labels", {})[EXCLUSIVE_LABEL] = wish
        resources = chance.choice(pod["spec"]["containers"])["resources"]
        if "cpu" in resources["limits"] and (lower := chance.choice(["", "", "cpu", "memory"])):
            resources["requests"] = {lower: {"cpu": "250m", "memory": "32Mi"}[lower]}
    return pod
