"""The API server and the kubelet's Pods API give the same answer to whether a pod comes back."""

import json

import pytest
from google.protobuf.json_format import ParseDict
from numaplace.adapters.apiserver.objects import POD
from numaplace.adapters.apiserver.pods import PodStore
from numaplace.adapters.kubelet.api import pods_pb2 as pb
from numaplace.adapters.kubelet.podsapi.convert import PodsDecoder
from pod_volumes import CLAIM, DATA, EPHEMERAL, HOST, HUGEPAGES, ISTIO, MODEL, SHM

RAY, HEAD = {"ray.io/node-type": "worker"}, {"ray.io/node-type": "head"}
# The owners' kinds, whether the last owner is the controller, the restartPolicy, the labels, and the answer.
PODS = {
    "a Deployment's": (["ReplicaSet"], True, "Always", {}, True),
    "a StatefulSet's second": (["StatefulSet"], True, "Always", {"apps.kubernetes.io/pod-index": "1"}, True),
    "a notebook": (["StatefulSet"], True, "Always", {"apps.kubernetes.io/pod-index": "0"}, False),
    "a RayService's head": (["RayCluster"], True, "Always", HEAD | {"ray.io/serve": "true"}, False),
    "a Slurm node of Slinky": (["NodeSet"], True, "Always", {}, False),
    "a Slurm node of Soperator": (["StatefulSet"], True, "Always", {"slurm.nebius.ai/worker": "true"}, False),
    "a DaemonSet's": (["DaemonSet"], True, "Always", {}, True),
    "an operator's, with a further owner": (["ConfigMap", "Cluster"], True, "Always", {}, True),
    "a RayService's": (["RayCluster"], True, "Never", RAY | {"ray.io/serve": "true"}, True),
    "bare": ([], False, "Always", {}, False),
    "owned only for garbage collection": (["Deployment"], False, "Always", {}, False),
    "static": (["Node"], True, "Always", {}, False),
    "a Job's": (["Job"], True, "OnFailure", {}, False),
    "a PyTorchJob's that restarts": (["PyTorchJob"], True, "Always", {}, False),
    "a workflow's": (["Workflow"], True, "Never", {}, False),
    "a Ray job's": (["RayCluster"], True, "Always", RAY, False),
    "another pod's": (["Pod"], True, "Always", {}, False),
    "a virtual cluster's": (["Service"], True, "Always", {}, False),
    "a virtual machine": (["VirtualMachineInstance"], True, "Never", {}, False),
}


def known(owners, restart_policy="Always", labels=None, volumes=()):
    metadata = {"namespace": "n", "name": "p", "labels": labels, "ownerReferences": owners}
    pod = {"metadata": metadata, "spec": {"restartPolicy": restart_policy, "volumes": volumes}}
    return POD.read(json.dumps(pod).encode())


def of_both(owners, restart_policy, labels, volumes=()):
    metadata = pb.ObjectMeta(namespace="n", name="p", labels=labels, owner_references=owners)
    # JSON inlines a volume's source.
    nested = [{"name": one["name"], "volumeSource": one} for one in volumes]
    spec = {"restartPolicy": restart_policy, "volumes": nested}
    message = pb.Pod(metadata=metadata, spec=ParseDict(spec, pb.PodSpec(), ignore_unknown_fields=True))
    response = pb.ListPodsResponse(pods=[message.SerializeToString()])
    (of_kubelet,) = PodsDecoder().decode(response.SerializeToString())
    return of_kubelet, known(owners, restart_policy, labels, volumes).read()


@pytest.mark.parametrize("title", PODS)
def test_both_sources(title):
    kinds, is_controller, restart_policy, labels, expected = PODS[title]
    owners = [{"kind": kind, "controller": is_controller and kind == kinds[-1]} for kind in kinds]
    assert [pod.comes_back for pod in of_both(owners, restart_policy, labels)] == [expected] * 2


@pytest.mark.parametrize(
    ("kind", "volumes", "comes_back", "keeps_data"),
    [
        ("StatefulSet", [DATA], False, True),
        ("StrimziPodSet", [HOST, DATA], False, True),
        ("StatefulSet", [EPHEMERAL], False, True),
        ("StatefulSet", [MODEL, DATA], False, True),
        ("StatefulSet", [SHM], False, False),
        ("StatefulSet", [DATA, SHM, CLAIM], True, False),
        ("StatefulSet", [HUGEPAGES, HOST, *ISTIO], True, False),
        ("ReplicaSet", [DATA], True, False),
    ],
)
def test_a_pod_that_may_keep_its_only_data_in_itself(kind, volumes, comes_back, keeps_data):
    pods = of_both([{"kind": kind, "controller": True}], "Always", {}, volumes)
    assert [(pod.comes_back, pod.keeps_data) for pod in pods] == [(comes_back, keeps_data)] * 2


def test_a_running_pod_that_is_orphaned_no_longer_comes_back():
    store, answers = PodStore(), []
    for owners in ([{"kind": "ReplicaSet", "controller": True}], []):
        store.replace([known(owners)])
        answers.append(store.specs.pods["n", "p"].comes_back)
    assert answers == [True, False]
