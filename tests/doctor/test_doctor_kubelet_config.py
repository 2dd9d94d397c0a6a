"""What the kubelet's configuration says, where it is found, and whether a kubelet starts with it."""

import os
from dataclasses import replace
from functools import partial
from pathlib import Path
from textwrap import indent
from typing import Any

import pytest
from any_text import any_text
from doctor_site import Patient, Report
from hypothesis import given
from hypothesis import strategies as st
from numaplace.adapters.kubelet.config.distributions import DISTRIBUTIONS, Distribution
from numaplace.adapters.kubelet.config.read import KubeletSettings, read_kubelet_config, settings_of
from numaplace.adapters.kubelet.config.validation import refusals
from numaplace.api.steering import Kubelet, Steering
from numaplace.doctor.checks.kubelet_config import kubelet_config
from numaplace.doctor.facts import DaemonFact
from numaplace.doctor.findings import Finding, Level
from yaml_text import read_yaml

ALIGNED = {"topologyManagerPolicy": "best-effort"}


@pytest.mark.parametrize("policy", ["best-effort", "restricted", "single-numa-node"])
async def test_under_an_aligning_policy_the_kubelet_chooses(running: Patient, policy: str) -> None:
    running.kubelet_file(topologyManagerPolicy=policy, topologyManagerScope="pod")
    report = await running.examine()
    report.one("kubelet-config", Level.OK, "topology-manager-aligns", f"policy {policy}, scope pod")
    assert {one.check for one in report.worse_than_ok() if one.level is Level.PROBLEM} <= {"steering"}


async def test_a_file_that_is_no_kubelet_configuration(running: Patient) -> None:
    running.kubelet_file(kind="Pod")
    report = await running.examine()
    assert (
        "--kubelet-config" in report.problem("kubelet-config", "file-invalid", "KubeletConfiguration").advice
    )
    for text in (b"a: [", b"\xff", b"a: 2024-13-45", b"[" * 5000, b"a: !!bool x", b"a: !!timestamp x"):
        (running.site.root / "kubelet.yaml").write_bytes(text)
        report = await running.examine()
        report.problem("kubelet-config", "file-invalid", "YAML")


RESTRICTED = "kind: KubeletConfiguration\ntopologyManagerPolicy: restricted\n"


@pytest.mark.parametrize(
    "text",
    [
        f"kind: InitConfiguration\n---\n{RESTRICTED}",
        f"kind: ConfigMap\ndata:\n  kubelet: |\n{indent(RESTRICTED, '    ')}",
        '{"kubeletconfig": {"topologyManagerPolicy": "restricted", "syncFrequency": "1m0s"}}',
    ],
    ids=["kubeadm", "kubelet-config", "configz"],
)
async def test_a_file_with_the_configuration_inside(running: Patient, text: str) -> None:
    file = running.site.root / "theirs.yaml"
    file.write_text(text)
    report = await running.examine(kubelet={"configFile": str(file)})
    report.one("kubelet-config", Level.OK, "topology-manager-aligns", "restricted")


async def test_an_object_with_a_part_of_the_configuration(patient: Patient) -> None:
    """OpenShift adds its own reservations: what a kubelet would refuse of this alone says nothing."""
    part = {
        "cpuManagerPolicy": "static",
        "memoryManagerPolicy": "Static",
        "reservedMemory": [{"numaNode": 0, "limits": {"memory": "1124Mi"}}],
    }

    async def findings(**more: Any) -> Report:
        file = patient.kubelet_file("theirs.yaml", kind="KubeletConfig", spec={"kubeletConfig": part | more})
        return await patient.examine(kubelet={"configFile": str(file)})

    report = await findings()
    report.one(
        "kubelet-config", Level.OK, "topology-manager-policy-none", "CPU manager static", "only a part"
    )
    assert not report.of("kubelet-config", Level.PROBLEM)
    (await findings(systemReserved={"memory": "2Gi"})).problem(
        "kubelet-config", "setting-invalid", "reservedMemory"
    )


