"""Device plugins of vendors behind the relay."""

from dataclasses import replace

import pytest
from demo.emulator.smallplugin import SmallPlugin, device
from doctor_site import Patient, Report
from msgspec import structs
from numaplace.api.codec import decode
from numaplace.api.relay import (
    IgnoredRegistration,
    RelayStatus,
    UnattachedResource,
    VendorPlugin,
    VendorWarning,
)
from numaplace.core.model.names import ResourceName
from numaplace.doctor.checks.table import examine
from numaplace.doctor.facts import DaemonFact
from numaplace.doctor.findings import Level
from numaplace.metrics.parse import parse_samples

DIRECTORY = "/var/lib/numaplace/device-plugins"
RELAYED = [{"name": "nvidia.com/gpu", "relay": {}}]
ACCEPTED = {"resources": [], "relay": {"accept": ["nvidia.com/*"]}}
ATTACH = {"resources": [], "relay": {"attach": True}}


async def examined(
    patient: Patient, page: RelayStatus | None, *, version="", samples=(), **changes
) -> Report:
    facts = await patient.facts(**{"resources": RELAYED, **changes})
    daemon = DaemonFact("http://127.0.0.1:9477", 200, "ready", samples, relay=page)
    return Report(examine(replace(facts, daemon=daemon, node_name="worker-1", kubelet_program=version)))


@pytest.mark.parametrize(
    ("state", "level", "code", "values"),
    [
        ("serving", Level.OK, "plugin-serving", ("8 devices, 7 healthy",)),
        ("away", Level.PROBLEM, "plugin-unavailable", ("it ended",)),
        ("hanging", Level.PROBLEM, "plugin-unresponsive", ("it ended",)),
    ],
)
async def test_who_supplies_a_resource(running, state, level, code, values):
    one = VendorPlugin("nvidia.com/gpu", "nvidia-gpu.sock", state, 12.0, 8, 7, reason="it ended")
    report = await examined(running, RelayStatus(DIRECTORY, listening=True, resources=(one,)))
    assert (
        "nvidia-gpu.sock, for 12 s"
        in report.one("relay", level, code, "the NVIDIA device plugin", *values).detail
    )


async def test_what_to_change_where_none_has_registered(running: Patient) -> None:
    waiting = VendorPlugin("nvidia.com/gpu", state="waiting")
    page = RelayStatus(DIRECTORY, listening=True, resources=(waiting,))
    found = (await examined(running, page)).warning("relay", "plugin-not-registered")
    assert (DIRECTORY in found.detail, "On all nodes" in found.advice) == (True, True)


async def test_a_plugin_that_still_registers_with_the_kubelet(running: Patient) -> None:
    folder = running.kubelet.device_plugins_dir
    plugin = SmallPlugin(folder, "nvidia.com/gpu", [device("GPU-1", [0])], endpoint="nvidia-gpu.sock")
    async with plugin:
        await plugin.register()
        await running.kubelet.wait_registered(ResourceName("nvidia.com/gpu"), count=1)
        report = await examined(running, None)
        left = VendorPlugin("nvidia.com/gpu", "nvidia-gpu.sock", "away", 12.0, 8, 0)
        gone_back = await examined(running, RelayStatus(DIRECTORY, listening=True, resources=(left,)))
        empty = RelayStatus(DIRECTORY, listening=True)
        accepted = await examined(running, empty, **ACCEPTED)
        remembered = RelayStatus(DIRECTORY, True, (VendorPlugin("nvidia.com/gpu", "", "away", 14.0, 8, 0),))
        reinstalled = [await examined(running, remembered, **one) for one in ({}, ACCEPTED)]
        old = await examined(running, empty, version="v1.35.4", **ACCEPTED)
    command = "kubectl numaplace restart-plugins worker-1 --vendor nvidia"
    for one in (accepted, *reinstalled):
        assert one.problem("relay", "plugin-not-redirected", "nvidia.com/gpu").advice.startswith(command)
    gone_back.warning("relay", "plugin-left-relay")
    assert report.problem("other-plugins", "socket-conflict", "the NVIDIA device plugin").advice.startswith(
        command
    )
    assert "On all nodes" in old.problem("relay", "plugin-not-redirected").advice


@pytest.mark.parametrize(
    ("code", "endpoint", "advice"),
    [
        ("kubelet-too-old", "nvidia-gpu.sock", "add nvidia to the chart's relay.vendors"),
        ("kubelet-too-old", "nvidiaGPU-17.sock", "upgrade the kubelet"),
        ("kubelet-too-old", "nvidia.com_gpu.sock", "upgrade the kubelet"),
        ("kubelet-too-old", "nvidia.com_gpu", "upgrade the kubelet"),
        ("socket-unknown", "", "upgrade the kubelet to 1.37"),
        ("newer-plugin", "nvidia-gpu.sock", "stop the older plugin"),
        ("crash-loop", "nvidia-gpu.sock", "previous log"),
        ("a-later-code", "", "relay.exclude"),
    ],
)
async def test_what_to_set_where_numaplace_cannot_attach(running, code, endpoint, advice):
    page = RelayStatus(unattached=(UnattachedResource("nvidia.com/gpu", code, "the reason", endpoint),))
    report = await examined(running, page, **ATTACH)
    assert advice in report.warning("relay", "not-attached", "nvidia.com/gpu").advice


