"""``numaplace kubelet-config`` beside an emulated kubelet. e2e/test_kubelet_config.py starts real ones."""

from __future__ import annotations

import asyncio
import io
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from cli_runner import Result
from doubles.apiserver import FakeApiServer
from doubles.host import FakeHost
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.config.yamlfile.document import yaml_text
from numaplace.core.model.topology import NumaTopology
from numaplace.demo.emulator import KubeletEmulator
from numaplace.demo.emulator.values import ContainerSpec, EmulatedNode, PodSpec
from yaml_text import read_yaml

GIB = 1 << 30
HEADER = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}
STORIES = {
    "topologyManagerPolicy": "single-numa-node",
    "topologyManagerScope": "pod",
    "cpuManagerPolicy": "static",
    "memoryManagerPolicy": "Static",
}
DISKS = {"nodefs.available": "10%"}
KUBEADM = {"evictionHard": {"memory.available": "100Mi", **DISKS}}
EKS = KUBEADM | {
    "kubeReserved": {"cpu": "90m", "memory": "893Mi"},
    "systemReservedCgroup": "/system",
    "kubeReservedCgroup": "/runtime",
}
ADDED = {"systemReserved": {"cpu": "1", "memory": "2Gi"}}

Layout = Sequence[tuple[int, int, int]]
"""For each NUMA node, its CPUs, its GiB of memory, and how many of those are hugepages."""
USUAL = (4, 32, 0)


def reserved(*sizes: str) -> dict[str, Any]:
    entries = [{"numaNode": node, "limits": {"memory": size}} for node, size in enumerate(sizes) if size]
    return {"reservedMemory": entries}


@dataclass
class Site:
    root: Path
    api: FakeApiServer

    async def __call__(
        self,
        configz: dict[str, Any] | None,
        *,
        layout: Layout = (USUAL, USUAL),
        pods: Sequence[dict[str, Any]] = (),
        change: object = None,
        file: dict[str, Any] | None = None,
    ) -> Result:
        """Run the command. ``pods`` have the limits of each pod, and ``file`` is the kubelet's own."""
        host, cpus = FakeHost(self.root / "host"), {}
        for node, (count, gib, pages) in enumerate(layout):
            cpus[node] = frozenset(range(4 * node, 4 * node + count))
            host.numa_node(node, cpus=",".join(map(str, cpus[node])), memory_bytes=gib * GIB)
            path = f"sys/devices/system/node/node{node}/hugepages/hugepages-1048576kB/nr_hugepages"
            host.tree.file(path, str(pages))
        self.api.kubelets = {} if configz is None else {"n1": configz}
        own, config, given = (self.root / name for name in ("kubelet.yaml", "config.yaml", "change.yaml"))
        if file is not None:
            own.write_text(yaml_text(file))
        given.write_text(change if isinstance(change, str) else yaml_text(change))
        machine = EmulatedNode(NumaTopology(tuple(cpus), cpus), static_cpus=False, static_memory=False)
        async with KubeletEmulator(self.root, machine) as kubelet:
            for number, limits in enumerate(pods):
                await kubelet.admit(PodSpec("db", f"pod-{number}", (ContainerSpec("main"),)))
                spec = {"nodeName": "n1", "containers": [{"name": "main", "resources": {"limits": limits}}]}
                metadata = {"namespace": "db", "name": f"pod-{number}", "uid": str(number)}
                self.api.put({"metadata": metadata, "spec": spec})
            sockets = {
                "devicePluginDirectory": str(kubelet.device_plugins_dir),
                "podResourcesSocket": str(kubelet.pod_resources_socket),
                "podsSocket": "",
                "configFile": str(own),
            }
            roots = {"sysfs": str(host.roots.sysfs), "procfs": str(host.roots.procfs)}
            config.write_text(yaml_text({"kubelet": sockets, "host": roots, "http": {"address": ""}}))
            env = {"KUBECONFIG": str(self.root / "kubeconfig"), "NODE_NAME": "n1"}
            out, err = io.StringIO(), io.StringIO()
            argv = [
                "kubelet-config",
                "--config",
                str(config),
                *(() if change is None else ("-f", str(given))),
            ]
            code = await asyncio.to_thread(main, argv, Console(out=out, err=err, env=env))
        return Result(code, out.getvalue(), " ".join(err.getvalue().split()))