STATIC_CPUS = "cpuManagerPolicy: static, reservedSystemCPUs: '0'"
STATIC_MEMORY = "memoryManagerPolicy: Static, reservedMemory: [{numaNode: 0, limits: {memory: 484Mi}}]"
EKS = "kind: NodeConfig\nspec: {kubelet: {config: {%s}}}"
TALOS = "machine: {type: worker, kubelet: {extraConfig: {%s}}}"


@pytest.mark.parametrize(
    ("text", "invalid"),
    [
        (EKS % STATIC_CPUS, "ReservedCgroup"),
        (EKS % f"{STATIC_CPUS}, systemReservedCgroup: '', kubeReservedCgroup: null", ""),
        (EKS % STATIC_MEMORY, ""),
        (EKS % f"{STATIC_MEMORY}, kubeReserved: {{memory: 1Gi}}", "reservedMemory"),
        (TALOS % f"cpuManagerPolicy: static, {STATIC_MEMORY}", ""),
        (TALOS % STATIC_MEMORY.replace("484Mi", "1Gi"), "reservedMemory"),
        (TALOS % "cpuManagerPolicy: static, systemReserved: {memory: 2Gi}", "cpuManagerPolicy"),
        ("kind: NodeConfig\nspec: {kubelet: {flags: [--max-pods=many]}}", "maxPods"),
        ("kubelet --cpu-manager-policy static", "cpuManagerPolicy"),
        ("kubelet --cpu-manager-policy static --config /elsewhere", ""),
        ("kind: KubeletConfiguration\n---\nnodeRegistration: {kubeletExtraArgs: {max-pods: x}}", "maxPods"),
    ],
)
async def test_flags_and_each_distributions_defaults_count(patient: Patient, text: str, invalid: str) -> None:
    file = patient.site.root / "theirs.yaml"
    file.write_text(text)
    report = await patient.examine(kubelet={"configFile": str(file)})
    problems = report.of("kubelet-config", Level.PROBLEM)
    assert bool(problems) is bool(invalid), problems
    assert all(one.code == "setting-invalid" and invalid in f"{one.summary} {one.advice}" for one in problems)


@pytest.mark.parametrize(
    ("gate", "marker", "named"),
    [("GatewayAPI", "tmp", False), ("Example", "etc/machine-config-daemon", False), ("Example", "tmp", True)],
)
async def test_openshifts_gates_are_no_problem_and_no_gate_hides_another_one(
    patient: Patient, gate: str, marker: str, named: bool
) -> None:
    patient.host.tree.directory(f"proc/1/root/{marker}")
    patient.kubelet_file(featureGates={gate: True, "NodeSwap": False}, cpuManagerPolicy="static")
    report = await patient.examine()
    report.problem("kubelet-config", "setting-invalid", "CPU reservation")
    gates = [
        (one.level, one.code, gate in one.summary)
        for one in report.findings
        if "featureGates." in one.summary
    ]
    assert (
        gates
        == [(Level.PROBLEM, "setting-invalid", True), (Level.WARNING, "setting-may-be-invalid", False)]
        * named
    )


async def test_a_state_file_of_another_policy(patient: Patient) -> None:
    root = patient.site.load().config.kubelet.pod_resources_socket.parent.parent
    (await patient.examine()).one(
        "kubelet-config", Level.UNKNOWN, "state-files-unreadable", "cpu_manager_state"
    )
    (root / "cpu_manager_state").write_text('{"policyName":"none","defaultCpuSet":"","checksum":1353318690}')
    (await patient.examine()).one("kubelet-config", Level.OK, "state-files-valid", "cpu_manager_state")
    patient.kubelet_file(cpuManagerPolicy="static", reservedSystemCPUs="0")
    found = (await patient.examine()).problem("kubelet-config", "state-file-conflict", "cpu_manager_state")
    assert f"delete {root}/cpu_manager_state" in found.advice
    async with patient.kubelet:
        (await patient.examine()).warning("kubelet-config", "state-file-conflict", "cpu_manager_state")


