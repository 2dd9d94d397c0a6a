"""``numaplace kubelet-config`` beside an emulated kubelet. e2e/test_kubelet_config.py starts real ones."""

import asyncio
import io
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from cli_runner import Result
from doubles.apiserver import FakeApiServer
from doubles.host import FakeHost
from numaplace.adapters.kubelet.config.values import merge_patch
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.config.yamlfile.document import yaml_text
from numaplace.core.model.topology import NumaTopology
from numaplace.demo.emulator import KubeletEmulator
from numaplace.demo.emulator.values import ContainerSpec, EmulatedNode, PodSpec
from yaml_text import read_yaml

GIB = 1 << 30
HEADER = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}
POLICIES = {
    "topologyManagerPolicy": "single-numa-node",
    "topologyManagerScope": "pod",
    "cpuManagerPolicy": "static",
}
ALIGNED = POLICIES | {
    "memoryManagerPolicy": "None",
    "topologyManagerPolicyOptions": None,
    "cpuManagerPolicyOptions": None,
}
STORIES = ALIGNED | {"memoryManagerPolicy": "Static"}
PIN, UNPIN = "--pin-memory", "--no-pin-memory"
DISKS = {"nodefs.available": "10%"}
KUBEADM = {"evictionHard": {"memory.available": "100Mi", **DISKS}}
EKS = KUBEADM | {
    "kubeReserved": {"cpu": "90m", "memory": "893Mi"},
    "systemReservedCgroup": "/system",
    "kubeReservedCgroup": "/runtime",
}
ADDED = {"cpu": "1", "memory": "2Gi"}
EKS_CPU = {"kubeReserved": {"cpu": "90m"}}

Layout = Sequence[tuple[int, int, int]]
"""For each NUMA node, its CPUs, its GiB of memory, and how many of those are hugepages."""
USUAL, WITH_PAGES = (4, 32, 0), (4, 32, 4)


def reserved(*sizes: str) -> dict[str, Any]:
    entries = [{"numaNode": node, "limits": {"memory": size}} for node, size in enumerate(sizes) if size]
    return {"reservedMemory": entries}


def terms(system: Any = None, kube: Any = None, threshold: str = "100Mi") -> dict[str, Any]:
    """Return the three terms of the memory's sum, as the output under Static has them."""
    return {
        "systemReserved": {"memory": "0"} | (system or {}),
        "kubeReserved": {"memory": "0"} | (kube or {}),
        "evictionHard": {"memory.available": threshold},
    }


def container(name: str, limits: dict[str, Any]) -> dict[str, Any]:
    return {"name": name, "resources": {"limits": limits}}