@pytest.fixture
def ask(root: Path) -> Iterator[Site]:
    api = FakeApiServer()
    with api.serving() as url:
        document = {
            "current-context": "c",
            "clusters": [{"name": "k", "cluster": {"server": url}}],
            "contexts": [{"name": "c", "context": {"cluster": "k", "user": "u"}}],
            "users": [{"name": "u", "user": {"token": "t"}}],
        }
        (root / "kubeconfig").write_text(yaml_text(document))
        yield Site(root, api)


DEFAULTS = {
    "kubeadm": (KUBEADM, ADDED | reserved("1074Mi", "1074Mi")),
    "RKE2": ({"evictionHard": DISKS}, ADDED | reserved("1Gi", "1Gi")),
    "no threshold at all": ({}, ADDED | reserved("1Gi", "1Gi")),
    "defaults that a drop-in did not merge": (
        {"evictionHard": DISKS, "mergeDefaultEvictionSettings": True},
        ADDED | reserved("1Gi", "1Gi"),
    ),
    "EKS": (EKS, reserved("497Mi", "496Mi")),
    "a percentage": (
        EKS | {"evictionHard": {"memory.available": "5%", **DISKS}},
        {"evictionHard": {"memory.available": "3277Mi", **DISKS}} | reserved("2085Mi", "2085Mi"),
    ),
    "a reservation that a flag may have set": (
        KUBEADM | {"systemReserved": {"ephemeral-storage": "1Gi"}},
        {"kubeReserved": ADDED["systemReserved"]} | reserved("1074Mi", "1074Mi"),
    ),
    "reserved CPUs, and decimal bytes": (
        KUBEADM | {"reservedSystemCPUs": "0,4", "systemReserved": {"memory": "1G"}},
        reserved("553306624", "526Mi"),
    ),
    "a right reservedMemory": (EKS | reserved("993Mi"), {}),
    "a stale reservedMemory": (EKS | reserved("1Gi"), reserved("497Mi", "496Mi")),
    "a vendor's feature gate": (EKS | {"featureGates": {"OfTheVendor": True}}, reserved("497Mi", "496Mi")),
}


@pytest.mark.parametrize(("has", "expected"), DEFAULTS.values(), ids=DEFAULTS)
async def test_only_the_missing_settings_are_printed(ask: Site, has: Any, expected: Any) -> None:
    result = await ask(has)
    assert (result.code, read_yaml(result.out)) == (0, HEADER | STORIES | expected), result.err
    checked = await ask(has, change=result.out)
    assert (checked.code, checked.out) == (0, result.out)
    again = await ask(has | STORIES | expected)
    assert (again.code, again.out, "needs no change" in again.err) == (0, "", True)


@pytest.mark.parametrize(
    ("layout", "memory", "expected"),
    [
        ([USUAL, (4, 0, 0), (0, 64, 0), USUAL], "4Gi", ["2Gi", "", "", "2Gi"]),
        ([USUAL, (4, 32, 31)], "4Gi", ["3972Mi", "124Mi"]),
        ([USUAL, (4, 32, 32)], "4Gi", ["4Gi"]),
        ([(4, 8, 0), (4, 24, 0)], "12Gi", ["3Gi", "9Gi"]),
        ([(4, 8, 0), (0, 56, 0)], "16Gi", ["2Gi", "14Gi"]),
    ],
    ids=["without CPUs or memory", "hugepages", "only hugepages", "more than a NUMA node", "CXL"],
)
async def test_each_share_fits_its_numa_node(ask: Site, layout: Layout, memory: str, expected: Any) -> None:
    result = await ask({"kubeReserved": {"cpu": "1", "memory": memory}}, layout=layout)
    assert (result.code, read_yaml(result.out)) == (0, HEADER | STORIES | reserved(*expected))
    assert ("without CPUs or memory" in result.err) == any(0 in one[:2] for one in layout)


async def test_a_static_kubelet_keeps_its_sum_when_the_percentage_goes(ask: Site) -> None:
    has = STORIES | reserved("3435973888") | {"reservedSystemCPUs": "0"}
    result = await ask(has | {"evictionHard": {"memory.available": "5%"}})
    assert read_yaml(result.out) == HEADER | {"evictionHard": {"memory.available": "3435973888"}}
    unrelated = await ask(has | {"evictionHard": {"memory.available": "5%"}}, change={"maxPods": 5})
    assert (unrelated.code, "5% a size" in unrelated.err) == (0, True)