async def test_the_printed_kubelet_options_have_numaplaces_weights(running: Patient) -> None:
    async def finding(version: str, **keys: Any) -> Finding:
        running.kubelet_file(topologyManagerPolicy="restricted", **keys)
        facts = await running.facts(strategy="least-allocated", weights={"cpu": 0, "nvidia.com/gpu": 5})
        found = kubelet_config(replace(facts, kubelet_program=version))
        return next(one for one in found if "numa-allocation-strategy" in one.summary)

    assert "with kubelet 1.38" in (await finding("v1.37.2")).summary
    keys = read_yaml("{" + (await finding("v1.38.0")).summary.partition("itself: ")[2] + "}")
    options = keys["topologyManagerPolicyOptions"]
    assert options["numa-score-weights"] == "cpu=0,intel.com/vf=1,memory=1,nvidia.com/gpu=5"
    same = await finding("v1.38.0", **keys)
    assert (same.level, same.code) == (Level.OK, "strategy-in-use")
    assert "needs kubelet 1.38, not 1.37" in (await finding("v1.37.2", **keys)).summary
    del options["numa-score-weights"]
    differing = await finding("", **keys)
    assert (differing.level, differing.code) == (Level.WARNING, "strategy-differs")
    assert "not scored: intel.com/vf, nvidia.com/gpu" in differing.detail


def test_flags_are_valid_values(patient: Patient) -> None:
    flags = "--feature-gates=MemoryQoS=false --feature-gates=AllBeta=t --memory-manager-policy=Static "
    flags += "--reserved-memory 0:memory=1Gi,hugepages-1Gi=2Gi;1:memory=1Gi --reserved-memory=2:memory=1Gi"
    patient.host.tree.file("proc/77/comm", "kubelet")
    patient.host.tree.file("proc/77/cmdline", "\0".join(("kubelet", *flags.split())))
    procfs = patient.host.roots.procfs
    fact = read_kubelet_config(
        file=None, directory=None, procfs=procfs, socket=Path("/none"), listener=lambda _: 77
    )
    assert not list(refusals(fact.document))
    assert fact.document["featureGates"] == {"MemoryQoS": False, "AllBeta": True}
    assert [entry["numaNode"] for entry in fact.document["reservedMemory"]] == [0, 1, 2]


async def test_a_policy_that_no_kubelet_has(running: Patient) -> None:
    running.kubelet_file(topologyManagerPolicy="strict")
    report = await running.examine()
    assert "single-numa-node" in report.problem("kubelet-config", "policy-invalid", "'strict'").advice


@pytest.mark.parametrize(
    ("keys", "word", "advice"),
    [
        ({"cpuManagerPolicy": "static"}, "CPU reservation", "reservedSystemCPUs"),
        (
            {"cpuManagerPolicy": "static", "kubeReserved": {"cpu": "0"}},
            "CPU reservation",
            "kubeReserved",
        ),
        ({"cpuManagerPolicy": "Static"}, 'invalid value "Static"', "correct cpuManagerPolicy"),
        (
            {
                "cpuManagerPolicy": "static",
                "reservedSystemCPUs": "0",
                "cpuManagerPolicyOptions": {"strict-cpu-reservation": "yes"},
            },
            "invalid value 'yes'",
            "correct or remove the option",
        ),
        ({"memoryManagerPolicy": "static"}, 'invalid value "static"', "correct memoryManagerPolicy"),
        ({"memoryManagerPolicy": "Static"}, "reservedMemory: memory adds up to 0", "evictionHard"),
        (
            {**ALIGNED, "topologyManagerPolicyOptions": {"prefer-far": "true"}},
            "prefer-far",
            "correct or remove the option",
        ),
        (
            {**ALIGNED, "topologyManagerPolicyOptions": {"numa-allocation-strategy": "most-allocated"}},
            "TopologyManagerPolicyAlphaOptions",
            "set its gate",
        ),
    ],
)
async def test_a_kubelet_that_does_not_start_with_it(
    patient: Patient, keys: dict[str, Any], word: str, advice: str
) -> None:
    patient.kubelet_file(**keys)
    report = await patient.examine()
    assert advice in report.problem("kubelet-config", "setting-invalid", word).advice
    async with patient.kubelet:
        running = await patient.examine()
    assert (
        "name the file that it runs with" in running.warning("kubelet-config", "setting-invalid", word).advice
    )


