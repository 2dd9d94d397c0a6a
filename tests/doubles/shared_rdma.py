"""The RDMA shared device plugin: numbered devices, each of which gives all NICs of the resource."""

import threading
from concurrent import futures
from contextlib import contextmanager
from pathlib import Path

import grpc
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.api import deviceplugin_pb2_grpc as rpc

SHARED = "rdma/shared_ib"
SHARES = 16
_SOCKET = "shared_ib.sock"


class SharedRdmaPlugin(rpc.DevicePluginServicer):
    """``nics`` are PCI addresses below ``sysfs``. ``calls`` has the ids of each Allocate."""

    def __init__(self, directory: Path, sysfs: Path, nics: list[str], *, cdi: bool = False) -> None:
        self.nics, self.calls = nics, []
        self._directory, self._sysfs, self._cdi = directory, sysfs, cdi
        self._stopped = threading.Event()

    @contextmanager
    def serving(self):
        server = grpc.server(futures.ThreadPoolExecutor(4))
        rpc.add_DevicePluginServicer_to_server(self, server)
        server.add_insecure_port(f"unix:{self._directory / _SOCKET}")
        server.start()
        try:
            yield self
        finally:
            self._stopped.set()
            server.stop(grace=None).wait()

    def register(self) -> None:
        request = pb.RegisterRequest(version="v1beta1", endpoint=_SOCKET, resource_name=SHARED)
        options = [("grpc.default_authority", "localhost"), ("grpc.use_local_subchannel_pool", 1)]
        with grpc.insecure_channel(f"unix:{self._directory / 'kubelet.sock'}", options=options) as channel:
            rpc.RegistrationStub(channel).Register(request, timeout=20, wait_for_ready=True)

    def GetDevicePluginOptions(self, request, context):  # noqa: N802
        return pb.DevicePluginOptions()

    def ListAndWatch(self, request, context):  # noqa: N802
        yield pb.ListAndWatchResponse(devices=[pb.Device(ID=str(n), health="Healthy") for n in range(SHARES)])
        self._stopped.wait()

    def Allocate(self, request, context):  # noqa: N802
        self.calls += [list(one.devices_ids) for one in request.container_requests]
        return pb.AllocateResponse(container_responses=[self._response() for _ in request.container_requests])

    def _response(self) -> pb.ContainerAllocateResponse:
        if self._cdi:
            names = ",".join(f"nvidia.com/net-rdma={nic}" for nic in self.nics)
            return pb.ContainerAllocateResponse(annotations={"cdi.k8s.io/nvidia.com_net-rdma": names})
        bus = self._sysfs / "bus/pci/devices"
        nodes = [node.name for nic in self.nics for node in (bus / nic).glob("infiniband_*/*")]
        paths = [f"/dev/infiniband/{name}" for name in (*nodes, "rdma_cm")]
        return pb.ContainerAllocateResponse(
            devices=[pb.DeviceSpec(host_path=path, container_path=path, permissions="rwm") for path in paths]
        )
