"""Starts the GPU plugins with bridged or shared GPUs."""

from dataclasses import replace

import pytest
import yaml
from vendors.plugins import INTEL, NVIDIA

SHARES = 4
BRIDGES = {"nvswitch": (), "bridges": ((0, 2), (1, 3), (4, 6), (5, 7))}
BRIDGES["bridges-across-numa"] = ((0, 4), (1, 5), (2, 6), (3, 7))


def start(site, devices):
    """Start the plugin for this kind of devices, and return it."""
    plugin = INTEL if devices == "intel-shares" else NVIDIA
    if plugin.missing(site.installed):
        pytest.skip(f"{plugin.name} is not in NUMAPLACE_VENDORS")
    file, arguments, env = site.node.folder / f"{devices}.yaml", (), {}
    if devices == "intel-shares":
        plugin, arguments = replace(plugin, devices=plugin.devices * SHARES), ("-shared-dev-num", str(SHARES))
    elif devices == "time-slices":
        sharing = {"timeSlicing": {"resources": [{"name": plugin.resource, "replicas": SHARES}]}}
        file.write_text(yaml.safe_dump({"version": "v1", "sharing": sharing}))
        plugin, arguments = replace(plugin, devices=plugin.devices * SHARES), (f"--config-file={file}",)
    elif BRIDGES[devices]:
        links = [
            {"index": gpu, "links": [{"link": 0, "state": "active", "remote_index": peer}]}
            for pair in BRIDGES[devices]
            for gpu, peer in (pair, pair[::-1])
        ]
        mock = yaml.safe_load(site.installed.gpus_file.read_text())
        file.write_text(yaml.safe_dump(mock | {"nvlink": {"version": 4, "device_links": links}}))
        env = {"MOCK_NVML_CONFIG": str(file)}
    site.run(plugin, arguments=arguments, env=env)
    site.wait_full()
    return plugin


def card_of(share):
    return share.rstrip("0123456789")
