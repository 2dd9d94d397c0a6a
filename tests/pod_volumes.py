"""Pods with volumes, and whether a labelled namespace gives them the marker.

The gate's webhook, the chart's policy and ``simulate`` are all tested with them.
"""

MARKER = "numaplace.io/numa"
PINNED = {"cpu": "2", "memory": "1Gi"}

DATA = {"name": "data", "emptyDir": {}}
SHM = {"name": "shm", "emptyDir": {"medium": "Memory"}}
HUGEPAGES = {"name": "hugepages", "emptyDir": {"medium": "HugePages"}}
CLAIM = {"name": "claim", "persistentVolumeClaim": {"claimName": "c"}}
MODEL = {"name": "model", "persistentVolumeClaim": {"claimName": "m", "readOnly": True}}
HOST = {"name": "host", "hostPath": {"path": "/etc/localtime"}}
_TEMPLATE = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
EPHEMERAL = {"name": "ephemeral", "ephemeral": {"volumeClaimTemplate": {"spec": _TEMPLATE}}}
ISTIO = [
    *({"name": name, "emptyDir": {}} for name in ("workload-socket", "credential-socket", "workload-certs")),
    {"name": "istio-envoy", "emptyDir": {"medium": "Memory"}},
    {"name": "istio-data", "emptyDir": {}},
]
LINKERD = [{"name": "linkerd-proxy-init-xtables-lock", "emptyDir": {}}]


def pod_with(*volumes, owner="StatefulSet", is_controller=True, second=None, init=None, **spec):
    """Return a Guaranteed pod with whole CPUs. ``second`` and ``init`` are further containers' limits."""

    def container(name, limits):
        return {"name": name, "image": "pause", "resources": {"limits": PINNED | limits}}

    reference = {"apiVersion": "apps/v1", "kind": owner, "name": "o", "uid": "o", "controller": is_controller}
    spec["containers"] = [container("main", {}), *([container("second", second)] if second else [])]
    spec["initContainers"] = [container("init", init)] if init else []
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "p", "ownerReferences": [reference] if owner else []},
        "spec": spec | {"volumes": list(volumes), "automountServiceAccountToken": False},
    }


def _many(count):
    return [{"name": f"v{number}", "configMap": {"name": "c"}} for number in range(count)]


# Each pod, and whether its first container gets the marker.
MARKED = {
    "no volumes": (pod_with(), True),
    "an emptyDir": (pod_with(DATA), False),
    "an emptyDir with a size": (
        pod_with({"name": "d", "emptyDir": {"medium": "", "sizeLimit": "1Gi"}}),
        False,
    ),
    "a volume without a source": (pod_with({"name": "d"}), False),
    "an ephemeral volume": (pod_with(EPHEMERAL), False),
    "a bare pod": (pod_with(DATA, owner=None), False),
    "an operator's pod": (pod_with(DATA, owner="StrimziPodSet"), False),
    "a Deployment's pod": (pod_with(DATA, owner="ReplicaSet"), True),
    "a ReplicationController's pod": (pod_with(DATA, owner="ReplicationController"), True),
    "an owner that is no controller": (pod_with(DATA, owner="ReplicaSet", is_controller=False), False),
    "a Job's pod": (pod_with(DATA, owner="Job", restartPolicy="OnFailure"), True),
    "a pod that never restarts": (pod_with(DATA, owner=None, restartPolicy="Never"), True),
    "a claim": (pod_with(DATA, CLAIM), True),
    "a read-only claim": (pod_with(DATA, MODEL), False),
    "a hostPath": (pod_with(HOST, DATA), False),
    "only a hostPath": (pod_with(HOST), True),
    "shared memory": (pod_with(SHM), True),
    "shared memory and an emptyDir": (pod_with(SHM, DATA), False),
    "hugepages": (pod_with(HUGEPAGES, second={"hugepages-2Mi": "2Mi"}), True),
    "hugepages and an emptyDir": (pod_with(HUGEPAGES, DATA, second={"hugepages-2Mi": "2Mi"}), False),
    "Istio's volumes": (pod_with(*ISTIO), True),
    "Linkerd's volumes": (pod_with(*LINKERD), True),
    "Istio's volumes and an emptyDir": (pod_with(*ISTIO, DATA), False),
    "a name that only contains a mesh's": (pod_with({"name": "my-istio-db", "emptyDir": {}}), False),
    "a device in another container": (pod_with(DATA, second={"nvidia.com/gpu": "1"}), True),
    "a device in an init container": (pod_with(DATA, init={"nvidia.com/gpu": "1"}), True),
    "a limit of no device": (pod_with(DATA, second={"nvidia.com/gpu": "0"}), False),
    "a marker in another container": (pod_with(DATA, second={MARKER: "1"}), True),
    "the most volumes": (pod_with(*_many(1024)), True),
    "too many volumes": (pod_with(*_many(1025)), False),
}
WITH_IGNORED_RESOURCE = pod_with(DATA, second={"vpc.amazonaws.com/pod-eni": "1"})
"""It gets no marker, because the chart's ``gate.markerIgnores`` has its resource."""
