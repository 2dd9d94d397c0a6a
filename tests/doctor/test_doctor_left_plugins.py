"""Plugins that numaplace has left, on a kubelet before 1.37."""

from contextlib import closing

import pytest
from numaplace.adapters.kubelet.attach.hand_back import AbandonedRecords, HandBack
from numaplace.adapters.kubelet.attach.registrations import Registrations
from numaplace.adapters.kubelet.attach_records import new_record
from numaplace.adapters.kubelet.sockets import socket_identity
from personas import NVIDIA, SRIOV, Persona
from waiting import until

CODES = ("not-handed-back", "plugin-exit-missed", "further-stream")


async def leave(patient, plugin):
    """Do what a killed daemon has done."""
    kubelet, directory = patient.kubelet, patient.kubelet.device_plugins_dir
    kubelet.falls_back = False
    record = new_record(
        directory,
        plugin.resource,
        device_ids=frozenset(await until(lambda: kubelet.allocatable(plugin.resource))),
        socket=directory / plugin.endpoint,
        kubelet=socket_identity(directory / "kubelet.sock"),
        pod_resources=kubelet.pod_resources_socket,
    )
    with closing(HandBack(directory, record)) as hand_back:
        await hand_back.write_record()
    registrations = Registrations(directory, plugin.resource, record.kubelet)
    await registrations.clear_client()
    return registrations


async def codes(patient):
    report = await patient.examine(resources=[], relay={"attach": True})
    return [code for code in CODES if report.with_code("relay", code)]


@pytest.mark.parametrize(
    ("vendor", "event", "expected"),
    [
        (NVIDIA, "collision", ["not-handed-back"]),
        (NVIDIA, "exit", ["plugin-exit-missed"]),
        (NVIDIA, "removal", ["further-stream"]),
        (SRIOV, "removal", []),
    ],
)
async def test_the_finding_goes_with_a_restart_of_the_plugin(patient, vendor, event, expected):
    directory = patient.kubelet.device_plugins_dir
    async with patient.kubelet, Persona(vendor, directory, vendor.devices((0, 1))) as plugin:
        registrations = await leave(patient, plugin)
        assert await codes(patient) == []
        match event:
            case "collision":
                await registrations.connect_and_disconnect()
                await until(lambda: not patient.kubelet.allocatable(vendor.resource))
            case "exit":
                await plugin.kill()
            case "removal":
                await AbandonedRecords().visit(directory, is_last=True)
        assert await codes(patient) == expected

        await plugin.kill()
        await until(lambda: not patient.kubelet.endpoints)
        plugin.start()
        await until(lambda: plugin.registered == 2 and patient.kubelet.allocatable(vendor.resource))
        assert await codes(patient) == []
