"""The behaviour of six vendors' device plugins, as observed by running the real programs."""

import hashlib
import json
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId

from personas.vendor import CrashError, Exit, RefusedError, Retry, Termination, Topology, Vendor

_Request = pb.ContainerPreferredAllocationRequest
_Placed = Sequence[tuple[int, Device]]


def shared(devices: Iterable[Device], replicas: int) -> tuple[Device, ...]:
    """Return NVIDIA's time-shared GPUs: ``GPU-...::n`` for each device."""
    return tuple(
        Device(DeviceId(f"{one.id}::{number}"), one.nodes, healthy=one.healthy)
        for one in devices
        for number in range(replicas)
    )


def _enough(request: _Request) -> None:
    if len(request.available_deviceIDs) < request.allocation_size:
        raise RefusedError("not enough available devices to satisfy the allocation")


def _nvidia_prefers(request: _Request, devices: Mapping[str, Device]) -> list[str]:
    ids = list(request.available_deviceIDs)
    if len(set(ids)) != len(ids):
        raise CrashError(2, "a duplicate id in GetPreferredAllocation")
    _enough(request)
    picked = list(request.must_include_deviceIDs)
    left = [device for device in ids if device not in picked]
    if not any("::" in device for device in ids):
        # alignedAlloc where all GPUs are linked alike: the first set.
        return [*picked, *left][: request.allocation_size]
    # greedyAlloc, `distributed`. Its candidates come from a Go map, so the order of the request is lost.
    left.sort(key=lambda device: hashlib.sha256(f"{device} {len(left)}".encode()).digest())
    busy = Counter(device.partition("::")[0] for device in devices.keys() - set(left))
    taken: Counter[str] = Counter()
    while len(picked) < request.allocation_size:
        best = min(left, key=lambda device: (busy[gpu := device.partition("::")[0]], taken[gpu]))
        left.remove(best)
        picked.append(best)
        busy[best.partition("::")[0]] += 1
        taken[best.partition("::")[0]] += 1
    return picked


def _amd_prefers(request: _Request, devices: Mapping[str, Device]) -> list[str]:
    asked = {*request.available_deviceIDs, *request.must_include_deviceIDs}
    if unknown := asked - devices.keys():
        raise CrashError(2, f"unknown ids in GetPreferredAllocation: {sorted(unknown)}")
    _enough(request)
    must = list(request.must_include_deviceIDs)
    # filterPartitions: the cards with the fewest free partitions first, then by address. A card's further
    # partitions follow its address in the list.
    free, card = {}, ""
    for device in devices:
        card = card if device.startswith("amdgpu_xcp_") else device
        if device in request.available_deviceIDs and device not in must:
            free.setdefault(card, []).append(device)
    others = [device for card in sorted(free, key=lambda one: (len(free[one]), one)) for device in free[card]]
    return [*must, *others][: request.allocation_size]


def _intel_prefers(request: _Request, devices: Mapping[str, Device]) -> list[str]:
    if request.allocation_size == 0:
        raise CrashError(2, "size 0 in GetPreferredAllocation")
    _enough(request)
    # nonePolicy, its default: the first id of each card in the request's order, then the other ids. It
    # ignores the must-include ids.
    firsts: dict[str, str] = {}
    for device in request.available_deviceIDs:
        firsts.setdefault(device.partition("-")[0], device)
    return list(dict.fromkeys((*firsts.values(), *request.available_deviceIDs)))[: request.allocation_size]


def _nodes(*paths: str) -> list[pb.DeviceSpec]:
    return [pb.DeviceSpec(host_path=path, container_path=path, permissions="rw") for path in paths]


def _nvidia_content(resource: str, placed: _Placed) -> pb.ContainerAllocateResponse:
    gpus = list(dict.fromkeys(device.id.partition("::")[0] for _, device in placed))
    names = [f"nvidia.com/gpu={gpu}" for gpu in gpus]
    return pb.ContainerAllocateResponse(
        envs={"NVIDIA_VISIBLE_DEVICES": ",".join(gpus)},
        cdi_devices=[pb.CDIDevice(name=name) for name in names],
        annotations={"cdi.k8s.io/nvidia-device-plugin_gpu": ",".join(names)},
    )


def _amd_content(resource: str, placed: _Placed) -> pb.ContainerAllocateResponse:
    cards = [f"/dev/dri/{kind}" for place, _ in placed for kind in (f"card{place}", f"renderD{128 + place}")]
    return pb.ContainerAllocateResponse(devices=_nodes("/dev/kfd", *cards))


def _intel_content(resource: str, placed: _Placed) -> pb.ContainerAllocateResponse:
    cards = [f"/dev/dri/{kind}" for place, _ in placed for kind in (f"card{place}", f"renderD{128 + place}")]
    by_path = "/dev/dri/by-path"
    mount = pb.Mount(host_path=by_path, container_path=by_path, read_only=True)
    return pb.ContainerAllocateResponse(devices=_nodes(*cards), mounts=[mount])


