"""Kubernetes objects as an API server returns them."""

import json

FILE = "/etc/numaplace/config.yaml"
KUBELET = "/var/lib/kubelet/device-plugins"
RELAY = "/var/lib/numaplace/device-plugins"
OWN = {"app.kubernetes.io/name": "numaplace", "app.kubernetes.io/instance": "np"}
APPS = {"nvidia": "nvidia-device-plugin-daemonset", "sriov": "sriov-device-plugin"}
GPU_LABEL, CPU_LABEL = "free.first.nvidia.com.numaplace.io/gpu", "free.first.numaplace.io/cpu"
ENABLED = "numaplace.io/enabled"
SECRET = "hunter2"
TERMINATING = {"deletionTimestamp": "2026-01-02T00:00:00Z"}


def item(kind, name, namespace=None, labels=None, **parts):
    metadata = {"name": name, "uid": f"uid-{name}", "namespace": namespace, "labels": labels}
    return {"kind": kind, "metadata": {key: value for key, value in metadata.items() if value}, **parts}


def changed(original, **sections):
    return original | {key: original.get(key, {}) | values for key, values in sections.items()}


def node(name, resources="", *, labels=(), kubelet="v1.34.3", ready="True"):
    """``resources`` has words NAME=ALLOCATABLE=CAPACITY."""
    amounts = [word.split("=") for word in f"cpu=16=16 pods=110=110 hugepages-1Gi=0=0 {resources}".split()]
    status = {
        "allocatable": {key: allocatable for key, allocatable, _ in amounts},
        "capacity": {key: capacity for key, _, capacity in amounts},
        "nodeInfo": {"kubeletVersion": kubelet},
        "conditions": [{"type": "MemoryPressure", "status": "False"}, {"type": "Ready", "status": ready}],
    }
    return item("Node", name, labels=dict.fromkeys(labels, "1"), spec={}, status=status)


def container(name="main", **requests):
    secrets = {"env": [{"name": "TOKEN", "value": SECRET}], "args": [SECRET]}
    return {"name": name, "resources": {"requests": requests} if requests else {}, **secrets}


def pod(
    name, on, *, namespace="team", labels=None, owner="ReplicaSet/web", phase="Running", ready=True, **spec
):
    spec = {"containers": [container()], "schedulerName": "default-scheduler", **spec}
    status = {"phase": phase, "conditions": [{"type": "Ready", "status": str(ready)}]}
    made = item("Pod", name, namespace, labels, spec=spec | ({"nodeName": on} if on else {}), status=status)
    made["metadata"]["annotations"] = {"example.com/token": SECRET}
    if owner:
        kind, owner_name = owner.split("/")
        made["metadata"]["ownerReferences"] = [{"kind": kind, "name": owner_name, "controller": True}]
    return made


def volumes(**paths):
    return [{"name": name, "hostPath": {"path": path}} for name, path in paths.items()]


def daemon(
    on, name=None, *, state="ready", relays=True, args=("--config", FILE), generation=1, namespace="numaplace"
):
    """``state`` is ready, pending, crashing, or dead: as Kubernetes leaves the pod on a dead node."""
    ports = [{"name": "http", "containerPort": 9477}]
    made = pod(
        name or f"np-{on}",
        on,
        namespace=namespace,
        labels=OWN | {"pod-template-generation": str(generation)},
        owner="DaemonSet/np",
        phase="Pending" if state == "pending" else "Running",
        ready=state == "ready",
        containers=[container("numaplace", cpu="250m") | {"args": ["run", *args, SECRET], "ports": ports}],
        volumes=volumes(relay="/var/lib/numaplace") if relays else [],
    )
    made["metadata"]["creationTimestamp"] = f"2026-01-0{generation}T00:00:00Z"
    if state != "pending":
        runs = state != "crashing"
        current = {"running": {}} if runs else {"waiting": {"reason": "CrashLoopBackOff"}}
        made["status"]["containerStatuses"] = [{"name": "numaplace", "ready": runs, "state": current}]
        made["status"]["podIP"] = f"10.1.0.{generation}"
    return made


def daemon_set(
    name="np", *, namespace="numaplace", release="np", desired=1, updated=1, rolling=None, **paths
):
    """Return it in its second generation."""
    spec = {
        "selector": {"matchLabels": OWN},
        "template": {"spec": {"volumes": volumes(**paths)}},
        "updateStrategy": {"type": "RollingUpdate", "rollingUpdate": rolling}
        if rolling
        else {"type": "OnDelete"},
    }
    status = {"desiredNumberScheduled": desired} | ({"updatedNumberScheduled": updated} if updated else {})
    made = item(
        "DaemonSet", name, namespace, OWN | {"app.kubernetes.io/instance": release}, spec=spec, status=status
    )
    return changed(made, metadata={"annotations": {"deprecated.daemonset.template.generation": "2"}})


def device_plugin(on, vendor="nvidia", *, path=KUBELET, mount=KUBELET, owner="DaemonSet/plugin", **settings):
    main = container() | {"volumeMounts": [{"name": "sockets", "mountPath": mount}], **settings}
    labels = {"app": APPS.get(vendor, vendor)}
    return pod(
        f"{vendor}-{on}",
        on,
        namespace="gpu",
        labels=labels,
        owner=owner,
        containers=[main],
        volumes=volumes(sockets=path),
    )


def redirection(chart="numaplace-0.14.0"):
    directories = {"/var/lib/kubelet/plugins_registry": "/var/lib/numaplace/plugins_registry"}
    spec = {
        "matchConditions": [{"name": "pod-is-a-device-plugin"}],
        "variables": [{"name": "directories", "expression": json.dumps(directories, separators=(",", ":"))}],
    }
    return item(
        "MutatingAdmissionPolicy", "numaplace-np-redirect", labels=OWN | {"helm.sh/chart": chart}, spec=spec
    )


def label_policy():
    return [item(f"ValidatingAdmissionPolicy{suffix}", "np-fit-labels") for suffix in ("", "Binding")]


def event(about, reason, message, minute=0):
    metadata = about["metadata"]
    details = {"reason": reason, "message": message, "lastTimestamp": f"2026-01-01T00:{minute:02}:00Z"}
    return item(
        "Event", f"event-{minute}", metadata["namespace"], involvedObject={"uid": metadata["uid"]}, **details
    )
