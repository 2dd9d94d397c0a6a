"""A mock DRA driver: it registers with the kubelet and prepares every claim without doing anything."""

import threading
from concurrent import futures
from pathlib import Path

import grpc
from cluster.api import Api
from cluster.kubelet import STATE
from cluster.nodes import Space
from google.protobuf.empty_pb2 import Empty
from google.protobuf.unknown_fields import UnknownFieldSet

DRA = "/apis/resource.k8s.io/v1"


def _field(number: int, *parts: bytes | str) -> bytes:
    """Encode a length-delimited protobuf field."""
    content = b"".join(part.encode() if isinstance(part, str) else part for part in parts)
    size, length = len(content), bytearray()
    while size > 0x7F:
        length.append(size & 0x7F | 0x80)
        size >>= 7
    return bytes([number << 3 | 2, *length, size]) + content


def _claims(request: bytes) -> list[list[str]]:
    """Return the namespace, UID and name of each claim in a request (``dra/v1/api.proto``)."""
    return [
        [field.data.decode() for field in UnknownFieldSet(Empty.FromString(claim.data))]
        for claim in UnknownFieldSet(Empty.FromString(request))
    ]


class DraDriver:
    """Without ``returns_devices`` it reports no prepared devices, as dranet does."""

    def __init__(self, name: str, where: Space, api: Api, *, returns_devices: bool = True) -> None:
        self.registered = threading.Event()
        self._name, self._api, self._returns_devices = name, api, returns_devices
        self._socket: Path = STATE / f"plugins_registry/{name}.sock"
        services = {
            "pluginregistration.Registration": {
                "GetInfo": self._info,
                "NotifyRegistrationStatus": self._notified,
            },
            "k8s.io.kubelet.pkg.apis.dra.v1.DRAPlugin": {
                "NodePrepareResources": self._prepare,
                "NodeUnprepareResources": self._unprepare,
            },
        }
        self._server = grpc.server(futures.ThreadPoolExecutor(4))
        for service, methods in services.items():
            handlers = {method: grpc.unary_unary_rpc_method_handler(run) for method, run in methods.items()}
            self._server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(service, handlers)])
        self._server.add_insecure_port(f"unix:{where.outside(self._socket)}")
        self._server.start()

    def stop(self) -> None:
        self._server.stop(grace=None).wait()

    def _info(self, _request: bytes, _context: object) -> bytes:
        values = ("DRAPlugin", self._name, str(self._socket), "v1.DRAPlugin")
        return b"".join(_field(number, value) for number, value in enumerate(values, 1))

    def _notified(self, _request: bytes, _context: object) -> bytes:
        self.registered.set()
        return b""

    def _prepare(self, request: bytes, _context: object) -> bytes:
        response = b""
        for namespace, uid, name in _claims(request):
            claim = self._api.get(f"{DRA}/namespaces/{namespace}/resourceclaims/{name}")
            devices = [
                _field(
                    1,
                    _field(1, result["request"].partition("/")[0]),
                    _field(2, result["pool"]),
                    _field(3, result["device"]),
                    _field(4, f"{self._name}/device={result['device']}"),
                )
                for result in claim["status"]["allocation"]["devices"]["results"]
                if self._returns_devices and result["driver"] == self._name
            ]
            response += _field(1, _field(1, uid), _field(2, *devices))
        return response

    def _unprepare(self, request: bytes, _context: object) -> bytes:
        return b"".join(_field(1, _field(1, uid), _field(2)) for _, uid, _ in _claims(request))
