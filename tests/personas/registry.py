"""The service that the kubelet's plugin watcher calls on a plugin that does not call Register."""

from collections.abc import Callable
from pathlib import Path

from grpc import aio
from numaplace.adapters.kubelet.api import pluginregistration_pb2 as pb
from numaplace.adapters.kubelet.api import pluginregistration_pb2_grpc as rpc

from personas.service import Context, Registered, VendorService

SEEN_AS = Path("/var/lib/kubelet/plugins_registry")
"""The directory as the plugin sees it. It reports an endpoint below this path, wherever it really is."""


def serve_registry(
    server: aio.Server, service: VendorService, endpoint: str, *, on_status: Callable[[Registered], None]
) -> None:
    """Add the service to the plugin's server. ``on_status`` receives the plugin watcher's verdict."""
    answers = _RegistryService(service, endpoint, on_status=on_status)
    rpc.add_RegistrationServicer_to_server(answers, server)


class _RegistryService(rpc.RegistrationServicer):
    """Responds to the plugin watcher's calls."""

    def __init__(
        self, service: VendorService, endpoint: str, *, on_status: Callable[[Registered], None]
    ) -> None:
        self._service = service
        self._endpoint = endpoint
        self._on_status = on_status

    async def GetInfo(self, request: pb.InfoRequest, context: Context) -> pb.PluginInfo:  # noqa: N802
        await self._service.enter("GetInfo", request)
        return pb.PluginInfo(
            type="DevicePlugin",
            name=self._service.resource,
            endpoint=str(SEEN_AS / self._endpoint),
            supported_versions=["v1alpha1", "v1beta1"],
        )

    async def NotifyRegistrationStatus(  # noqa: N802
        self, request: pb.RegistrationStatus, context: Context
    ) -> pb.RegistrationStatusResponse:
        await self._service.enter("NotifyRegistrationStatus", request)
        self._on_status(Registered.ACCEPTED if request.plugin_registered else Registered.REFUSED)
        return pb.RegistrationStatusResponse()
