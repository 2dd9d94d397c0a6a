"""The move to numaplace's own devices (docs/operators.md), from the SR-IOV plugin in the plugin watcher.

The kubelet notices up to a second late that the plugin's socket has gone. Before 1.37, it then disconnects
whichever plugin has the resource's name, which is numaplace by then.
"""

import pytest
from harness.daemon import Daemon
from harness.flows import run_one_by_one
from harness.hardware import SOURCES, VF
from harness.pods import Pod, unique
from harness.waiters import until
from vendors.plugins import SRIOV
from vendors.restarts import restart
from vendors.site import configuration, vendor_site


@pytest.mark.parametrize("socket_goes", ["with the plugin", "after numaplace has registered"])
def test_the_node_keeps_its_vfs(tools, scratch, logs, installed, present, tables, socket_goes):
    if SRIOV not in present:
        pytest.skip(f"{SRIOV.name} is not built")
    with vendor_site(tools, scratch, installed=installed, logs=logs, relayed=False) as site:
        until(site.registry.is_dir, "the plugin watcher's folder")
        site.run(SRIOV, registry=True)
        site.wait_full()
        config = configuration(site.node, site.hardware, scratch, strategy="least-allocated", resources={})
        config |= {"relay": {}, "resources": [{"name": SRIOV.resource, **SOURCES[VF]}]}
        daemon = Daemon(site.node.folder / "daemon", config)
        with logs.watching("numaplace", daemon.log):
            daemon.start()
            try:
                until(lambda: "waits until that plugin exits" in daemon.tail(), "numaplace to wait")
                is_late = socket_goes != "with the plugin"
                if is_late:
                    site.keeper.vendors.pop(SRIOV.name).kill()
                    until(lambda: '"registered"' in daemon.tail(), "numaplace to register")
                with restart(site) as seen:
                    if is_late:
                        (site.registry / SRIOV.socket).unlink()
                    else:
                        site.keeper.retire(SRIOV.name)
                    seen.is_ready()
                    seen.settle(quiet_seconds=3.0)
                    row = {"its socket goes": socket_goes, "time without all devices": seen.dip_text(SRIOV)}
                    tables.add("numaplace takes over from the SR-IOV plugin", row)
                pods = [Pod.of(unique("own"), {SRIOV.resource: 1}) for _ in range(4)]
                run_one_by_one(site.node, pods)
                truth = site.hardware.devices[SRIOV.resource]
                assert [truth[one] for pod in pods for one in site.held(pod, SRIOV.resource)] == [0, 1, 0, 1]
            finally:
                daemon.kill()
