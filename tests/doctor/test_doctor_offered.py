"""The devices that an entry selects, compared with those that the kubelet has under the entry's name."""

from dataclasses import replace

import pytest
from doctor_site import GPU_ONLY, VF_ONLY, Report
from numaplace.core.model.podresources import Allocatable, ContainerUse, DeviceBlock, PodUse
from numaplace.doctor.checks.table import examine
from numaplace.doctor.findings import Level

VF, GPU, OTHER, LATER = "intel.com/vf", "nvidia.com/gpu", "openshift.io/vf", "intel.com/later"
MISSING, TWICE = "devices-not-allocatable", "devices-offered-twice"
OVERLAPPING = [*VF_ONLY, {"name": LATER, "sriov": {"pfNames": ["ens0", "ens1"]}}]


async def served_facts(patient, resources):
    """Return the facts beside a daemon, and the ids that the first entry selects."""
    async with patient.site.serving(resources=resources[:1]):
        facts = await patient.facts(resources=resources)
    return facts, [one.id for one in facts.scans[resources[0]["name"]].scan.devices]


def judged(facts, allocatable, held=None):
    """Return the report for a kubelet with these allocatable and held ids, by resource."""

    def blocks(ids):
        return tuple(DeviceBlock(resource, tuple(ids[resource])) for resource in ids)

    pod = PodUse("default", "holder", (ContainerUse("main", blocks(held or {})),))
    capacity = None if allocatable is None else Allocatable(devices=blocks(allocatable))
    kubelet = replace(facts.pod_resources, capacity=capacity, pods=(pod,))
    return Report(examine(replace(facts, pod_resources=kubelet)))


def differences(report):
    return report.with_code("devices", MISSING) + report.with_code("devices", TWICE)


@pytest.mark.parametrize("pod_holds_one", [False, True])
async def test_vfs_that_only_another_plugin_offers(running, pod_holds_one):
    facts, vfs = await served_facts(running, VF_ONLY)
    report = judged(facts, {OTHER: vfs}, {OTHER: vfs[:1]} if pod_holds_one else None)
    found = report.problem("devices", MISSING, f"16 devices of this entry only as {OTHER}", "another plugin")
    assert "stop the other plugin" in found.advice
    assert differences(report) == [found]


async def test_vfs_that_another_plugin_offers_too(running):
    facts, vfs = await served_facts(running, VF_ONLY)
    report = judged(facts, {VF: vfs, OTHER: vfs[:2]})
    assert differences(report) == [report.warning("devices", TWICE, f"also has 2 devices as {OTHER}")]


async def test_vfs_that_a_later_entry_still_has(running):
    facts, vfs = await served_facts(running, OVERLAPPING)
    report = judged(facts, {VF: vfs[2:], LATER: vfs[:2]}, {LATER: vfs[:1]})
    assert differences(report) == [
        report.problem("devices", MISSING, f"1 device of this entry only as {LATER}", vfs[1]),
        report.warning("devices", MISSING, f"1 device that pods hold as {LATER}", vfs[0]),
    ]


@pytest.mark.parametrize("still_allocatable", [0, 1])
async def test_a_vf_that_a_pod_holds_under_another_entry_is_no_problem(running, still_allocatable):
    facts, vfs = await served_facts(running, OVERLAPPING)
    report = judged(facts, {VF: vfs[1:], LATER: vfs[:still_allocatable]}, {LATER: vfs[:1]})
    assert differences(report) == [report.warning("devices", MISSING, f"1 device that pods hold as {LATER}")]


async def test_a_later_entry_is_not_expected_to_have_the_devices_of_the_first(running):
    facts, vfs = await served_facts(running, OVERLAPPING)
    assert differences(judged(facts, {VF: vfs})) == []


async def test_a_vf_that_a_pod_holds_under_a_former_name(running):
    facts, vfs = await served_facts(running, VF_ONLY)
    report = judged(facts, {VF: vfs[1:]}, {OTHER: vfs[:1]})
    assert differences(report) == [report.warning("devices", MISSING, f"1 device that pods hold as {OTHER}")]


async def test_a_gpu_whose_time_slice_a_pod_holds(running):
    facts, (gpu, *others) = await served_facts(running, GPU_ONLY)
    report = judged(facts, {GPU: [f"{gpu}::1", *others]}, {GPU: [f"{gpu}::1"]})
    assert differences(report) == [report.warning("devices", MISSING, "time slices", gpu)]
    assert report.of("other-plugins", Level.WARNING) == []


async def test_a_time_slice_of_a_gpu_that_is_gone(running):
    facts, gpus = await served_facts(running, GPU_ONLY)
    report = judged(facts, {GPU: ["GPU-gone::1", *gpus]}, {GPU: ["GPU-gone::1"]})
    report.warning("other-plugins", "allocated-devices-missing", "GPU-gone::1")


async def test_a_daemon_that_has_published_no_device_at_all(running):
    facts, _ = await served_facts(running, VF_ONLY)
    judged(facts, {}).warning("devices", MISSING, "16 devices that the kubelet does not count")


async def test_without_the_kubelets_response_nothing_is_compared(running):
    facts, _ = await served_facts(running, VF_ONLY)
    assert differences(judged(facts, None)) == []


async def test_before_the_daemon_runs_no_device_is_missed(running):
    assert differences(await running.examine(resources=VF_ONLY)) == []


async def test_unhealthy_devices_and_equal_ids_of_another_plugin_are_no_difference(running):
    file = running.site.root / "widgets.yaml"
    file.write_text("devices: [{id: a, numaNode: 0, healthy: false}, {id: b, numaNode: 0}]")
    widget = "example.com/widget"
    resources = [{"name": widget, "declared": {"file": str(file)}}]
    async with running.site.serving(resources=resources, wait=False):
        await running.kubelet.wait_registered(widget, count=1)
        facts = await running.facts(resources=resources)
    assert differences(judged(facts, {widget: ["b"], OTHER: ["a", "b"]})) == []