async def test_the_steps_name_the_nodes_files(ask: Site, root: Path) -> None:
    result = await ask(EKS, pods=[{"cpu": "2", "memory": "1Gi"}])
    assert "admit 1 running pod" in result.err
    assert f"rm -f {root}/cpu_manager_state {root}/memory_manager_state" in result.err
    assert f"echo 'r! {root}/memory_manager_state' >/etc/tmpfiles.d/" in result.err
    assert "--reserved-memory" in result.err
    assert "--kube-reserved" not in result.err
    assert "tmpfiles" not in (await ask(EKS, change={"topologyManagerPolicy": "best-effort"})).err


def runs_on(ask: Site, image: str) -> None:
    info = {"kubeletVersion": "v1.34.0", "osImage": image}
    ask.api.objects.by_path["/api/v1/nodes/n1"] = {"status": {"nodeInfo": info}}


@pytest.mark.parametrize(
    ("image", "place"),
    [
        ("Talos (v1.11.2)", "machine.kubelet.extraConfig"),
        ("Bottlerocket OS 1.26.1 (aws-k8s-1.31)", "settings.kubernetes"),
    ],
)
async def test_memory_is_not_pinned_where_a_reboot_could_stop_the_kubelet(ask: Site, image, place) -> None:
    runs_on(ask, image)
    result = await ask(KUBEADM)
    unpinned = {key: value for key, value in STORIES.items() if key != "memoryManagerPolicy"}
    assert (result.code, read_yaml(result.out)) == (0, HEADER | unpinned | {"systemReserved": {"cpu": "1"}})
    assert "align only CPUs and devices" in result.err
    assert place in result.err
    assert "tmpfiles" not in result.err


async def test_pinned_memory_on_talos_gets_a_note_instead_of_an_impossible_step(ask: Site) -> None:
    runs_on(ask, "Talos (v1.11.2)")
    pinned = STORIES | reserved("993Mi")
    for result in (await ask(EKS, change=pinned), await ask(EKS | pinned)):
        assert (result.code, "Set it to None" in result.err, "tmpfiles" in result.err) == (0, True, False)
    assert "Talos cannot" not in (await ask(EKS, change={"maxPods": 5})).err


async def test_memory_is_pinned_on_another_operating_system(ask: Site) -> None:
    runs_on(ask, "Ubuntu 24.04.1 LTS")
    assert read_yaml((await ask(KUBEADM)).out) == HEADER | STORIES | DEFAULTS["kubeadm"][1]


async def test_each_rejected_pod_is_named_instead_of_the_steps(ask: Site) -> None:
    sizes = [("5", "1Gi"), ("1", "32Gi"), ("3", "1Gi"), ("3", "1Gi"), ("2", "1Gi")]
    result = await ask(EKS, pods=[{"cpu": cpu, "memory": memory} for cpu, memory in sizes])
    assert result.code == 1
    assert [number for number in range(5) if f"db/pod-{number}:" in result.err] == [0, 1, 4]
    assert "kubectl drain" not in result.err


async def test_unknown_requests_are_named(ask: Site) -> None:
    ask.api.refuse["list"] = 403
    assert "requests are not known" in (await ask(EKS, pods=[{"cpu": "5", "memory": "1Gi"}])).err


