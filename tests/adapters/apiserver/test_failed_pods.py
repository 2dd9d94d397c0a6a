"""Which pods have failed by themselves, and to which workload they belong."""

import json

import msgspec
import pytest
from numaplace.adapters.apiserver.objects import POD, read_pod

DELETED_AT_NOON = {"deletionTimestamp": "2026-01-01T12:00:30Z", "deletionGracePeriodSeconds": 30}
WAITING = {"waiting": {"reason": "CrashLoopBackOff"}}


def raw(metadata, status=None):
    metadata = {"namespace": "team", "name": "web-0", "uid": "u", **metadata}
    pod = {"metadata": metadata, "spec": {"containers": [{"name": "main"}]}, "status": status}
    return msgspec.Raw(json.dumps(pod).encode())


def exited(code, at):
    return {"terminated": {"exitCode": code, "finishedAt": f"2026-01-01T{at}Z"}}


@pytest.mark.parametrize("kind", ["containerStatuses", "initContainerStatuses"])
@pytest.mark.parametrize(
    ("state", "last", "failed"),
    [
        pytest.param(WAITING, exited(1, "11:55:00"), True, id="a crash loop at its longest pause"),
        pytest.param(exited(143, "12:00:01"), exited(1, "11:59:50"), True, id="between two crashes"),
        pytest.param(WAITING, exited(137, "11:59:00"), True, id="killed by its liveness probe"),
        pytest.param(exited(1, "11:59:00"), {}, True, id="kubelet 1.34 clears lastState"),
        pytest.param(exited(1, "12:00:00"), {}, False, id="it fails at the deletion's signal"),
        pytest.param(exited(143, "11:59:55"), {}, False, id="stopped on a node whose clock is behind"),
        pytest.param(exited(0, "12:00:01"), exited(1, "11:48:00"), False, id="a crash long ago"),
        pytest.param(WAITING, exited(0, "11:59:00"), False, id="it restarts after each success"),
        pytest.param({"terminated": {"exitCode": 137}}, {"terminated": {"exitCode": 137}}, False, id="lost"),
    ],
)
def test_a_deleted_pod_has_failed_if_a_container_has_just_crashed(kind, state, last, failed):
    status = {"phase": "Failed", kind: [{"name": "main", "state": state, "lastState": last}]}
    assert POD.read(raw(DELETED_AT_NOON, status)).failed is failed
    assert not POD.read(raw(DELETED_AT_NOON, {**status, "reason": "Evicted"})).failed


def test_a_workload_is_the_controller_by_its_name_or_else_the_pod():
    other = {"kind": "Workload", "name": "queued", "uid": "w"}
    job = {"kind": "Job", "name": "train", "uid": "j", "controller": True}
    assert read_pod(raw({"ownerReferences": [other, job]})).workload == "team/Job/train"
    assert read_pod(raw({"ownerReferences": [other]})).workload == "team/web-0"
