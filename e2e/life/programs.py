"""The other programs on the node: two device plugins, scripted or real, and a CSI driver.

A plugin is started with its *resources*: each name with its ids, and each id with its card or port.
"""

import json
import os
import signal
import socket
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import grpc
import yaml
from harness.process import Process
from numaplace.adapters.kubelet.api import pluginregistration_pb2 as pb
from numaplace.adapters.kubelet.api import pluginregistration_pb2_grpc as rpc
from vendors.host import complete
from vendors.plugins import NVIDIA, SRIOV
from vendors.process import Vendor

GPU, SHARED_GPU = "nvidia.com/gpu", "nvidia.com/gpu.shared"
TIME_SLICES = 2
_E2E = Path(__file__).resolve().parents[1]


class ScriptedPlugins:
    can_fail_devices = True

    def prepare(self, machine):
        """They read nothing from the host."""

    def start(self, machine, vendor, resources):
        numa = {name: {id_: card.numa for id_, card in cards.items()} for name, cards in resources.items()}
        return start_scripted(
            vendor, numa, directory=machine.directory, folder=machine.folder, session="-{session}"
        )

    def fail_device(self, machine, vendor, id_):
        (machine.folder / f"{vendor}.failed").write_text(id_)
        machine.running[vendor].signal(signal.SIGUSR1)


def start_scripted(vendor, numa_by_resource, *, directory, folder, session=""):
    file = folder / f"{vendor}.json"
    file.write_text(json.dumps(numa_by_resource))
    command = [sys.executable, "-m", "life.scripted_plugin", vendor, str(directory), str(file), session]
    env = os.environ | {"PYTHONPATH": f"{_E2E}:{_E2E.with_name('tests')}"}
    return Process(command, folder / f"{vendor}.log", env=env)


class RealPlugins:
    can_fail_devices = False

    def __init__(self, installed):
        self._installed = installed

    def prepare(self, machine):
        """Complete the host, and give the mock of NVIDIA's driver the machine's GPUs."""
        complete(machine.host, machine.node.topology)
        mock = yaml.safe_load(self._installed.gpus_file.read_text())
        for device, (uuid, card) in zip(mock["devices"], machine.gpus.items(), strict=True):
            device.update(uuid=uuid, pci={"bus_id": card.path[-1].upper()})
        del mock["pcie_topology"]
        (machine.folder / "gpus.yaml").write_text(yaml.safe_dump(mock))

    def start(self, machine, vendor, resources):
        if vendor == NVIDIA.name:
            plugin, config = NVIDIA, _nvidia_config(resources)
        else:
            interfaces = os.listdir(machine.host_root / "sys/class/net")
            plugin, config = replace(SRIOV, net_devices=tuple(interfaces)), _sriov_config(resources)
        file = machine.folder / f"{vendor}.json"
        file.write_text(json.dumps(config))
        process = Vendor(
            plugin,
            self._installed,
            machine.folder,
            directory=machine.directory,
            host=machine.host_root,
            arguments=[f"--config-file={file}"],
            env={"MOCK_NVML_CONFIG": str(machine.folder / "gpus.yaml")},
            mounts={machine.registry: "/var/lib/kubelet/plugins_registry"},
        )
        process.start()
        return process


def _nvidia_config(resources):
    if SHARED_GPU not in resources:
        return {"version": "v1"}
    slicing = {"renameByDefault": True, "resources": [{"name": GPU, "replicas": TIME_SLICES}]}
    return {"version": "v1", "sharing": {"timeSlicing": slicing}}


def _sriov_config(resources):
    pools = [
        {"resourceName": name.partition("/")[2], "selectors": {"pciAddresses": list(vfs)}}
        for name, vfs in resources.items()
    ]
    return {"resourceList": pools}


class CsiDriver(rpc.RegistrationServicer):
    """Only the registration socket. It offers no version, because the kubelet has no API server for CSI."""

    def __init__(self, registry):
        self._socket = registry / "disk.csi.example.com-reg.sock"
        self._server = grpc.server(ThreadPoolExecutor(1))
        rpc.add_RegistrationServicer_to_server(self, self._server)
        self._server.add_insecure_port(f"unix:{self._socket}")
        self._server.start()

    def GetInfo(self, request, context):  # noqa: N802
        return pb.PluginInfo(type="CSIPlugin", name="disk.csi.example.com")

    def NotifyRegistrationStatus(self, request, context):  # noqa: N802
        return pb.RegistrationStatusResponse()

    def stop(self):
        self._server.stop(grace=None).wait()

    def kill(self):
        """Leave a dead socket, as a killed process does."""
        self.stop()
        with socket.socket(socket.AF_UNIX) as dead:
            dead.bind(str(self._socket))
