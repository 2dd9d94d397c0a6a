"""What is off takes no memory: its modules are not imported."""

from __future__ import annotations

import re

import pytest
from daemon_site import VF, Site, fetch, free_port
from numaplace.simulate.process import running_daemon

OFF = (
    "kubernetes",
    "numaplace.allocation",
    "numaplace.cluster.client",
    "numaplace.daemon.cluster.part",
    "numaplace.daemon.cluster.topology_publisher",
    "numaplace.daemon.nri",
    "numaplace.daemon.relay.relay",
    "numaplace.kubelet.registry",
    "numaplace.kubelet.vendors",
    "numaplace.nri",
)
NEVER = (
    "difflib",
    "google.protobuf.json_format",
    "numaplace.cli.demo",
    "numaplace.cli.inspect_output",
    "numaplace.doctor",
    "numaplace.kubelet.emulator",
    "numaplace.kubelet.podresources.fake",
    "numaplace.simulate",
    "tabulate",
    "xml",
)
_IMPORTED = re.compile(r"import time: .*\| +([\w.]+)")


async def test_a_daemon_imports_what_its_configuration_needs(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Python names each module on standard error.
    monkeypatch.setenv("PYTHONPROFILEIMPORTTIME", "1")
    port = free_port()
    config = site.write(site.document(http={"address": f"127.0.0.1:{port}"}))
    async with running_daemon(config) as daemon:
        await site.registered()
        await site.admit("a", {VF: 1})
        for page in ("metrics", "topology", "steering", "state"):
            assert (await fetch(port, f"/{page}"))[0] == 200
    imported = set(_IMPORTED.findall("\n".join([*daemon.noise, *map(str, daemon.lines)])))
    assert "numaplace.daemon.preference.decider" in imported
    assert not {one for one in imported for off in (*OFF, *NEVER) if f"{one}.".startswith(f"{off}.")}