@pytest.mark.parametrize(
    "keys",
    [
        {"cpuManagerPolicy": "static", "reservedSystemCPUs": "0-1"},
        {"cpuManagerPolicy": "static", "systemReserved": {"cpu": "500m"}},
        {"topologyManagerPolicyOptions": {"prefer-closest-numa-nodes": "true"}},
    ],
)
async def test_what_a_kubelet_starts_with(patient: Patient, keys: dict[str, Any]) -> None:
    patient.kubelet_file(**keys)
    report = await patient.examine()
    assert not report.of("kubelet-config", Level.PROBLEM)


async def test_a_switched_off_api(running: Patient) -> None:
    running.kubelet_file(featureGates={"KubeletPodResourcesGetAllocatable": False})
    report = await running.examine()
    assert "remove these gates" in report.problem("kubelet-config", "pod-resources-disabled").advice


async def test_a_file_that_the_running_kubelet_does_not_have(running: Patient) -> None:
    """PodResources of this kubelet shows no CPUs, so its CPU manager is not static."""
    running.kubelet_file(cpuManagerPolicy="static", reservedSystemCPUs="0")
    report = await running.examine()
    found = report.warning("kubelet-config", "running-policy-differs", "cpuManagerPolicy", "not static")
    assert "restart the kubelet" in found.advice


@pytest.mark.parametrize(
    ("changes", "why"),
    [({"followCPUs": False}, "followCPUs is false"), ({"cluster": {"enabled": False}}, "cluster.enabled is")],
)
async def test_cpus_apart_from_devices(running: Patient, changes: dict[str, Any], why: str) -> None:
    running.kubelet_file(cpuManagerPolicy="static", reservedSystemCPUs="0")
    report = await running.examine(strategy="most-allocated", **changes)
    found = report.warning("kubelet-config", "cpus-not-aligned", why)
    assert "best-effort" in found.advice
    assert "followCPUs" in found.advice


async def test_devices_that_follow_the_cpus(running: Patient) -> None:
    running.kubelet_file(cpuManagerPolicy="static", reservedSystemCPUs="0")
    report = await running.examine(cluster={"enabled": "auto"}, strategy="most-allocated")
    report.one("kubelet-config", Level.OK, "devices-follow-cpus")
    assert not report.with_code("kubelet-config", "spread-reduced")


@pytest.mark.parametrize(
    ("changes", "advice"),
    [
        ({}, "set followCPUs: false and weights: {cpu: 0};"),
        ({"weights": "cpu=0"}, "set followCPUs: false;"),
        ({"followCPUs": False}, "set weights: {cpu: 0};"),
        ({"followCPUs": False, "weights": {"cpu": 0}}, ""),
        ({"strategy": "none"}, ""),
        ({"cluster": {"enabled": False}, "weights": {"cpu": 0}}, ""),
    ],
)
async def test_least_allocated_beside_cpus_that_nobody_aligns(
    running: Patient, changes: dict[str, Any], advice: str
) -> None:
    running.kubelet_file(cpuManagerPolicy="static", reservedSystemCPUs="0")
    settings = {"strategy": "least-allocated", "cluster": {"enabled": "auto"}, **changes}
    found = (await running.examine(**settings)).with_code("kubelet-config", "spread-reduced")
    assert [advice in one.advice for one in found] == [True] * bool(advice)


@pytest.mark.parametrize(
    ("policy", "changes", "named"),
    [
        ("None", {"weights": "cpu=2,memory=5,hugepages-1Gi=3"}, ["hugepages-1Gi=3", "memory=5"]),
        ("None", {"weights": "cpu=2,memory=0"}, []),
        ("Static", {"weights": "memory=5"}, []),
        ("None", {"weights": "memory=5", "nri": {"mode": "exclusive", "memory": "prefer"}}, []),
        ("None", {"weights": "memory=5", "nri": {"mode": "follow", "memory": True}}, ["memory=5"]),
    ],
)
async def test_a_weight_for_memory_that_has_no_score(running, policy, changes, named):
    running.kubelet_file(memoryManagerPolicy=policy)
    found = (await running.examine(**changes)).with_code("kubelet-config", "weight-without-effect")
    assert sorted(weight for one in found for weight in one.summary.partition(": ")[2].split(", ")) == named


