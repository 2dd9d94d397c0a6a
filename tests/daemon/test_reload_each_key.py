"""After a change of any key, a reloaded daemon equals one that was started with the new file.

Two things are compared: what pods get, and each record of settings that the daemon can still reach. So a part
that keeps an old record fails here, even if these pods do not show it.
"""

import asyncio
import copy
import gc
import shutil
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from functools import partial
from types import CellType, FunctionType, MethodType
from unittest import mock

import pytest
from cluster_site import created, env_of
from daemon_site import GPU, MACHINE, VF, RecordedLog, build_site, http_anywhere, pod, until
from doubles.runtime import FakeRuntime
from nri_site import PATIENT_RUNTIME, Node
from numaplace.config import schema
from numaplace.config.load import load_config
from numaplace.config.settings import setting_names
from numaplace.core.placement.settings import PlacementSettings
from numaplace.daemon import app
from numaplace.daemon.features.relay.rules import RelayRules
from numaplace.daemon.features.steering.settings import Settings
from numaplace.daemon.resources.context import ResourceSettings
from numaplace.daemon.resources.host_supply import HostSupply
from numaplace.daemon.resources.service import ResourceService
from numaplace.metrics.metrics import Metrics
from virtual_time import monotonic

DECLARED, RELAYED = "example.com/declared", "example.com/relayed"
SRIOV, GPUS, FILE, PLUGIN = (f"resources.{number}" for number in range(4))


@dataclass(frozen=True)
class Change:
    """A key's new value, in which ``{root}`` is the test's directory.

    ``at`` is the path of the key's resource. The settings ``given`` hold before and after the change.
    """

    value: object
    at: str = ""
    given: frozendict = frozendict()


FROM_FILE = {f"{PLUGIN}.relay.numaFrom": "file", f"{PLUGIN}.relay.numaFile": "{root}/numa-1.yaml"}
ALLOCATION = {
    "strategy": Change("most-allocated"),
    "weights": Change("cpu=0,memory=0"),
    "preferClosestNUMANodes": Change(True),
    "followCPUs": Change(False),
    "closeness": Change("off"),
    "maxAllowableNUMANodes": Change(9),
    "deadline": Change("9s"),
    "resources[].strategy": Change("most-allocated", GPUS),
    "resources[].relay.chooser": Change("numaplace", PLUGIN),
    "placement.policy": Change("restricted"),
    "placement.scope": Change("pod"),
    "placement.podOverrides": Change(["strategy"]),
    "steering.headroom.cpu": Change(2),
    "steering.headroom.memory": Change("1Gi"),
}
"""The keys that a running daemon can change, and that NRI's allocator might keep. They run in both modes."""
NRI = {
    "nri.mode": Change("follow"),
    "nri.socket": Change("{root}/same/nri.sock"),
    "nri.memory": Change(True),
    "nri.reservedCPUs": Change("0-1"),
    "nri.policyOptions": Change({"distribute-cpus-across-numa": "true"}),
    "nri.sharedMin": Change(3),
    "nri.requireExclusiveCPUs": Change(True),
}
CLUSTER = {
    "cluster.enabled": Change(False),
    "cluster.events": Change(False),
    "cluster.fitLabels": Change(True),
    "cluster.nodeResourceTopology": Change(True),
    "cluster.nodeResourceTopologyPolicy": Change("effective"),
    "cluster.podsFingerprint": Change("all"),
    "gate.serviceAccount": Change("infra/gate"),
    "gate.marker": Change(True, given={"gate.serviceAccount": "infra/gate"}),
}
OTHERS = {
    "variables": Change(True),
    "rescanInterval": Change("20s"),
    "pollInterval": Change("1s"),
    "resources[].name": Change("example.com/renamed", FILE),
    "resources[].sriov.pfNames": Change(["ens1"], SRIOV),
    "resources[].sriov.rootDevices": Change(["0000:2b:00.0"], SRIOV),
    "resources[].sriov.vendors": Change(["15b3"], SRIOV),
    "resources[].sriov.devices": Change(["0001"], SRIOV),
    "resources[].sriov.drivers": Change(["vfio-pci"], SRIOV),
    "resources[].sriov.pciAddresses": Change(["0000:1b:10.0", "0000:2b:10.0"], SRIOV),
    "resources[].sriov.acpiIndexes": Change(["101"], SRIOV),
    "resources[].sriov.linkTypes": Change(["infiniband"], SRIOV),
    "resources[].sriov.rdma": Change(True, SRIOV),
    "resources[].sriov.vhostNet": Change(True, SRIOV),
    "resources[].sriov.wholeCards": Change(True, SRIOV),
    "resources[].gpu.vendor": Change("amd", GPUS),
    "resources[].declared.file": Change("{root}/declared-2.yaml", FILE),
    "resources[].relay.socket": Change("card-*.sock", PLUGIN),
    "resources[].relay.numaFrom": Change("pciAddress", PLUGIN),
    "resources[].relay.numaFile": Change("{root}/numa-2.yaml", PLUGIN, FROM_FILE),
    "resources[].excludeTopology": Change(True, GPUS),
    "relay.directory": Change("{root}/other/plugins"),
    "relay.accept": Change(["example.org/*"]),
    "relay.attach": Change(True),
    "relay.exclude": Change(["example.org/*"]),
    "steering.mode": Change("off"),
    "steering.kubeletVersions": Change(["1.99"]),
    "steering.backoff": Change("10s"),
    "kubelet.devicePluginDirectory": Change("{root}/same/{plugins}"),
    "kubelet.podResourcesSocket": Change("{root}/same/{pod_resources}"),
    "kubelet.podsSocket": Change("{root}/no-pods.sock"),
    "kubelet.configFile": Change("{root}/kubelet.yaml"),
    "kubelet.verifyCertificate": Change(True),
    "kubelet.liveList": Change(False),
    "host.sysfs": Change("{root}/same/host/sys"),
    "host.devfs": Change("{root}/same/host/dev"),
    "host.procfs": Change("{root}/same/host/proc"),
    "host.topologyFile": Change("{root}/topology.xml"),
    "host.deviceInfoDirectory": Change("{root}/other-devinfo"),
    "http.address": Change("{address}"),
}
CHANGES = ALLOCATION | NRI | CLUSTER | OTHERS


