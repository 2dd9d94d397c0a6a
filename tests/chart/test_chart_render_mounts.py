"""The daemon's access to the node, by the cluster's version and the way in which it reaches plugins."""

import pytest
import yaml
from chart_tools import load, render
from numaplace.adapters.host.pod_shares import MOUNT
from numaplace.doctor.cpu_shares import MOUNT_VALUES

BASE = {"image": {"repository": "example.com/numaplace"}}
EVERYTHING = BASE | {
    "config": {
        "resources": [
            {"name": "nvidia.com/gpu", "gpu": {"vendor": "nvidia"}},
            {"name": "a.io/vf", "sriov": {}},
        ],
        "nri": {"mode": "follow"},
    }
}
REQUEST = {"resources": {"requests": {"cpu": "250m"}}, "priorityClassName": "system-node-critical"}
EMPTY = {
    "extraVolumes": [{"name": "none", "emptyDir": {}}],
    "extraVolumeMounts": [{"name": "none", "mountPath": MOUNT}],
}
SOCKET = {"socket": "card-*.sock"}


@pytest.mark.parametrize(("version", "expected"), [("1.33.9", None), ("1.34.0-gke.1", "IfPossible")])
def test_read_only_mounts_are_recursive_where_no_kubelet_refuses_that(tmp_path, version, expected):
    chart = render(EVERYTHING, tmp_path, f"--kube-version={version}")
    of_host = [one for one in chart.mounts().values() if one["name"] in chart.host_paths()]
    found = {(one.get("readOnly"), one.get("recursiveReadOnly")) for one in of_host}
    assert found == {(True, expected), (None, None)}


@pytest.mark.parametrize(
    ("version", "values", "is_mounted"),
    [
        ("1.34.9-eks-1", {}, True),
        ("1.34.0", REQUEST, False),
        ("1.34.0", EMPTY, False),
        ("1.35.0-gke.1", {}, False),
        ("1.35.0", yaml.safe_load(MOUNT_VALUES), True),
        ("1.34.0", yaml.safe_load(MOUNT_VALUES), True),
    ],
)
def test_the_cgroups_are_writable_only_where_the_daemon_may_need_them(tmp_path, version, values, is_mounted):
    chart = render(BASE | {"goal": "pack"} | values, tmp_path, f"--kube-version={version}")
    paths, mounts = chart.host_paths(), chart.container()["volumeMounts"]
    writable = [(paths.get(one["name"], ""), one["mountPath"]) for one in mounts if not one.get("readOnly")]
    assert [one for one in writable if one[0].startswith("/sys")] == [("/sys/fs/cgroup", MOUNT)] * is_mounted


@pytest.mark.parametrize(
    ("relay", "resource", "may_register"),
    [
        ({"attach": True}, {"relay": SOCKET}, False),
        ({"attach": True}, {"relay": SOCKET | {"chooser": "numaplace"}, "excludeTopology": False}, False),
        ({"attach": True, "accept": ["example.com/*"]}, {"relay": SOCKET}, True),
        ({"attach": True}, {"relay": SOCKET | {"numaFrom": "pciAddress"}}, True),
        ({"attach": True}, {"relay": SOCKET, "excludeTopology": True}, True),
        ({"attach": True}, {"relay": {}}, True),
        ({}, {"relay": SOCKET}, True),
    ],
)
def test_the_relays_directory_is_mounted_only_if_plugins_may_register(
    tmp_path, relay, resource, may_register
):
    config = {"relay": relay, "resources": [{"name": "example.com/card", **resource}]}
    chart = render(BASE | {"config": config}, tmp_path)
    assert ("/var/lib/numaplace" in chart.mounts()) == may_register
    assert load(chart.configs()["np-numaplace"], tmp_path).config.relays == may_register