async def test_under_an_aligning_policy_cpus_are_where_the_devices_are(running: Patient) -> None:
    running.kubelet_file(
        cpuManagerPolicy="static", reservedSystemCPUs="0", topologyManagerPolicy="restricted"
    )
    report = await running.examine(strategy="least-allocated")
    assert not [one for one in report.findings if "CPUs" in one.summary and one.check == "kubelet-config"]


async def test_the_running_kubelets_command_line_counts(running: Patient) -> None:
    """The file that it names, its drop-ins in the order of their names, and flags over all."""
    base = running.kubelet_file(
        "base.yaml", topologyManagerPolicy="restricted", featureGates={"A": True}, cpuManagerPolicy="none"
    )
    (running.site.root / "conf.d").mkdir()
    running.kubelet_file("conf.d/20.conf", topologyManagerScope="pod", featureGates={"B": True})
    running.kubelet_file("conf.d/10.conf", topologyManagerScope="container", memoryManagerPolicy="Static")
    running.kubelet_file("conf.d/30.txt", topologyManagerPolicy="none")
    words = (
        "/usr/bin/kubelet",
        f"--config={base}",
        "--config-dir",
        str(running.site.root / "conf.d"),
        "--topology_manager_policy=single-numa-node",
        "--feature-gates=A=false,C=true",
        "--v=2",
    )
    # The emulated kubelet listens in this process; one that only has its name does not count.
    running.host.tree.file(f"proc/{os.getpid()}/comm", "kubelet")
    running.host.tree.file(f"proc/{os.getpid()}/cmdline", "\0".join(words) + "\0")
    running.host.tree.file("proc/9/comm", "kubelet")
    running.host.tree.file("proc/9/cmdline", "kubelet\0--topology-manager-policy=none\0")
    fact = (await running.facts()).kubelet
    assert fact.settings is not None
    assert (fact.settings.policy, fact.settings.scope) == ("single-numa-node", "pod")
    assert fact.settings.memory_policy == "Static"
    assert fact.settings.gates == {"A": False, "B": True, "C": True}
    assert [source.rpartition("/")[2] for source in fact.sources[:3]] == ["base.yaml", "10.conf", "20.conf"]
    assert f"process {os.getpid()}" in fact.sources[3]


def test_a_kubelet_with_flags_only(patient: Patient) -> None:
    patient.host.tree.file("proc/77/comm", "kubelet")
    patient.host.tree.file("proc/77/cmdline", "kubelet\0--cpu-manager-policy=static\0")
    fact = read_kubelet_config(
        file=None,
        directory=None,
        procfs=patient.host.roots.procfs,
        socket=Path("/nowhere"),
        usual_file=patient.kubelet_file(),
        listener=lambda _: 77,
    )
    assert fact.settings == KubeletSettings(cpu_policy="static")
    assert fact.sources == ("the command line of process 77",)


def test_the_flags_of_another_kubelet_do_not_count(patient: Patient) -> None:
    """A machine with several kubelets: each has its own file."""
    file = patient.kubelet_file(topologyManagerPolicy="restricted")
    other = patient.kubelet_file("other.yaml", topologyManagerPolicy="none")
    for process, config in ((5, other), (7, file)):
        patient.host.tree.file(f"proc/{process}/comm", "kubelet")
        patient.host.tree.file(
            f"proc/{process}/cmdline", f"kubelet\0--config={config}\0--topology-manager-scope=of-{process}\0"
        )

    def settings(listener: int) -> KubeletSettings | None:
        return read_kubelet_config(
            file=file,
            directory=None,
            procfs=patient.host.roots.procfs,
            socket=Path("/nowhere"),
            listener=lambda _: listener,
        ).settings

    assert settings(7) == KubeletSettings("restricted", "of-7")
    assert settings(5) == KubeletSettings("restricted")
    assert settings(0) == KubeletSettings("restricted")