def test_each_key_has_a_change():
    assert CHANGES.keys() == set(setting_names())


@pytest.mark.parametrize(
    ("key", "nri"),
    [*((key, "off") for key in CHANGES if key not in NRI), *((key, "exclusive") for key in ALLOCATION | NRI)],
)
async def test_a_reload_equals_a_restart(root, api, key, nri):
    addresses = http_anywhere(), http_anywhere()

    async def outcome(*, reloads):
        (folder := root / "n").mkdir()
        site = build_site(folder, machine=replace(MACHINE, static_cpus=False, static_memory=False))
        node = Node(site, FakeRuntime(folder / "nri.sock", PATIENT_RUNTIME))
        before, after = _documents(site, key, nri, addresses)
        env = env_of(site, api) if key in CLUSTER else {}
        async with (
            site.kubelet,
            node.runtime.running(),
            _daemon(site, before if reloads else after, env) as one,
        ):
            if reloads:
                old = _settings_within(one.node)
                await one.reload(after)
                assert _settings_within(one.node) != old
            found = _settings_within(one.node), await _results(node, one.node, api)
        shutil.rmtree(folder)
        return found

    assert await outcome(reloads=True) == await outcome(reloads=False)


def _documents(site, key, nri, addresses):
    """Write the files that the changes name, and return the configuration before and after the change."""
    root, change = site.root, CHANGES[key]
    (root / "same").symlink_to(".")
    (root / "topology.xml").write_text('<system version="1"><cpu numaid="0"/></system>')
    site.kubelet_file()
    for number in (1, 2):
        site.write({"devices": [{"id": f"d{number}", "numaNode": 0}]}, f"declared-{number}.yaml")
        site.write({"card": [number - 1]}, f"numa-{number}.yaml")
    words = {
        "root": root,
        "plugins": site.kubelet.device_plugins_dir.relative_to(root),
        "pod_resources": site.kubelet.pod_resources_socket.relative_to(root),
        **addresses[1],
    }

    def changed(document, values):
        document = copy.deepcopy(document)
        for path, value in values.items():
            *parents, last = path.split(".")
            section = document
            for name in parents:
                section = section[int(name)] if name.isdecimal() else section.setdefault(name, {})
            section[last] = value.format(**words) if isinstance(value, str) else value
        return document

    base = site.document(http=addresses[0], nri={"mode": nri, "socket": str(root / "nri.sock")})
    base["resources"] += [
        {"name": DECLARED, "declared": {"file": str(root / "declared-1.yaml")}},
        {"name": RELAYED, "relay": {}},
    ]
    before = changed(base, {"relay.directory": "{root}/relay/plugins", **change.given})
    return before, changed(before, {key.replace("resources[]", change.at): change.value})