@dataclass
class Site:
    root: Path
    api: FakeApiServer

    async def __call__(
        self,
        configz: dict[str, Any] | None,
        *options: str,
        layout: Layout = (USUAL, USUAL),
        pods: Sequence[dict[str, Any]] = (),
        change: object = None,
        file: dict[str, Any] | None = None,
        init: dict[str, Any] | None = None,
        marker: bool = True,
        static_cpus: bool = False,
        strategy: str = "least-allocated",
        owners: Sequence[str] = (),
    ) -> Result:
        """Run the command. ``file`` is the kubelet's own.

        ``pods`` have the limits of each pod, and ``init`` those of an init container that all of them have.
        ``owners`` are the kinds that own the first pods.
        """
        host, cpus = FakeHost(self.root / "host"), {}
        for node, (count, gib, pages) in enumerate(layout):
            cpus[node] = frozenset(range(4 * node, 4 * node + count))
            host.numa_node(node, cpus=",".join(map(str, cpus[node])), memory_bytes=gib * GIB)
            path = f"sys/devices/system/node/node{node}/hugepages/hugepages-1048576kB/nr_hugepages"
            host.tree.file(path, str(pages))
        self.api.kubelets = {} if configz is None else {"n1": merge_patch({}, configz)}
        own, config, given = (self.root / name for name in ("kubelet.yaml", "config.yaml", "change.yaml"))
        if file is not None:
            own.write_text(yaml_text(file))
        given.write_text(change if isinstance(change, str) else yaml_text(change))
        machine = EmulatedNode(NumaTopology(tuple(cpus), cpus), static_cpus=static_cpus, static_memory=False)
        async with KubeletEmulator(self.root, machine) as kubelet:
            for number, limits in enumerate(pods):
                await kubelet.admit(PodSpec("db", f"pod-{number}", (ContainerSpec("main"),)))
                spec = {"nodeName": "n1", "containers": [container("main", limits)]}
                spec["initContainers"] = [container("prepare", init)] if init else []
                metadata = {"namespace": "db", "name": f"pod-{number}", "uid": str(number)}
                owned = {"ownerReferences": [{"kind": kind} for kind in owners[number : number + 1]]}
                self.api.put({"metadata": metadata | owned, "spec": spec})
            sockets = {
                "devicePluginDirectory": str(kubelet.device_plugins_dir),
                "podResourcesSocket": str(kubelet.pod_resources_socket),
                "podsSocket": "",
                "configFile": str(own),
            }
            roots = {"sysfs": str(host.roots.sysfs), "procfs": str(host.roots.procfs)}
            gate = {"marker": True, "serviceAccount": "numaplace/gate"} if marker else {}
            settings = {"kubelet": sockets, "host": roots, "http": {"address": ""}, "gate": gate}
            config.write_text(yaml_text(settings | {"strategy": strategy}))
            env = {"KUBECONFIG": str(self.root / "kubeconfig"), "NODE_NAME": "n1"}
            out, err = io.StringIO(), io.StringIO()
            argv = [
                "kubelet-config",
                "--config",
                str(config),
                *options,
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


EKS_TERMS = terms(kube=EKS["kubeReserved"])
NO_CGROUPS = {"systemReservedCgroup": "", "kubeReservedCgroup": ""}
PINNED = {
    "kubeadm": (KUBEADM, terms(ADDED) | reserved("1074Mi", "1074Mi")),
    "RKE2": ({"evictionHard": DISKS}, terms(ADDED, threshold="0%") | reserved("1Gi", "1Gi")),
    "no threshold at all": ({}, terms(ADDED, threshold="0%") | reserved("1Gi", "1Gi")),
    "defaults that a drop-in did not merge": (
        {"evictionHard": DISKS, "mergeDefaultEvictionSettings": True},
        terms(ADDED, threshold="0%") | reserved("1Gi", "1Gi"),
    ),
    "EKS": (EKS, EKS_TERMS | reserved("497Mi", "496Mi")),
    "a percentage": (
        EKS | {"evictionHard": {"memory.available": "5%", **DISKS}},
        terms(kube=EKS["kubeReserved"], threshold="3277Mi") | reserved("2085Mi", "2085Mi"),
    ),
    "a reservation that a flag may have set": (
        KUBEADM | {"systemReserved": {"ephemeral-storage": "1Gi"}},
        terms(kube=ADDED) | reserved("1074Mi", "1074Mi"),
    ),
    "reserved CPUs, and decimal bytes": (
        KUBEADM | {"reservedSystemCPUs": "0,4", "systemReserved": {"cpu": "2", "memory": "1G"}},
        {"reservedSystemCPUs": "0,4"} | NO_CGROUPS | terms({"memory": "1G"}) | reserved("553306624", "526Mi"),
    ),
    "fractions of a byte": (
        {"systemReserved": {"cpu": "1", "memory": "0.2Gi"}, "evictionHard": {"memory.available": "0.2Gi"}},
        terms({"cpu": "1", "memory": "205Mi"}, threshold="205Mi") | reserved("205Mi", "205Mi"),
    ),
    "fractions with a whole sum": (
        {"systemReserved": {"cpu": "1", "memory": "0.8Gi"}, "evictionHard": {"memory.available": "0.2Gi"}},
        terms({"cpu": "1", "memory": "0.8Gi"}, threshold="0.2Gi") | reserved("512Mi", "512Mi"),
    ),
    "a right reservedMemory": (EKS | reserved("993Mi"), EKS_TERMS | reserved("993Mi")),
    "a stale reservedMemory": (EKS | reserved("1Gi"), EKS_TERMS | reserved("497Mi", "496Mi")),
    "a vendor's feature gate": (
        EKS | {"featureGates": {"OfTheVendor": True}},
        EKS_TERMS | reserved("497Mi", "496Mi"),
    ),
}
OPTIONS = {
    "cpuManagerPolicy": "static",
    "cpuManagerPolicyOptions": {"align-by-socket": "false"},
    "featureGates": {"CPUManagerPolicyAlphaOptions": True},
}
UNPINNED = {
    "kubeadm": (KUBEADM, {"systemReserved": {"cpu": "1"}}),
    "EKS": (EKS, EKS_CPU),
    "a fraction and a percentage": (
        {"kubeReserved": {"cpu": "90m", "memory": "0.2Gi"}, "evictionHard": {"memory.available": "5%"}},
        EKS_CPU,
    ),
    "reserved CPUs": ({"reservedSystemCPUs": "0"}, {"reservedSystemCPUs": "0"} | NO_CGROUPS),
    "options": (merge_patch(EKS | OPTIONS, {"featureGates": {"MemoryQoS": True}}), EKS_CPU | OPTIONS),
}


async def assert_prints(ask: Site, has: Any, *options: str, expected: Any, **more: Any) -> None:
    """The file passes its own check. Once the node has it, both runs print it again, and need no change."""
    result = await ask(has, *options, **more)
    assert (result.code, read_yaml(result.out)) == (0, HEADER | expected), result.err
    checked = await ask(has, **more | {"change": result.out})
    assert (checked.code, checked.out, "needs no change" in checked.err) == (0, result.out, False)
    applied = merge_patch(has, expected)
    for again in (await ask(applied, *options, **more), await ask(applied, **more | {"change": result.out})):
        assert (again.code, again.out, "needs no change" in again.err) == (0, result.out, True)


@pytest.mark.parametrize(("has", "expected"), PINNED.values(), ids=PINNED)
async def test_pinned_memory_gets_each_term_of_its_sum(ask: Site, has: Any, expected: Any) -> None:
    await assert_prints(ask, has, PIN, expected=STORIES | expected)


@pytest.mark.parametrize(("has", "expected"), UNPINNED.values(), ids=UNPINNED)
async def test_without_the_option_the_file_reserves_no_memory(ask: Site, has: Any, expected: Any) -> None:
    await assert_prints(ask, has, expected=ALIGNED | expected)


EKS_PINNED = STORIES | EKS_TERMS | reserved("497Mi", "496Mi")


async def test_a_node_keeps_its_memory_policy(ask: Site) -> None:
    await assert_prints(ask, EKS, expected=ALIGNED | EKS_CPU, layout=(USUAL, WITH_PAGES))
    await assert_prints(ask, EKS | EKS_PINNED | {"topologyManagerScope": "container"}, expected=EKS_PINNED)


DPDK = {"cpu": "1", "memory": "1Gi", "hugepages-1Gi": "1Gi"}


async def test_pods_with_hugepages_get_the_option_named_with_its_price(ask: Site) -> None:
    async def said(has: Any, *options: str, pod: Any = DPDK, **more: Any) -> str:
        result = await ask(has, *options, pods=[pod], layout=[WITH_PAGES] * 2, **more)
        assert result.code == 0
        return result.err

    for text in (await said(EKS), await said(EKS | ALIGNED, change=ALIGNED)):
        assert re.search(f"hugepages of 1 running pod. {PIN} .* fail to start after a reboot", text)
    for text in (await said(EKS, PIN), await said(EKS, UNPIN), await said(EKS, pod=DATABASES[0])):
        assert "hugepages" not in text


async def test_static_names_its_price_for_gpus(ask: Site) -> None:
    comments = " ".join(re.findall("^# (.*)", (await ask(EKS)).out, re.MULTILINE))
    assert "running containers can lose the GPUs" in comments


async def test_the_option_unpins_the_memory(ask: Site) -> None:
    expected = ALIGNED | EKS_CPU
    await assert_prints(ask, EKS, UNPIN, expected=expected, layout=(WITH_PAGES, WITH_PAGES))
    await assert_prints(ask, EKS | EKS_PINNED, UNPIN, expected=expected)
    # If Static is in the main file, it must not return when a later output replaces this one.
    assert read_yaml((await ask(EKS | EKS_PINNED | expected)).out) == HEADER | expected


CPU_OPTIONS, NUMA_OPTIONS = "cpuManagerPolicyOptions", "topologyManagerPolicyOptions"
WHOLE_CORES = {CPU_OPTIONS: {"full-pcpus-only": "true"}}


@pytest.mark.parametrize(
    "removal",
    [
        {"memoryManagerPolicy": "None", "reservedMemory": None},
        {CPU_OPTIONS: None},
        {CPU_OPTIONS: {"strict-cpu-reservation": None}},
        {CPU_OPTIONS: {"strict-cpu-reservation": None, "full-pcpus-only": None}},
        {NUMA_OPTIONS: None},
        {NUMA_OPTIONS: {"max-allowable-numa-nodes": None}},
    ],
)
async def test_what_a_file_has_removed_stays_off_after_a_second_run(ask: Site, removal: Any) -> None:
    """Each output replaces its predecessor, and the kubelet merges it into its main file."""
    options = {
        CPU_OPTIONS: {"full-pcpus-only": "true", "strict-cpu-reservation": "true"},
        NUMA_OPTIONS: {"prefer-closest-numa-nodes": "true", "max-allowable-numa-nodes": "16"},
    }

    def in_effect(document: Any) -> set[Any]:
        entries = (one for key in options for one in document.get(key, {}).items())
        return {document["memoryManagerPolicy"], *(one for one in entries if one[1] not in ("false", "8"))}

    main_file = merge_patch(EKS, EKS_PINNED | options)
    first = merge_patch(main_file, read_yaml((await ask(main_file, change=removal)).out))
    again = await ask(first)
    second = merge_patch(main_file, read_yaml(again.out))
    assert in_effect(first) == in_effect(second) == in_effect(merge_patch(main_file, removal))
    assert "needs no change" in again.err
    assert "needs no change" in (await ask(first, change=removal)).err


async def test_an_option_can_go_together_with_its_feature_gate(ask: Site) -> None:
    has = merge_patch(EKS | OPTIONS, WHOLE_CORES)
    removal = {CPU_OPTIONS: {"align-by-socket": None}, "featureGates": None}
    result = await ask(has, change=removal)
    assert (result.code, read_yaml(result.out)[CPU_OPTIONS]["align-by-socket"]) == (0, None)


@pytest.mark.parametrize(("version", "ignores"), [("v1.31.4", True), ("v1.32.3", False)])
async def test_a_kubelet_that_ignores_null_gets_a_further_step(
    ask: Site, version: str, ignores: bool
) -> None:
    runs_on(ask, "Ubuntu", version)
    result = await ask(EKS | POLICIES | WHOLE_CORES, change={"cpuManagerPolicy": "none", CPU_OPTIONS: None})
    assert (result.code, f"in its main file: {CPU_OPTIONS}.full-pcpus-only." in result.err) == (0, ignores)
    assert "ignores null" not in (await ask(EKS)).err


async def test_the_option_also_applies_to_a_file(ask: Site) -> None:
    await assert_prints(ask, EKS, PIN, expected=EKS_PINNED, change=ALIGNED)
    result = await ask(EKS, UNPIN, change=EKS_PINNED)
    assert (result.code, read_yaml(result.out)["memoryManagerPolicy"]) == (0, "None")


async def test_the_output_for_a_file_can_replace_its_predecessor(ask: Site) -> None:
    change = {"topologyManagerPolicy": "restricted", "maxPods": 5}
    await assert_prints(ask, merge_patch(EKS, EKS_PINNED), expected=EKS_PINNED | change, change=change)


async def test_configz_may_respell_the_applied_file(ask: Site) -> None:
    file = STORIES | terms({"cpu": "1", "memory": "1G"}, threshold="0%") | reserved("1000000000")
    configz = STORIES | {"systemReserved": {"cpu": "1", "memory": "1G"}} | reserved("1G")
    result = await ask(configz | {"syncFrequency": "1m0s"}, change=file | {"syncFrequency": "1m"})
    assert (result.code, "needs no change" in result.err) == (0, True)


async def test_one_numa_node_gets_a_file_with_its_own_policies(ask: Site) -> None:
    for has, expected in ((None, {}), (EKS, {}), (EKS | ALIGNED, ALIGNED | EKS_CPU)):
        result = await ask(has, layout=[WITH_PAGES])
        assert (result.code, read_yaml(result.out)) == (0, HEADER | expected)
        assert "one NUMA node" in result.err
    has = EKS | {"memoryManagerPolicy": "Static"} | reserved("993Mi")
    unpinned = await ask(has, UNPIN, layout=[USUAL])
    assert (unpinned.code, read_yaml(unpinned.out)) == (0, HEADER | {"memoryManagerPolicy": "None"})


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
    result = await ask({"kubeReserved": {"cpu": "1", "memory": memory}}, PIN, layout=layout)
    assert (result.code, read_yaml(result.out)["reservedMemory"]) == (0, *reserved(*expected).values())
    assert ("without CPUs or memory" in result.err) == any(0 in one[:2] for one in layout)


async def test_a_static_kubelet_keeps_its_sum_when_the_percentage_goes(ask: Site) -> None:
    has = STORIES | reserved("3435973888") | {"reservedSystemCPUs": "0"}
    result = await ask(has | {"evictionHard": {"memory.available": "5%"}})
    assert read_yaml(result.out) == HEADER | has | NO_CGROUPS | terms(threshold="3435973888")
    unrelated = await ask(has | {"evictionHard": {"memory.available": "5%"}}, change={"maxPods": 5})
    assert (unrelated.code, "5% a size" in unrelated.err) == (0, True)


async def test_the_steps_name_the_nodes_files(ask: Site, root: Path) -> None:
    result = await ask(EKS, PIN, pods=[{"cpu": "2", "memory": "1Gi"}])
    assert "admit 1 running pod" in result.err
    assert f"rm -f {root}/cpu_manager_state {root}/memory_manager_state" in result.err
    assert f"echo 'r! {root}/memory_manager_state' >/etc/tmpfiles.d/" in result.err
    assert "--reserved-memory" in result.err
    assert "--kube-reserved" not in result.err
    assert "tmpfiles" not in (await ask(EKS)).err


async def test_the_steps_label_first_and_confirm_last(ask: Site) -> None:
    result = await ask(EKS, pods=[{"cpu": "2", "memory": "1Gi"}])
    assert re.findall(r": kubectl (?:numaplace )?(\S+)", result.err) == [
        *("label", "drain", "doctor", "kubelet-config", "uncordon")
    ]
    assert "kubectl label namespace db numaplace.io/inject-marker=true" in result.err
    assert "#go-back" in result.err


async def test_the_drain_leaves_it_to_the_user_to_delete_data(ask: Site) -> None:
    advice, _, rest = (await ask(EKS)).err.partition("kubectl drain n1")
    assert ("--delete-emptydir-data" in advice, "emptydir" in rest) == (True, False)


@pytest.mark.parametrize(
    ("more", "expected"),
    [
        ({"pods": [{"cpu": "500m", "memory": "1Gi"}]}, "label namespace NAMESPACE"),
        ({"pods": [{"cpu": "2", "memory": "1Gi"}], "marker": False}, "this daemon does not serve"),
        ({"pods": [{"cpu": "2", "memory": "1Gi"}], "change": {"maxPods": 5}}, "1. Drain"),
    ],
    ids=["no pod needs the marker", "no daemon serves it", "no policy"],
)
async def test_no_namespace_is_labelled_in_vain(ask: Site, more: Any, expected: str) -> None:
    result = await ask(EKS, **more)
    assert (expected in result.err, "namespace db" in result.err) == (True, False)


DATABASES = [{"cpu": "1", "memory": "8Gi"}] * 6


async def test_pinning_is_refused_if_a_restart_would_stop_pods(ask: Site) -> None:
    """Each NUMA node has three of the databases, and less than 8 GiB free."""
    result = await ask(EKS, PIN, pods=DATABASES, init=DATABASES[0])
    assert (result.code, len(re.findall(r"db/pod-\d", result.err))) == (1, 6)
    assert "restart of the kubelet can stop 6 of 6" in result.err
    assert (UNPIN in result.err, "kubectl drain" in result.err) == (True, False)
    assert (await ask(EKS, pods=DATABASES, init=DATABASES[0])).code == 0
    assert (await ask(EKS, PIN, pods=DATABASES, init={"cpu": "1", "memory": "128Mi"})).code == 0


async def test_the_pods_are_judged_where_the_goal_puts_them(ask: Site) -> None:
    """The kubelet alone would fill NUMA node 0. Spread, each database has room for its init container."""
    pods = [{"cpu": "1", "memory": "12Gi"}] * 2
    for marker, code in ((False, 1), (True, 0)):
        assert (await ask(EKS, PIN, pods=pods, init=pods[0], marker=marker)).code == code


async def test_a_node_with_that_risk_gets_a_note(ask: Site) -> None:
    for change in (None, {"maxPods": 50}):
        result = await ask(EKS | EKS_PINNED, pods=DATABASES, init=DATABASES[0], change=change)
        assert (result.code, "without a drain stops db/pod-0, db/pod-1" in result.err) == (0, True)


@pytest.mark.parametrize(
    ("pages", "expected"), [((4, 4), ["2Gi", "1Gi"]), ((0, 4), [None, "3Gi"]), ((1, 2), ["1Gi", "2Gi"])]
)
async def test_reserved_hugepages_are_divided(ask: Site, pages: Any, expected: Any) -> None:
    runs_on(ask, "Ubuntu", "v1.38.0")
    has = EKS | {"systemReserved": {"hugepages-1Gi": "3Gi"}}
    result = await ask(has, PIN, layout=[(4, 32, n) for n in pages])
    printed = read_yaml(result.out)
    assert [one["limits"].get("hugepages-1Gi") for one in printed["reservedMemory"]] == expected
    assert [printed[key]["hugepages-1Gi"] for key in ("systemReserved", "kubeReserved")] == ["3Gi", "0"]


@pytest.mark.parametrize(
    ("version", "size", "word"),
    [
        ("v1.38.0", "8Gi", "would start"),
        ("v1.38.0", "9Gi", "but the node has"),
        ("v1.38.0", "1536Mi", "whole number of pages"),
        ("v1.37.2", "2Gi", "before kubelet 1.38"),
        ("", "2Gi", "before kubelet 1.38"),
    ],
)
async def test_a_file_that_reserves_hugepages(ask: Site, version: str, size: str, word: str) -> None:
    runs_on(ask, "Ubuntu", version)
    result = await ask(EKS, change={"systemReserved": {"hugepages-1Gi": size}}, layout=[WITH_PAGES] * 2)
    assert (result.code, word in result.err) == (word != "would start", True)


async def test_other_documents_are_skipped_and_named(ask: Site) -> None:
    documents = [{"kind": "InitConfiguration"}, HEADER | {"maxPods": 5}, {"kind": "KubletConfiguration"}]
    result = await ask(EKS, change="---\n".join(map(yaml_text, documents)))
    assert (result.code, read_yaml(result.out)) == (0, HEADER | {"maxPods": 5})
    assert "skipped: InitConfiguration, KubletConfiguration." in result.err


def runs_on(ask: Site, image: str, version: str = "v1.34.0") -> None:
    info = {"kubeletVersion": version, "osImage": image}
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
    result = await ask(KUBEADM, layout=[WITH_PAGES] * 2, pods=[DPDK])
    assert (result.code, read_yaml(result.out)) == (0, HEADER | ALIGNED | {"systemReserved": {"cpu": "1"}})
    assert "cannot delete memory_manager_state" in result.err
    assert place in result.err
    assert not re.search("tmpfiles|rm -f|to a new node", result.err)


async def test_pinned_memory_on_talos_gets_a_note_instead_of_an_impossible_step(ask: Site) -> None:
    runs_on(ask, "Talos (v1.11.2)")
    for result in (await ask(EKS, change=EKS_PINNED), await ask(EKS, PIN), await ask(EKS | EKS_PINNED)):
        assert (result.code, "only for new nodes" in result.err, "tmpfiles" in result.err) == (0, True, False)
    steps = (await ask(EKS | EKS_PINNED, UNPIN)).err
    assert ("only to a new node" in steps.partition("Put the settings")[0], "drain n1" in steps) == (
        True,
        False,
    )
    assert "Talos cannot" not in (await ask(EKS, change={"maxPods": 5})).err


async def test_talos_gets_whole_mappings(ask: Site) -> None:
    runs_on(ask, "Talos (v1.11.2)")
    has = {"systemReserved": {"cpu": "50m", "memory": "384Mi", "pid": "100"}}
    assert read_yaml((await ask(has)).out) == HEADER | ALIGNED | has


async def test_kubespray_gets_whole_mappings(ask: Site, root: Path) -> None:
    marker = root / "host/proc/1/root/etc/kubernetes/kubelet.env"
    marker.parent.mkdir(parents=True)
    marker.touch()
    has = KUBEADM | {"kubeReserved": {"cpu": "100m", "memory": "256Mi", "pid": "1000"}}
    assert read_yaml((await ask(has)).out)["kubeReserved"] == has["kubeReserved"]
    assert has.items() <= read_yaml((await ask(has, PIN)).out).items()
    removed = read_yaml((await ask(has, change={"kubeReserved": {"pid": None}})).out)
    assert removed["kubeReserved"] == {"cpu": "100m", "memory": "256Mi"}


async def test_an_unknown_operating_system_gets_a_note_beside_pinned_memory(ask: Site) -> None:
    assert "operating system is not known" in (await ask(EKS, PIN)).err
    assert "operating system" not in (await ask(EKS)).err
    runs_on(ask, "Ubuntu 24.04.1 LTS")
    assert "operating system" not in (await ask(EKS, PIN)).err


async def test_each_rejected_pod_is_named_instead_of_the_steps(ask: Site) -> None:
    sizes = [("5", "1Gi"), ("1", "32Gi"), ("3", "1Gi"), ("3", "1Gi"), ("2", "1Gi")]
    result = await ask(EKS, PIN, pods=[{"cpu": cpu, "memory": memory} for cpu, memory in sizes])
    assert result.code == 1
    assert [number for number in range(5) if f"db/pod-{number}:" in result.err] == [0, 1, 4]
    assert ("kubectl drain" in result.err, "use NRI" in result.err) == (False, True)


def sized(*cpus: int) -> list[dict[str, str]]:
    return [{"cpu": str(count), "memory": "1Gi"} for count in cpus]


@pytest.mark.parametrize("has", [EKS, EKS | POLICIES], ids=["a change", "no change"])
@pytest.mark.parametrize(("cpus", "named"), [((1, 1, 4), "pod-2"), ((4, 1, 1), "pod-0")])
async def test_a_pod_that_the_goal_leaves_no_room_is_named(ask: Site, has, cpus, named) -> None:
    """The NUMA nodes have 3 and 4 free CPUs. Each can get a small pod before the large one returns."""
    result = await ask(has, pods=sized(*cpus))
    assert (result.code, re.findall(r"db/(pod-\d)", result.err)) == (1, [named])
    assert read_yaml(result.out) == HEADER | ALIGNED | EKS_CPU
    assert ("use NRI" in result.err, "goal pack" in result.err, "kubectl drain" in result.err) == (
        True,
        True,
        False,
    )
    assert (await ask(has, pods=sized(*cpus), strategy="most-allocated")).code == 0
    assert (await ask(has, pods=sized(*cpus), marker=False)).code == 0


async def test_pods_that_a_drain_leaves_are_not_reordered(ask: Site) -> None:
    assert (await ask(EKS, pods=sized(4, 1, 1), owners=["DaemonSet"])).code == 0


async def test_pack_is_advised_only_if_it_helps(ask: Site) -> None:
    result = await ask(EKS, pods=sized(5))
    assert (result.code, "goal pack" in result.err) == (1, False)


async def test_a_node_that_is_too_large_for_the_replay_may_need_no_change(ask: Site) -> None:
    has = EKS | POLICIES | {NUMA_OPTIONS: {"max-allowable-numa-nodes": "16"}}
    result = await ask(has, pods=sized(1), layout=[USUAL] * 9)
    assert (result.code, "needs no change" in result.err, "were not tried" in result.err) == (0, True, True)


@pytest.mark.parametrize(("version", "stops"), [("v1.36.8", True), ("v1.37.0", False)])
async def test_whole_cores_let_an_older_kubelets_restart_stop_pods(ask: Site, version, stops) -> None:
    """Two of the seven CPUs stay free, which is enough for only the smaller pod."""
    runs_on(ask, "Ubuntu", version)
    added = await ask(EKS | POLICIES, change=WHOLE_CORES, pods=sized(3, 2))
    assert (added.code, re.findall(r"db/pod-\d", added.err)) == (stops, ["db/pod-0"] * stops)
    assert read_yaml(added.out)[CPU_OPTIONS] == WHOLE_CORES[CPU_OPTIONS]
    known = await ask(EKS | POLICIES | WHOLE_CORES, change={"maxPods": 50}, pods=sized(3, 2))
    assert (known.code, "without a drain stops db/pod-0: under full-pcpus-only" in known.err) == (0, stops)
    empty = await ask(EKS | POLICIES, change=WHOLE_CORES)
    assert (empty.code, "under full-pcpus-only" in empty.err) == (0, stops)


async def test_a_pods_fraction_of_a_byte_is_rejected_under_pinned_memory(ask: Site) -> None:
    pods = [{"cpu": "1", "memory": size} for size in ("1.5Gi", "1.2Gi", "1.2G", "4687134721")]
    result = await ask(EKS, PIN, pods=pods)
    assert (result.code, re.findall(r"db/pod-\d", result.err)) == (1, ["db/pod-1"])
    assert (await ask(EKS, pods=pods)).code == 0


async def test_a_policy_that_exposes_pinned_pods_to_a_restart_is_refused(ask: Site) -> None:
    """Under the policy none, the init containers can take the memory of the other NUMA node."""
    has, pods = EKS | EKS_PINNED | {"topologyManagerPolicy": "none"}, DATABASES[:3]
    result = await ask(has, pods=pods, init=pods[0], marker=False)
    assert (result.code, "can stop 3 of 3" in result.err, "without a drain stops" in result.err) == (
        1,
        True,
        False,
    )


async def test_one_numa_node_gets_the_notes_too(ask: Site) -> None:
    has, pods = EKS | {"memoryManagerPolicy": "Static"} | reserved("993Mi"), DATABASES[:3]
    result = await ask(has, PIN, pods=pods, init=pods[0], layout=[USUAL])
    assert (result.code, "stops db/pod-0" in result.err, f"{PIN} is ignored" in result.err) == (0, True, True)


async def test_the_option_keeps_the_files_own_reserved_memory(ask: Site) -> None:
    result = await ask(EKS, PIN, change=reserved("1Gi"))
    assert (result.code, result.out, "adds up" in result.err) == (1, "", True)


async def test_kubeadms_zeros_are_confirmed_and_a_difference_is_named(ask: Site) -> None:
    has = EKS | {"fileCheckFrequency": "20s", "maxPods": 110}
    file = {"fileCheckFrequency": "0s", "rotateCertificates": False, "mergeDefaultEvictionSettings": True}
    assert "needs no change" in (await ask(has, change=file)).err
    assert "differ from the node's: maxPods." in (await ask(has, change=file | {"maxPods": 5})).err
    assert "needs no change" not in (await ask(has | {"rotateCertificates": True}, change=file)).err
    assert "needs no change" not in (await ask(None, file=HEADER, change={"cpuCFSQuota": False})).err


async def test_a_second_run_says_what_its_file_lacks(ask: Site) -> None:
    assert "pass that file with -f" in (await ask(EKS | ALIGNED)).err


@pytest.mark.parametrize(
    ("enforced", "zero"), [("pods", {"systemReserved": {"cpu": "0"}}), ("system-reserved", {})]
)
async def test_a_strict_reservation_cannot_grow(ask: Site, enforced: str, zero: Any) -> None:
    strict = ALIGNED | {"cpuManagerPolicyOptions": {"strict-cpu-reservation": "true"}}
    result = await ask(EKS | strict | {"enforceNodeAllocatable": [enforced]})
    assert read_yaml(result.out) == HEADER | strict | EKS_CPU | {"reservedSystemCPUs": ""} | zero


async def test_the_kubelet_is_restarted_only_after_its_state_is_deleted(ask: Site, root: Path) -> None:
    marker = root / "host/proc/1/root/var/lib/kubelet/kubeadm-flags.env"
    marker.parent.mkdir(parents=True)
    marker.touch()
    before, _, after = (await ask(EKS)).err.partition("rm -f")
    assert ("systemctl restart" in before, "systemctl restart kubelet" in after) == (False, True)
    assert "keep their other entries" in before


async def test_unknown_requests_are_named(ask: Site) -> None:
    ask.api.refuse["list"] = 403
    assert "requests are not known" in (await ask(EKS, pods=[{"cpu": "5", "memory": "1Gi"}])).err


@pytest.mark.parametrize(
    ("change", "layout", "code", "word"),
    [
        (None, [USUAL] * 9, 1, "#more-than-8-numa-nodes"),
        (None, [USUAL] * 2 + [(0, 1, 0)] * 32, 1, "#more-than-8-numa-nodes"),
        ({"memoryManagerPolicy": "Static"} | reserved("993Mi"), [USUAL] * 17, 1, "hang"),
        (STORIES | reserved("993Mi") | {"topologyManagerPolicy": "restricted"}, [(4, 8, 1)] * 8, 1, "stall"),
        (STORIES | reserved("1Gi", "1Gi") | {"systemReserved": {"memory": "1948Mi"}}, None, 1, "adds up"),
        (STORIES | reserved("993Mi") | {"reservedSystemCPUs": "0"}, None, 1, "kubeReservedCgroup"),
        (STORIES | terms(ADDED) | reserved("1.5Gi", "612Mi"), None, 1, "write 1536Mi"),
        (STORIES | terms({"memory": "0.2Gi"}) | reserved("319605965"), None, 1, "no whole number of bytes"),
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
    assert (result.code, read_yaml(result.out)["maxPods"]) == (0, 5)


async def test_a_repeated_key_takes_its_last_value_as_in_the_kubelet(ask: Site) -> None:
    result = await ask(EKS, change="maxPods: 5\nmaxPods: 6")
    assert (result.code, read_yaml(result.out)) == (0, HEADER | {"maxPods": 6})


async def test_a_file_is_merged_as_a_drop_in(ask: Site) -> None:
    change = {
        "kubeReserved": {"memory": "1Gi"},
        "kubeReservedCgroup": None,
        "systemReservedCgroup": "/system",
    }
    result = await ask(EKS, change=change)
    assert read_yaml(result.out) == HEADER | change
    assert "keeps the node's cpu" in result.err


@pytest.mark.parametrize(
    ("removal", "printed"),
    [
        (None, {"memory.available": "0%", "nodefs.available": None}),
        ({"memory.available": None}, {"memory.available": "0%"}),
    ],
)
async def test_a_removed_threshold_leaves_the_sum(ask: Site, removal: Any, printed: Any) -> None:
    result = await ask(EKS, change=STORIES | reserved("893Mi") | {"evictionHard": removal})
    assert (result.code, read_yaml(result.out)["evictionHard"]) == (0, printed)


async def test_configz_wins_over_the_kubelets_file(ask: Site) -> None:
    result = await ask(EKS, PIN, file=HEADER)
    assert read_yaml(result.out) == HEADER | EKS_PINNED


@pytest.mark.parametrize(
    "file",
    [None, {"kubelet-arg": ["max-pods=50"]}, HEADER | {"kubeReserved": {"memory": "much"}}],
    ids=["missing", "partial", "invalid"],
)
async def test_nothing_is_derived_from_unknown_settings(ask: Site, file: Any) -> None:
    result = await ask(None, file=file)
    assert (result.code, result.out, "settings are not known" in result.err) == (1, "", True)


async def test_nothing_is_derived_from_a_file_that_a_drop_in_overrides(ask: Site) -> None:
    """The output would replace that drop-in file, and lack its settings."""
    result = await ask(None, file=HEADER, change={"maxPods": 5}, static_cpus=True)
    assert (result.code, result.out, "has exclusive CPUs" in result.err) == (1, "", True)


async def test_a_file_has_the_default_thresholds(ask: Site) -> None:
    result = await ask(None, PIN, file=HEADER)
    assert read_yaml(result.out) == HEADER | STORIES | PINNED["kubeadm"][1]
    assert "/nodes/n1/proxy/configz" in result.err.partition("Confirm")[2]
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
