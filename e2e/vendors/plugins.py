"""The six vendor plugins: the resource that each publishes on the mock host, and how it is started."""

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

import yaml

DRIVER_FOLDER = "nvidia-mock.driver"
GPUS_FILE = "gpus.yaml"

UPLINKS = ("ens0f0", "ens0f1", "ens1f0", "ens1f1")
VFS_PER_UPLINK = 4
NET_DEVICES = UPLINKS + tuple(f"ens{node}f0v{vf}" for node in (0, 1) for vf in range(VFS_PER_UPLINK))
"""The network devices that the SR-IOV plugin looks up in the kernel: PFs, and VFs with a network driver."""

WIDGET = "widget"
GADGET = "gadget"
"""The device nodes that the two generic plugins, squat and smarter, each publish several times."""


@dataclass(frozen=True, slots=True)
class Installed:
    """The programs in NUMAPLACE_VENDORS."""

    root: Path

    def binary(self, name: str) -> Path:
        return self.root / "bin" / name

    def has(self, name: str) -> bool:
        return self.binary(name).exists()

    def version(self, name: str) -> str:
        """The version to show in the report."""
        file = self.root / "bin" / f"{name}.version"
        return file.read_text().strip() if file.exists() else "unknown"

    @property
    def driver(self) -> Path:
        """The root directory of the mock NVIDIA driver."""
        return self.root / "bin" / DRIVER_FOLDER

    @property
    def gpus_file(self) -> Path:
        """The GPUs that the mock reports."""
        return self.driver / GPUS_FILE


@dataclass(frozen=True, slots=True)
class Start:
    """The arguments and further environment variables with which a plugin starts."""

    arguments: tuple[str, ...] = ()
    env: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class VendorPlugin:
    """One vendor's plugin.

    ``socket`` is a glob pattern for its socket's name. ``start`` receives the plugin's own directory and the
    installed programs, and writes the plugin's configuration files. ``needs`` names the other entries of
    ``bin`` that it requires. ``net_devices`` are created in a network namespace of its own. ``exits`` says
    that the plugin exits when its ListAndWatch stream is closed, or kubelet.sock is recreated.
    """

    name: str
    resource: str
    devices: int
    socket: str
    start: Callable[[Path, Installed], Start]
    needs: tuple[str, ...] = ()
    net_devices: tuple[str, ...] = ()
    exits: bool = False

    def missing(self, installed: Installed) -> tuple[str, ...]:
        return tuple(name for name in (self.name, *self.needs) if not installed.has(name))


def _written(path: Path, text: str) -> str:
    path.write_text(text)
    return str(path)


def _sriov(folder: Path, installed: Installed) -> Start:
    pools = [{"resourceName": "sriov_vf", "selectors": {"vendors": ["8086"], "devices": ["154c"]}}]
    config = _written(folder / "pools.json", json.dumps({"resourceList": pools}))
    return Start(("-logtostderr", "-v=10", "-config-file", config, "-resource-prefix", "intel.com"))


def _nvidia(folder: Path, installed: Installed) -> Start:
    return Start(
        (
            f"--driver-root-ctr-path={installed.driver}",
            "--nvidia-driver-root=/",
            "--device-discovery-strategy=nvml",
        ),
        {"MOCK_NVML_CONFIG": str(installed.gpus_file)},
    )


def _amd(folder: Path, installed: Installed) -> Start:
    return Start(("-logtostderr=true", "-stderrthreshold=INFO", "-v=5"))


def _intel(folder: Path, installed: Installed) -> Start:
    return Start(("-v=4",))


def _squat(folder: Path, installed: Installed) -> Start:
    group = {"count": 4, "paths": [{"path": f"/dev/{WIDGET}"}]}
    device = json.dumps({"name": WIDGET, "groups": [group]})
    return Start(("--listen=127.0.0.1:0", "--log-level=all", "--device", device))


def _smarter(folder: Path, installed: Installed) -> Start:
    devices = [{"devicematch": f"^{GADGET}$", "nummaxdevices": 3}]
    config = _written(folder / "devices.yaml", yaml.safe_dump(devices))
    return Start(("-logtostderr=true", "-v=0", "-config", config))


SRIOV = VendorPlugin(
    "sriov", "intel.com/sriov_vf", 16, "intel.com_sriov_vf.sock", _sriov, net_devices=NET_DEVICES
)
NVIDIA = VendorPlugin("nvidia", "nvidia.com/gpu", 8, "nvidia-gpu*.sock", _nvidia, needs=(DRIVER_FOLDER,))
AMD = VendorPlugin("amd", "amd.com/gpu", 4, "amd.com_gpu", _amd, exits=True)
INTEL = VendorPlugin("intel", "gpu.intel.com/xe", 4, "gpu.intel.com-xe.sock", _intel, exits=True)
SQUAT = VendorPlugin("squat", f"squat.ai/{WIDGET}", 4, "gdp-*.sock", _squat)
SMARTER = VendorPlugin("smarter", f"smarter-devices/{GADGET}", 3, f"smarter-{GADGET}.sock", _smarter)

ALL: tuple[VendorPlugin, ...] = (SRIOV, NVIDIA, AMD, INTEL, SQUAT, SMARTER)