def test_links_that_a_process_names_are_not_followed(patient: Patient) -> None:
    link = patient.site.root / "link.yaml"
    link.symlink_to(patient.kubelet_file(topologyManagerPolicy="restricted"))
    patient.host.tree.file("proc/7/comm", "kubelet")
    patient.host.tree.file("proc/7/cmdline", f"kubelet\0--config={link}\0")
    look = partial(
        read_kubelet_config,
        directory=None,
        procfs=patient.host.roots.procfs,
        socket=Path("/nowhere"),
        listener=lambda _: 7,
    )
    assert look(file=None).settings is None
    assert look(file=link).settings == KubeletSettings("restricted"), "the user may name a link"


async def test_a_file_that_was_changed_after_the_kubelets_start(running: Patient) -> None:
    file = running.kubelet_file(topologyManagerPolicy="restricted")
    os.utime(file, None)
    os.utime(running.kubelet.device_plugins_dir / "kubelet.sock", (1, 1))
    report = await running.examine()
    assert "restart the kubelet" in report.warning("kubelet-config", "file-changed", str(file)).advice


def test_a_gate_that_is_not_named_follows_the_group() -> None:
    settings = settings_of({"featureGates": {"AllAlpha": True, "AllBeta": False, "Named": False, "On": True}})
    assert (settings.alpha("Named"), settings.alpha("Other")) == (False, True)
    assert (settings.beta("On"), settings.beta("Other")) == (True, False)
    plain = KubeletSettings()
    assert (plain.alpha("Other"), plain.beta("Other")) == (False, True)


@pytest.mark.parametrize(
    ("cpu", "reserves"),
    [("500m", True), (1, True), ("0", False), ("0m", False), ("0.0", False), (None, False)],
)
def test_only_an_amount_above_zero_reserves_cpus(cpu: object, *, reserves: bool) -> None:
    settings = settings_of({"systemReserved": {"cpu": cpu, "memory": "1Gi"}})
    assert bool(settings.reserved_millicores) is reserves


JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | any_text(max_size=5),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(any_text(max_size=5), inner, max_size=2),
    max_leaves=4,
)
KEYS = st.sampled_from(
    [
        "topologyManagerPolicy",
        "topologyManagerPolicyOptions",
        "featureGates",
        "systemReserved",
        "reservedMemory",
    ]
)


@given(st.dictionaries(KEYS, JSON))
def test_any_document_can_be_read(document: dict[str, Any]) -> None:
    assert isinstance(settings_of(document), KubeletSettings)


@pytest.mark.parametrize(
    ("policy", "code", "value"),
    [
        ("none", "topology-manager-policy-none", "policy none"),
        ("restricted", "topology-manager-aligns", "scope pod"),
    ],
)
async def test_a_configuration_that_only_the_daemon_knows(running, policy, code, value):
    """In the daemon's pod no file may be seen, while the daemon has it from configz."""
    running.kubelet_file().unlink()
    facts = await running.facts()
    page = Steering("auto", Kubelet(policy=policy, scope="pod", source="configz"))
    (found,) = kubelet_config(replace(facts, daemon=DaemonFact("http://x", 200, steering=page)))
    assert (found.level, found.code) == (Level.OK, code)
    assert value in found.summary
    assert "configz" in found.detail
    (unknown,) = kubelet_config(facts)
    assert (unknown.level, unknown.code) == (Level.UNKNOWN, "file-unreadable")


async def test_drop_in_files_alone_are_read(running: Patient) -> None:
    """K3s has no other: --kubelet-config-dir is enough."""
    folder = running.site.root / "kubelet.conf.d"
    folder.mkdir()
    running.kubelet_file("kubelet.conf.d/00-defaults.conf", topologyManagerPolicy="best-effort")
    running.kubelet_file("kubelet.conf.d/90-numa.conf", topologyManagerPolicy="restricted")
    reach = {"kubelet_directory": folder, "usual_kubelet_file": running.site.root / "missing"}
    report = await running.examine(reach=reach)
    report.one("kubelet-config", Level.OK, "topology-manager-aligns", "restricted")