@pytest.mark.parametrize("version", ["v1.34.3", "v1.37.2"])
async def test_a_kubelet_with_another_root_directory_needs_a_link_for_the_sriov_plugin(running, version):
    page = RelayStatus(unattached=(UnattachedResource("intel.com/vf", "socket-unknown", "the reason"),))
    facts = await running.facts(**ATTACH)
    usual, moved = facts.registry.path, running.site.root / "k0s"

    async def advice(root):
        kubelet = structs.replace(
            facts.config.kubelet, pod_resources_socket=root / "pod-resources/kubelet.sock"
        )
        changes = {"config": structs.replace(facts.config, kubelet=kubelet), "kubelet_program": version}
        daemon = DaemonFact("http://127.0.0.1:9477", 200, "ready", (), relay=page)
        seen = replace(await running.facts(**ATTACH), daemon=daemon, **changes)
        return Report(examine(seen)).warning("relay", "not-attached").advice

    assert "link" not in await advice(usual.parent)
    assert f"replace {usual} with a symbolic link to {moved}/plugins_registry" in await advice(moved)

    (moved / usual.name).mkdir(parents=True)
    usual.symlink_to(moved / usual.name)
    async with SmallPlugin(usual, "intel.com/vf", [], endpoint="unusual.sock"):
        assert "link" not in await advice(moved)


@pytest.mark.parametrize(("bypasses", "reported"), [(2, False), (3, True)])
async def test_only_repeated_bypasses_are_reported(running, bypasses, reported):
    one = VendorPlugin("nvidia.com/gpu", "nvidia-gpu.sock", "serving", attached=True, bypasses=bypasses)
    report = await examined(running, RelayStatus(resources=(one,)), **ATTACH)
    assert ("bypassed-repeatedly" in {finding.code for finding in report.findings}) is reported


async def test_an_attached_plugin_belongs_at_the_kubelet(running):
    folder = running.kubelet.device_plugins_dir
    async with SmallPlugin(
        folder, "nvidia.com/gpu", [device("GPU-1", [0])], endpoint="nvidia-gpu.sock"
    ) as plugin:
        await plugin.register()
        await running.kubelet.wait_registered(ResourceName("nvidia.com/gpu"), count=1)
        one = VendorPlugin("nvidia.com/gpu", "nvidia-gpu.sock", "serving", 12.0, 1, 1, attached=True)
        for resources in ([], RELAYED):
            page = RelayStatus(listening=bool(resources), resources=(one,))
            report = await examined(running, page, resources=resources, relay={"attach": True})
            report.one("relay", Level.OK, "plugin-attached")
            checks = {one.check for one in report.findings if one.level in (Level.WARNING, Level.PROBLEM)}
            assert not checks & {"relay", "other-plugins"}
        forgotten = await examined(
            running, RelayStatus(listening=True), resources=[], relay={"accept": ["intel.com/*"]}
        )
    forgotten.warning("relay", "resource-not-relayed", "nvidia.com/gpu")


async def test_a_redirected_plugin_beside_a_daemon_without_a_relay(running):
    samples = tuple(parse_samples('numaplace_vendor_stranded{reason="no-relay"} 1\n'))
    report = await examined(running, None, samples=samples, resources=[])
    advice = report.problem("relay", "plugin-stranded").advice
    assert advice.startswith("kubectl numaplace restart-plugins worker-1 (")


@pytest.mark.parametrize(
    ("resource", "remedy"),
    [
        ("example.com/new", "add example.com/new to relay.accept"),
        ("gpu", "another name, such as example.com/device"),
        ("example.com/own", "stop the plugin, or"),
        ("intel.com/taken", "stop one of the two plugins"),
        ("intel.com/one_too_many", "resources: [{name: intel.com/one_too_many, relay: {}}]"),
    ],
)
async def test_each_cause_of_a_parked_registration_has_its_remedy(running, resource, remedy):
    status = RelayStatus(
        DIRECTORY,
        listening=True,
        resources=(VendorPlugin("intel.com/taken", "first.sock", "serving"),),
        parked=(IgnoredRegistration(resource, "x.sock", "the cause"),),
    )
    own = [{"name": "example.com/own", "sriov": {"drivers": ["iavf"]}}]
    report = await examined(running, status, resources=own, relay={"accept": ["intel.com/*"]})
    assert remedy in report.warning("relay", "registration-parked").advice


async def test_many_parked_registrations_and_faults(running: Patient) -> None:
    parked = tuple(
        IgnoredRegistration(f"example.com/r{number}", "x.sock", "not wanted") for number in range(12)
    )
    faults = tuple(VendorWarning(f"example.com/f{number}", "hangs") for number in range(13))
    report = await examined(running, RelayStatus(DIRECTORY, listening=True, parked=parked, troubles=faults))
    report.warning("relay", "plugin-fault", "example.com/f0")
    report.warning("relay", "more-plugin-faults", "3 more")
    assert report.warning("relay", "registration-parked", "example.com/r0").detail == "not wanted"
    report.warning("relay", "more-registrations-parked", "2 more")


async def test_a_daemon_without_a_relay_and_one_that_does_not_listen(running: Patient) -> None:
    report = await examined(running, None)
    report.warning("relay", "daemon-config-differs")
    report = await examined(running, RelayStatus(DIRECTORY))
    report.problem("relay", "socket-not-listening")


@pytest.mark.parametrize("text", ["", "[]", "{", '{"resources": 1}'])
def test_a_page_that_is_none(text: str) -> None:
    assert decode(text, RelayStatus) is None
