"""The kubelet is rolled back and upgraded in place, under a daemon that takes its version from the Node."""

from itertools import cycle, islice
from pathlib import Path

import pytest
from cluster.builds import built
from cluster.gated import setting
from harness import podresources
from harness.kubelet import kubelet_version
from harness.waiters import until
from life.programs import GPU, start_scripted
from vendors.capacity import watched

CHANGES = int(setting("CHANGES", "4"))
PLUGINS = {
    "nvidia": {GPU: {f"GPU-{number}": number % 2 for number in range(8)}},
    "sriov": {"intel.com/pool": {f"vf-{number}": number % 2 for number in range(32)}},
}
DEVICES = {name: frozenset(ids) for resources in PLUGINS.values() for name, ids in resources.items()}


class Node:
    """The daemon attaches to both plugins."""

    def __init__(self, cluster):
        self.worker = cluster.add_worker(2)
        self.daemon, self._paths = self.worker.daemon, self.worker.kubelet.paths
        self.daemon.wait_ready()
        self.worker.reload(resources=[], relay={"attach": True})
        directory, folder = Path(self._paths["devicePluginDirectory"]), cluster.plane.folder
        self.plugins = [start_scripted(*one, directory=directory, folder=folder) for one in PLUGINS.items()]
        self.wait_attached()

    def allocatable(self):
        return podresources.allocatable_devices(Path(self._paths["podResourcesSocket"]))

    def has_the_devices(self):
        return DEVICES.items() <= self.allocatable().items()

    def wait_attached(self):
        until(self.has_the_devices, "the plugins' devices", detail=self.allocatable)
        until(self._is_attached, "numaplace to attach", detail=self.daemon.tail)

    def _is_attached(self):
        return self.worker.metric("vendor_attached").keys() >= DEVICES.keys()

    def change_kubelet(self, binary):
        """Return the version by which the daemon has attached under the new kubelet."""
        before = self._registrations()
        self.worker.kubelet.restart_as(binary)
        until(
            lambda: all(count > before[name] for name, count in self._registrations().items()),
            "numaplace to register",
            detail=self.daemon.tail,
        )
        self.wait_attached()
        return until(lambda: self.daemon.page("/steering")["kubelet"]["version"], "a version")

    def _registrations(self):
        lines = [line for line in self.daemon.log.read_text().splitlines() if '"registered"' in line]
        return {name: sum(name in line for line in lines) for name in DEVICES}

    def keeps_devices_through_an_exit(self):
        with watched(self) as capacity:
            self.daemon.terminate()
            self.daemon.start()
            self.daemon.wait_ready()
            self.wait_attached()
        return not any(capacity.dip(name, len(ids)) for name, ids in DEVICES.items())


@pytest.fixture
def node(gated_session):
    made = Node(gated_session)
    yield made
    for plugin in made.plugins:
        plugin.kill()


@pytest.mark.timeout(120 * CHANGES)
def test_the_daemon_has_each_new_version_and_its_next_exit_keeps_the_devices(node):
    for binary in islice(cycle((built("older_kubelet"), built("kubelet"))), CHANGES):
        version = node.change_kubelet(binary)
        print(f"the kubelet is {kubelet_version(binary)}, and the daemon has {version}")
        assert version == kubelet_version(binary)
        assert node.keeps_devices_through_an_exit()