@dataclass
class Running:
    site: object
    signals: app.Signals
    log: RecordedLog
    node: object = None

    async def reload(self, document):
        self.site.write(document)
        self.signals.reload.set()
        await until(lambda: self.log.events("reloaded"), f"the reload: {self.log.troubles}")
        await self.at_rest()

    async def at_rest(self):
        await until(lambda: self.node and self.node.endpoints.ready()[0], "the daemon to be ready")
        await until(lambda: self.node.services.poller.latest, "a List")
        resources = map(self.node.resources.__getitem__, self.node.resources.names)
        scanning = [one for one in resources if isinstance(one.supply, HostSupply)]
        await until(lambda: all(one._devices_known.is_set() for one in scanning), "the scans")
        if pinning := self.node.features.pinning:
            await pinning.until_connected()
            assert not pinning.trouble


@asynccontextmanager
async def _daemon(site, document, env):
    """Run the daemon's own main loop, which decides how a reload is applied."""
    load = partial(load_config, site.write(document), env={}, flags={})
    running, node_class = Running(site, app.Signals(), RecordedLog()), app.Node

    def built(*arguments, **more):
        running.node = node_class(*arguments, **more)
        return running.node

    metrics = Metrics(version="test", clock=monotonic)
    daemon = app._Daemon(load, running.signals, mock.Mock(), running.log, metrics, env)
    with mock.patch.object(app, "Node", built):
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(daemon.run(load()))
            await running.at_rest()
            yield running
            running.signals.stop.set()


_SETTINGS = (PlacementSettings, ResourceSettings, RelayRules, Settings)
_LINKS = (dict, list, tuple, set, frozenset, frozendict, partial, MethodType, CellType)


def _settings_within(node):
    """Return the records of settings that the node's objects refer to, as text."""
    found, seen, pending = set(), set(), [node]
    while pending:
        one = pending.pop()
        if id(one) in seen:
            continue
        seen.add(id(one))
        module = type(one).__module__
        if isinstance(one, _SETTINGS) or module in (schema.__name__, "numaplace.adapters.host.spec"):
            found.add(repr(one))
        elif isinstance(one, ResourceService):
            # Its former supply only serves an Allocate that the kubelet prepared before the reload.
            pending += (value for name, value in vars(one).items() if name != "_former")
        elif isinstance(one, FunctionType):
            pending += one.__closure__ or ()
        elif isinstance(one, _LINKS) or module.startswith("numaplace."):
            pending += gc.get_referents(one)
    return found


async def _results(node, daemon, api):
    """Return the devices that the daemon offers, and what three pods get."""
    kubelet, results = node.site.kubelet, []
    offered = {name: one.real_devices for name, one in daemon.resources.topologies.items()}
    ids = {name: sorted(one.id for one in offered[name]) for name in (GPU, VF)}
    await until(lambda: {name: sorted(kubelet.allocatable(name)) for name in ids} == ids)
    for cores, devices in ((4, {GPU: 6}), (3, {GPU: 1, VF: 1}), (2, {VF: 1})):
        limits = {name: count for name, count in devices.items() if ids[name]}
        spec = pod(f"pod-{cores}", limits)
        if cluster := daemon.services.cluster:
            created(api, spec.name, limits)
            await until(lambda key=spec.key: key in cluster.specs.pods, "the pod's spec")
        [container] = await node.run_whole(spec, cores)
        admission = node._admissions[spec.name]
        results.append((admission.containers, admission.edits, container.resources))
    return offered, results
