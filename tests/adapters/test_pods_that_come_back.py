"""The API server and the kubelet's Pods API give the same answer to whether a pod comes back."""

from __future__ import annotations

import json

import pytest
from numaplace.adapters.apiserver.objects import POD
from numaplace.adapters.apiserver.pods import PodStore
from numaplace.adapters.kubelet.api import pods_pb2 as pb
from numaplace.adapters.kubelet.podsapi.convert import PodsDecoder

RAY = {"ray.io/node-type": "worker"}
# The owners' kinds, whether the last owner is the controller, the restartPolicy, the labels, and the answer.
PODS = {
    "a Deployment's": (["ReplicaSet"], True, "Always", {}, True),
    "a StatefulSet's first": (["StatefulSet"], True, "Always", {"apps.kubernetes.io/pod-index": "0"}, True),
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


def known(owners, restart_policy="Always", labels=None):
    metadata = {"namespace": "n", "name": "p", "labels": labels, "ownerReferences": owners}
    pod = {"metadata": metadata, "spec": {"restartPolicy": restart_policy}}
    return POD.read(json.dumps(pod).encode())


@pytest.mark.parametrize("title", PODS)
def test_both_sources(title):
    kinds, is_controller, restart_policy, labels, expected = PODS[title]
    owners = [{"kind": kind, "controller": is_controller and kind == kinds[-1]} for kind in kinds]
    metadata = pb.ObjectMeta(namespace="n", name="p", labels=labels, owner_references=owners)
    marshalled = pb.Pod(metadata=metadata, spec=pb.PodSpec(restart_policy=restart_policy)).SerializeToString()
    (of_kubelet,) = PodsDecoder().decode(pb.ListPodsResponse(pods=[marshalled]).SerializeToString())
    of_server = known(owners, restart_policy, labels).read()
    assert (of_kubelet.comes_back, of_server.comes_back) == (expected, expected)


def test_a_running_pod_that_is_orphaned_no_longer_comes_back():
    store, answers = PodStore(), []
    for owners in ([{"kind": "ReplicaSet", "controller": True}], []):
        store.replace([known(owners)])
        answers.append(store.specs.pods["n", "p"].comes_back)
    assert answers == [True, False]