@pytest.mark.parametrize("distribution", DISTRIBUTIONS, ids=lambda one: one.name)
async def test_advice_says_how_a_setting_is_changed_on_this_distribution(
    patient: Patient, distribution: Distribution
) -> None:
    patient.kubelet_file(cpuManagerPolicy="static")
    patient.host.tree.directory(f"proc/1/root{distribution.marker}")
    report = await patient.examine()
    problem = report.problem("kubelet-config", "setting-invalid")
    assert problem.advice.endswith(f". On {distribution.name}: {distribution.change}")


async def test_a_misspelt_key_is_named(running: Patient) -> None:
    """A kubelet starts without it."""
    running.kubelet_file(cpumanagerPolicy="static")
    (found,) = (one for one in (await running.examine()).worse_than_ok() if one.check == "kubelet-config")
    assert found.code == "key-unknown"
    assert all(key in found.summary for key in ("cpumanagerPolicy", '"cpuManagerPolicy"'))


@pytest.mark.parametrize(
    ("file", "text"),
    [
        (
            "var/snap/microk8s/current/args/kubelet",
            "--root-dir=${SNAP_COMMON}/var/lib/kubelet\n# ours\n--topology-manager-policy=restricted\n",
        ),
        ("etc/rancher/k3s/config.yaml", "kubelet-arg: [topology-manager-policy=restricted, v=2]"),
        ("etc/rancher/rke2/config.yaml.d/90-numa.yaml", 'kubelet-arg+: "topology-manager-policy=restricted"'),
        (
            "etc/systemd/system/k3s-agent.service",
            "ExecStart=/bin/k3s agent \\\n\t'--kubelet-arg=topology-manager-policy=restricted' \\\n",
        ),
    ],
)
async def test_a_kubelet_that_is_a_part_of_another_program(patient: Patient, file: str, text: str) -> None:
    """Its flags are in that program's files, and count more than drop-in files."""
    patient.host.tree.file(f"proc/1/root/{file}", text)
    folder = patient.site.root / "kubelet.conf.d"
    folder.mkdir()
    patient.kubelet_file("kubelet.conf.d/00-defaults.conf", topologyManagerPolicy="best-effort")
    reach = {"kubelet_directory": folder, "usual_kubelet_file": patient.site.root / "missing"}
    report = await patient.examine(reach=reach)
    found = report.one("kubelet-config", Level.OK, "topology-manager-aligns", "restricted")
    assert found.detail.endswith(f"/{file}")


async def test_a_kubelet_with_another_root_directory(patient: Patient) -> None:
    patient.host.tree.directory("proc/1/root/var/lib/k0s/kubelet")
    found = (await patient.examine()).problem("pod-resources", "socket-unreachable")
    assert "/var/lib/k0s/kubelet/pod-resources" in found.advice


async def test_34_numa_nodes_of_which_two_have_memory(running: Patient) -> None:
    """GB200: each GPU may become 16 NUMA nodes for its MIG instances."""
    for node in range(2, 34):
        running.host.numa_node(node)
    options = {"max-allowable-numa-nodes": "34"}
    running.kubelet_file(
        topologyManagerPolicy="best-effort",
        topologyManagerPolicyOptions=options,
        memoryManagerPolicy="Static",
        reservedMemory=[{"numaNode": 0, "limits": {"memory": "100Mi"}}],
    )
    report = await running.examine()
    assert (
        "memoryManagerPolicy: None" in report.warning("numa", "memory-manager-limit-exceeded", "2^34").advice
    )
    assert not report.of("numa", Level.PROBLEM)


async def test_a_strategy_of_a_kubelet_whose_version_is_unknown(patient):
    patient.kubelet_file(
        **ALIGNED,
        topologyManagerPolicyOptions={"numa-allocation-strategy": "most-allocated"},
        featureGates={"TopologyManagerPolicyAlphaOptions": True},
    )
    (await patient.examine()).warning("kubelet-config", "strategy-support-unknown", "1.38")