@pytest.mark.parametrize(
    ("change", "layout", "code", "word"),
    [
        (None, [USUAL], 0, "one NUMA node"),
        (None, [USUAL] * 9, 1, "#more-than-8-numa-nodes"),
        (None, [USUAL] * 2 + [(0, 1, 0)] * 32, 1, "#more-than-8-numa-nodes"),
        ({"memoryManagerPolicy": "Static"} | reserved("993Mi"), [USUAL] * 17, 1, "hang"),
        (STORIES | reserved("993Mi") | {"topologyManagerPolicy": "restricted"}, [(4, 8, 1)] * 8, 1, "stall"),
        (STORIES | reserved("1Gi", "1Gi") | {"systemReserved": {"memory": "1948Mi"}}, None, 1, "adds up"),
        (STORIES | reserved("993Mi") | {"reservedSystemCPUs": "0"}, None, 1, "kubeReservedCgroup"),
        (STORIES | reserved("993Mi"), [(4, 2, 2), USUAL], 1, "NUMA node 0"),
        (
            {"kubelet-arg": ["memory-manager-policy=Static", "reserved-memory=0:memory=1Gi"]},
            None,
            1,
            "adds up",
        ),
        (
            dict.fromkeys(("kubeReservedCgroup", "systemReservedCgroup")) | {"reservedSystemCPUs": "9"},
            None,
            1,
            "online",
        ),
        ({"systemReserved": {"cpu": 1}}, None, 1, "quoted"),
        ({"cpuManagerPolicyOptions": {"full-pcpus-only": "true"}}, None, 1, "takes no options"),
        ({"topologyManagerPolcy": "restricted"}, None, 2, '"topologyManagerPolicy"'),
        ({"apiVersion": "v1", "maxPods": 5}, None, 2, "v1beta1"),
        ({"kind": "Pod"}, None, 2, "KubeletConfiguration"),
        ("maxPods: 5\nmaxPods: 6", None, 2, "change.yaml:2"),
        ("maxPods: [", None, 2, "change.yaml"),
        ("# nothing", None, 2, "no settings"),
    ],
)
async def test_no_yaml_but_a_reason(ask: Site, change: Any, layout: Any, code: int, word: str) -> None:
    result = await ask(EKS, change=change, layout=layout or (USUAL, USUAL))
    assert (result.code, result.out) == (code, "")
    assert word in result.err


async def test_a_kubelet_that_can_stall_already_can_be_changed(ask: Site) -> None:
    has = EKS | STORIES | reserved("993Mi") | {"topologyManagerPolicy": "restricted"}
    result = await ask(
        has, change={"maxPods": 5}, layout=[(4, 8, 1)] * 8, pods=[{"cpu": "2", "memory": "1Gi"}]
    )
    assert (result.code, read_yaml(result.out)) == (0, HEADER | {"maxPods": 5})


async def test_a_file_is_merged_as_a_drop_in(ask: Site) -> None:
    change = {
        "kubeReserved": {"memory": "1Gi"},
        "kubeReservedCgroup": None,
        "systemReservedCgroup": "/system",
    }
    result = await ask(EKS, change=change)
    whole = {"kubeReserved": {"cpu": "90m", "memory": "1Gi"}, "kubeReservedCgroup": None}
    assert read_yaml(result.out) == HEADER | whole
    assert "keeps the node's cpu" in result.err


@pytest.mark.parametrize(
    ("removal", "printed"),
    [
        (None, dict.fromkeys(EKS["evictionHard"])),
        ({"memory.available": None}, {"memory.available": None, **DISKS}),
    ],
)
async def test_a_removed_threshold_leaves_the_sum(ask: Site, removal: Any, printed: Any) -> None:
    result = await ask(EKS, change=STORIES | reserved("893Mi") | {"evictionHard": removal})
    assert (result.code, read_yaml(result.out)["evictionHard"]) == (0, printed)


async def test_configz_wins_over_the_kubelets_file(ask: Site) -> None:
    result = await ask(EKS, file=HEADER)
    assert read_yaml(result.out) == HEADER | STORIES | reserved("497Mi", "496Mi")


@pytest.mark.parametrize(
    "file",
    [None, {"kubelet-arg": ["max-pods=50"]}, HEADER | {"kubeReserved": {"memory": "much"}}],
    ids=["missing", "partial", "invalid"],
)
async def test_nothing_is_derived_from_unknown_settings(ask: Site, file: Any) -> None:
    result = await ask(None, file=file)
    assert (result.code, result.out, "settings are not known" in result.err) == (1, "", True)


async def test_a_file_has_the_default_thresholds(ask: Site) -> None:
    result = await ask(None, file=HEADER)
    assert read_yaml(result.out) == HEADER | STORIES | DEFAULTS["kubeadm"][1]
    assert "flags" in result.err.partition("The kubelet would start")[0]


@pytest.mark.parametrize(("allocatable", "code"), [("63388Mi", 0), ("62364Mi", 1)])
async def test_the_node_shows_a_flag_that_overrides_the_file(ask: Site, allocatable: str, code: int) -> None:
    ask.api.objects.by_path["/api/v1/nodes/n1"] = {
        "status": {
            "nodeInfo": {"kubeletVersion": "v1.32.0"},
            "capacity": {"memory": "64Gi", "hugepages-1Gi": "2Gi"},
            "allocatable": {"memory": allocatable},
        }
    }
    result = await ask(None, file=HEADER, layout=[(4, 32, 1)] * 2)
    assert (result.code, bool(result.out)) == (code, not code)
