"""What vendors give with other settings: CDI names, annotations, mounts, device nodes, shares."""

import json
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest
import yaml
from harness.backend import Tools
from harness.cri import CreatedContainer
from harness.flows import run_one_by_one
from harness.logs import LogKeeper
from harness.pods import Pod, unique
from vendors.plugins import INTEL, NVIDIA, SRIOV, Installed, VendorPlugin
from vendors.site import VendorSite, vendor_site

SHARES = 2


@dataclass(frozen=True, slots=True)
class Setting:
    """A plugin with further arguments, and what a pod has then.

    ``{name}`` in an argument is replaced by the path of a file of ``files`` (name -> text).
    """

    name: str
    plugin: VendorPlugin
    arguments: tuple[str, ...]
    expect: Callable[[CreatedContainer, frozenset[str]], bool]
    files: Mapping[str, str] = field(default_factory=dict)
    devices: int = 0

    def prepared(self, folder: Path) -> tuple[str, ...]:
        folder.mkdir(exist_ok=True)
        for name, text in self.files.items():
            (folder / name).write_text(text)
        found = list(self.arguments)
        for name in self.files:
            found = [argument.replace(f"{{{name}}}", str(folder / name)) for argument in found]
        return tuple(found)


def _nvidia_cdi_names(ids: frozenset[str]) -> set[str]:
    return {f"k8s.device-plugin.nvidia.com/gpu={one}" for one in ids}


def _cdi_annotation(given: CreatedContainer) -> set[str]:
    values = [value for key, value in given.annotations.items() if key.startswith("cdi.k8s.io/")]
    return {name for value in values for name in value.split(",")}


_VFIO = {"resourceList": [{"resourceName": "sriov_vf", "selectors": {"drivers": ["vfio-pci"]}}]}
_SHARED = {
    "version": "v1",
    "sharing": {"timeSlicing": {"resources": [{"name": NVIDIA.resource, "replicas": SHARES}]}},
}

SETTINGS = (
    Setting(
        "nvidia-cdi-cri",
        NVIDIA,
        ("--device-list-strategy=cdi-cri",),
        lambda given, ids: set(given.cdi_devices) == _nvidia_cdi_names(ids),
    ),
    Setting(
        "nvidia-cdi-annotations",
        NVIDIA,
        ("--device-list-strategy=cdi-annotations",),
        lambda given, ids: _cdi_annotation(given) == _nvidia_cdi_names(ids) and not given.cdi_devices,
    ),
    Setting(
        "nvidia-mounts-and-nodes",
        NVIDIA,
        ("--device-list-strategy=volume-mounts", "--pass-device-specs"),
        lambda given, ids: (
            {("/dev/null", f"/var/run/nvidia-container-devices/{one}", False) for one in ids}
            <= set(given.mounts)
            and "/dev/nvidiactl" in given.devices
        ),
    ),
    Setting(
        "nvidia-shares",
        NVIDIA,
        ("--config-file={shares.yaml}",),
        lambda given, ids: (
            set(given.env["NVIDIA_VISIBLE_DEVICES"].split(",")) == {one.split("::")[0] for one in ids}
        ),
        files={"shares.yaml": yaml.safe_dump(_SHARED)},
        devices=NVIDIA.devices * SHARES,
    ),
    Setting(
        "sriov-vfio",
        SRIOV,
        ("-config-file", "{vfio.json}"),
        lambda given, ids: "/dev/vfio/vfio" in given.devices and len(given.devices) == 1 + len(ids),
        files={"vfio.json": json.dumps(_VFIO)},
        devices=SRIOV.devices // 2,
    ),
    Setting(
        "sriov-cdi",
        SRIOV,
        ("-use-cdi", "-config-file", "{vfio.json}"),
        lambda given, ids: _cdi_annotation(given) == {f"intel.com/net-pci={one}" for one in ids},
        files={"vfio.json": json.dumps(_VFIO)},
        devices=SRIOV.devices // 2,
    ),
    Setting(
        "intel-shares",
        INTEL,
        ("-shared-dev-num", str(SHARES)),
        lambda given, ids: (
            {f"intel.cdi.k8s.io/gpu={one.split('-')[0]}" for one in ids} == set(given.cdi_devices)
        ),
        devices=INTEL.devices * SHARES,
    ),
)


@pytest.fixture(params=["direct", "relayed"])
def site(
    request: pytest.FixtureRequest, tools: Tools, scratch: Path, logs: LogKeeper, installed: Installed
) -> Iterator[VendorSite]:
    relayed = request.param == "relayed"
    with vendor_site(tools, scratch, installed=installed, logs=logs, relayed=relayed) as site:
        yield site


@pytest.mark.parametrize("setting", SETTINGS, ids=lambda setting: setting.name)
def test_a_pod_gets_what_the_vendor_gives(
    site: VendorSite, present: tuple[VendorPlugin, ...], setting: Setting
) -> None:
    if setting.plugin not in present:
        pytest.skip(f"{setting.plugin.name} is not built")
    plugin = replace(setting.plugin, devices=setting.devices or setting.plugin.devices)
    site.run(plugin, arguments=setting.prepared(site.node.folder / "settings"))
    site.wait_full()
    for count in (1, 2):
        pod = Pod.of(unique("given"), {plugin.resource: count})
        run_one_by_one(site.node, [pod])
        ids = site.held(pod, plugin.resource)
        assert setting.expect(site.given(pod), ids), (ids, site.given(pod))
