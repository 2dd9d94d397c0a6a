"""A device plugin that sends lists without measure: numaplace's memory is bounded, others go on."""

import re
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
from harness.backend import Tools
from harness.flows import run_one_by_one
from harness.kubelet import KubeletOptions
from harness.logs import LogKeeper
from harness.personas import persona_site
from harness.pods import Pod, unique
from harness.waiters import until
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.api import deviceplugin_pb2_grpc as rpc
from personas import NVIDIA

HOSTILE = "hostile.example/gpu"
LISTS = 40
MIB = 1 << 20
MOST_MIB = 200
"""Of 800 that are sent. One message may be 32 MiB long, and gRPC has copies of it."""


class Flood(rpc.DevicePluginServicer):
    """Sends 40 lists of 20 MiB, each with other devices."""

    def __init__(self) -> None:
        self.sent = 0
        self.over = threading.Event()

    def GetDevicePluginOptions(self, request: pb.Empty, context: object) -> pb.DevicePluginOptions:  # noqa: N802
        return pb.DevicePluginOptions()

    def ListAndWatch(self, request: pb.Empty, context: object) -> Iterator[pb.ListAndWatchResponse]:  # noqa: N802
        for number in range(LISTS):
            yield pb.ListAndWatchResponse(
                devices=[
                    pb.Device(ID=f"{number}-{one}".ljust(MIB, "x"), health="Healthy") for one in range(20)
                ]
            )
            self.sent += 1
        self.over.wait()


def resident_mib(pid: int) -> int:
    found = re.search(r"VmRSS:\s+(\d+) kB", Path(f"/proc/{pid}/status").read_text())
    assert found
    return int(found[1]) // 1024


def test_lists_of_20_mib(tools: Tools, scratch: Path, logs: LogKeeper) -> None:
    with persona_site(tools, scratch, logs=logs, options=KubeletOptions()) as site:
        folder, flood = site.node.folder / "np/device-plugins", Flood()
        server = grpc.server(ThreadPoolExecutor(4), options=[("grpc.max_send_message_length", -1)])
        rpc.add_DevicePluginServicer_to_server(flood, server)
        server.add_insecure_port(f"unix:{folder}/flood.sock")
        server.start()
        before = resident_mib(site.daemon.pid)
        try:
            with grpc.insecure_channel(
                f"unix:{folder}/kubelet.sock", options=[("grpc.default_authority", "localhost")]
            ) as channel:
                request = pb.RegisterRequest(version="v1beta1", endpoint="flood.sock", resource_name=HOSTILE)
                rpc.RegistrationStub(channel).Register(request, timeout=10)
            until(lambda: flood.sent == LISTS, "all lists to be sent", limit_seconds=90)
            run_one_by_one(site.node, [Pod.of(unique("other"), {NVIDIA.resource: 1})])
            grown = resident_mib(site.daemon.pid) - before
            print(f"memory grew by {grown} MiB")
            assert grown < MOST_MIB
            (trouble,) = (one for one in site.daemon.page("/relay")["troubles"] if one["resource"] == HOSTILE)
            assert "20971" in trouble["detail"]
        finally:
            flood.over.set()
            server.stop(None)