def _sriov_content(resource: str, placed: _Placed) -> pb.ContainerAllocateResponse:
    variable = f"PCIDEVICE_{resource.replace('.', '_').replace('/', '_').upper()}"
    info = {device.id: {"generic": {"deviceID": device.id}} for _, device in placed}
    groups = [f"/dev/vfio/{100 + place}" for place, _ in placed]
    return pb.ContainerAllocateResponse(
        envs={
            variable: ",".join(device.id for _, device in placed),
            f"{variable}_INFO": json.dumps(info),
        },
        devices=_nodes("/dev/vfio/vfio", *groups),
    )


def _one_node(resource: str, placed: _Placed) -> pb.ContainerAllocateResponse:
    return pb.ContainerAllocateResponse(devices=_nodes("/dev/kfd"))


def _gpu_uuid(number: int) -> str:
    return f"GPU-{number:08x}-0000-4000-8000-{number:012x}"


def _vf_address(number: int) -> str:
    return f"0000:3b:{2 + number // 8:02x}.{number % 8}"


NVIDIA = Vendor(
    name="nvidia",
    resource="nvidia.com/gpu",
    make_id=_gpu_uuid,
    content=_nvidia_content,
    socket="nvidia-gpu.sock",
    start_seconds=0.05,
    no_kubelet=Retry(every_seconds=30),
    refused=Retry(every_seconds=30),
    kubelet_new_seconds=0.02,
    socket_lost_seconds=None,
    on_terminate=Termination(),
    one_list_per_device=True,
    one_stream_per_list=True,
    closed_stream_takes_a_list=True,
    prefer=_nvidia_prefers,
    allocates_unhealthy=True,
)

NVIDIA_NEXT = replace(NVIDIA, socket="nvidia-gpu-{session}.sock")
"""NVIDIA's plugin after 0.20."""

AMD = Vendor(
    name="amd",
    resource="amd.com/gpu",
    make_id=lambda number: f"0000:{0x03 + 0x20 * number:02x}:00.0",
    content=_amd_content,
    socket="amd.com_gpu",
    start_seconds=0.05,
    no_kubelet=Retry(tries=3, every_seconds=3),
    refused=Retry(tries=3, every_seconds=3),
    kubelet_new_seconds=0.02,
    socket_lost_seconds=None,
    on_terminate=Termination(eof=True, leaves_socket=True),
    stream_closed=Exit(1, "a stream was closed"),
    list_every_seconds=2,
    list_on_change=False,
    topology=Topology.MINUS_ONE,
    prefer=_amd_prefers,
    allocates_unhealthy=True,
    last_of_batch_for_all=True,
)

INTEL = Vendor(
    name="intel",
    resource="gpu.intel.com/xe",
    make_id=lambda number: f"card{number}-0",
    content=_intel_content,
    socket="gpu.intel.com-xe.sock",
    start_seconds=1,
    no_kubelet=Exit(1, "no kubelet"),
    refused=Exit(1, "Register was refused"),
    kubelet_new_seconds=None,
    socket_lost_seconds=1,
    on_terminate=Termination(code=-15, leaves_socket=True),
    stream_closed=Exit(2, "a list for a stream that was closed"),
    stream_closed_at_next_list=True,
    list_every_seconds=5,
    list_on_change=False,
    empty_list_first=True,
    one_stream_per_list=True,
    prefer=_intel_prefers,
    pre_start_error="PreStartContainer should not be called",
)

SRIOV = Vendor(
    name="sriov",
    resource="intel.com/sriov_vf",
    make_id=_vf_address,
    content=_sriov_content,
    socket="intel.com_sriov_vf.sock",
    start_seconds=0.1,
    no_kubelet=Exit(2, "no kubelet"),
    refused=Exit(2, "Register was refused"),
    kubelet_new_seconds=None,
    socket_lost_seconds=5,
    on_terminate=Termination(eof=True, linger_seconds=4),
)

SQUAT = Vendor(
    name="squat",
    resource="squat.ai/kfd",
    make_id=lambda number: hashlib.sha1(f"kfd/{number}".encode(), usedforsecurity=False).hexdigest(),
    content=_one_node,
    socket="gdp-{resource64}-{started}.sock",
    start_seconds=0.05,
    no_kubelet=Retry(every_seconds=5, on_creation=False),
    refused=Retry(every_seconds=5, on_creation=False),
    kubelet_new_seconds=5,
    socket_lost_seconds=5,
    on_terminate=Termination(),
    topology=Topology.NONE,
)

SMARTER = Vendor(
    name="smarter",
    resource="smarter-devices/kfd",
    make_id=chr,
    content=_one_node,
    socket="smarter-kfd.sock",
    start_seconds=0.05,
    no_kubelet=Retry(every_seconds=1),
    refused=Retry(every_seconds=0),
    kubelet_new_seconds=0.01,
    socket_lost_seconds=None,
    on_terminate=Termination(),
    registers_twice=True,
    list_on_change=False,
    topology=Topology.NONE,
    allocates_unhealthy=True,
)

VENDORS: Mapping[str, Vendor] = {one.name: one for one in (NVIDIA, AMD, INTEL, SRIOV, SQUAT, SMARTER)}
