"""Whether steering can work on a node, and what the daemon says that it does."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from typing import Any

import pytest
import yaml
from doctor_site import GPU_ONLY, Patient, Report
from numaplace.api.codec import decode
from numaplace.api.steering import Breaker, Kubelet, NotWithheld, Steering, Withheld
from numaplace.cli.configuration.config import hints
from numaplace.config.schema import Config
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.model.podresources import Allocatable, DeviceBlock, MemoryBlock
from numaplace.doctor.checks.declared_requests import too_large
from numaplace.doctor.checks.steering import judged, reported
from numaplace.doctor.checks.steering_settings import obstacle
from numaplace.doctor.checks.table import examine
from numaplace.doctor.facts import DaemonFact, Facts
from numaplace.doctor.findings import Finding, Level

GPU = ResourceName("nvidia.com/gpu")


async def steered(patient: Patient, *, known: bool = True, **changes: Any) -> Facts:
    """Facts of a node whose daemon is told where the kubelet's configuration is, or not."""
    kubelet = {
        "devicePluginDirectory": str(patient.kubelet.device_plugins_dir),
        "podResourcesSocket": str(patient.kubelet.pod_resources_socket),
    }
    if known:
        kubelet["configFile"] = str(patient.site.root / "kubelet.yaml")
    return await patient.facts(kubelet=kubelet, **{"strategy": "least-allocated", **changes})


async def found(patient: Patient, keys: dict[str, Any], **changes: Any) -> Finding:
    """The first finding of the check on a kubelet with these keys."""
    patient.kubelet_file(**keys)
    return Report(examine(await steered(patient, **changes), CHECK)).findings[0]


def steering_only() -> Any:
    from numaplace.doctor.checks.table import CHECKS

    return {"steering": CHECKS["steering"]}


CHECK = steering_only()


@pytest.mark.parametrize(
    ("keys", "changes", "code", "value"),
    [
        ({"topologyManagerPolicy": "none"}, {}, "topology-manager-policy-none", "none"),
        ({"topologyManagerPolicy": "single-numa-node"}, {}, "steering-possible", "single-numa-node"),
        ({"topologyManagerPolicy": "best-effort"}, {"strategy": "none"}, "no-strategy", ""),
        (
            {"topologyManagerPolicy": "none"},
            {"steering": {"mode": "off"}},
            "topology-manager-policy-none",
            "none",
        ),
        (
            {
                "topologyManagerPolicy": "best-effort",
                "topologyManagerPolicyOptions": {"numa-allocation-strategy": "most-allocated"},
            },
            {},
            "kubelet-has-a-strategy",
            "numa-allocation-strategy",
        ),
        (
            {"topologyManagerPolicy": "restricted"},
            {
                "strategy": "most-allocated",
                "steering": {"requests": [{"nvidia.com/gpu": 1}], "trustRequests": True},
            },
            "steering-possible",
            "restricted",
        ),
        (
            {"topologyManagerPolicy": "best-effort"},
            {"steering": {"requests": [{"nvidia.com/gpu": 1}, {"nvidia.com/gpu": 2}]}},
            "steering-possible",
            "several sizes",
        ),
    ],
)
async def test_well_or_with_nothing_to_do(running, keys, changes, code, value):
    finding = await found(running, keys, **changes)
    assert (finding.level, finding.code, finding.advice) == (Level.OK, code, "")
    assert value in finding.summary


@pytest.mark.parametrize(
    ("keys", "changes", "code", "value", "advice"),
    [
        ({}, {"known": False}, "settings-missing", "restricted", "kubelet: {configFile: "),
        (
            {"cpuManagerPolicy": "static"},
            {},
            "policy-unknown",
            "another cpuManagerPolicy than static",
            "restart the kubelet",
        ),
        (
            {"featureGates": {"PodLevelResourceManagers": True}},
            {},
            "policy-unknown",
            "PodLevelResourceManagers",
            "strategy: none",
        ),
        ({"topologyManagerPolicyOptions": {"new": "true"}}, {}, "policy-unknown", "'new'", "strategy: none"),
    ],
)
async def test_what_keeps_it_off(running, keys, changes, code, value, advice):
    finding = await found(running, {"topologyManagerPolicy": "restricted", **keys}, **changes)
    assert (finding.level, finding.code) == (Level.PROBLEM, code)
    assert value in finding.summary
    assert advice in finding.advice


ONE_SIZE = {"requests": [{"nvidia.com/gpu": 1}]}
TWO_SIZES = {"requests": [{"nvidia.com/gpu": 1}, {"nvidia.com/gpu": 2}]}


@pytest.mark.parametrize(
    ("policy", "changes", "missing"),
    [
        ("restricted", {"known": False}, {"configFile", "requests", "trustRequests", "mode"}),
        ("restricted", {"steering": ONE_SIZE}, {"trustRequests"}),
        ("restricted", {"steering": TWO_SIZES}, {"trustRequests", "mode"}),
        ("single-numa-node", {"strategy": "most-allocated", "steering": ONE_SIZE}, {"trustRequests"}),
        ("single-numa-node", {"cluster": {"enabled": False}}, {"requests", "trustRequests", "mode"}),
        ("best-effort", {"steering": {**ONE_SIZE, "mode": "off"}}, {"mode"}),
    ],
)
async def test_all_missing_settings_are_listed_at_once_and_suffice(
    running: Patient, policy: str, changes: dict[str, Any], missing: set[str]
) -> None:
    finding = await found(running, {"topologyManagerPolicy": policy}, **changes)
    assert (finding.level, finding.code, policy in finding.summary) == (
        Level.PROBLEM,
        "settings-missing",
        True,
    )
    pasted = yaml.safe_load("\n".join(re.findall("`(.*?)`", finding.advice.replace("RESOURCE", GPU))))
    assert {key for section in pasted.values() for key in section} == missing
    fixed = {**changes, "known": True, "steering": {**changes.get("steering", {}), **pasted["steering"]}}
    assert (await found(running, {"topologyManagerPolicy": policy}, **fixed)).level is Level.OK


async def test_with_the_gate_no_requests_are_needed(running: Patient) -> None:
    keys, gate = {"topologyManagerPolicy": "restricted"}, {"serviceAccount": "numa/gate"}
    running.kubelet_file(**keys)
    assert obstacle((await steered(running, gate=gate)).config, "restricted") == ""
    findings = examine(await steered(running, gate=gate, known=False, resources=[]), CHECK)
    (finding,) = Report(findings).with_code("steering", "settings-missing")
    sections = [one.partition(":")[0] for one in re.findall("`(.*?)`", finding.advice)]
    assert (finding.level, sections) == (Level.PROBLEM, ["kubelet", "gate"])


def test_a_daemon_that_does_not_know_the_policy_gets_the_later_steps_too() -> None:
    advice = one(policy="", refusals=(("policy-unknown", "because"),)).advice
    assert all(key in advice for key in ("kubelet.configFile", "requests", "trustRequests", "mode: always"))


async def test_declared_requests_are_not_asked_for_again(running: Patient) -> None:
    config = (await steered(running, steering={**TWO_SIZES, "mode": "always"})).config
    page = response(policy="single-numa-node", refusals=(("other-requests-may-come", "because"),))
    (finding,) = reported(page, config, numa_nodes=2)
    assert finding.advice.startswith("set `steering: {trustRequests: true}`")


@pytest.mark.parametrize(("trusted", "hinted"), [(False, 1), (True, 0)])
async def test_config_check_says_that_declared_requests_do_not_suffice(
    patient: Patient, trusted: bool, hinted: int
) -> None:
    facts = await steered(patient, known=False, steering={**ONE_SIZE, "trustRequests": trusted})
    assert ["trustRequests: true" in hint for hint in hints(facts.config)] == [True] * hinted


async def test_it_needs_the_state(patient: Patient) -> None:
    finding = await found(patient, {"topologyManagerPolicy": "restricted"})
    assert (finding.level, finding.code) == (Level.WARNING, "state-unknown")
    assert "pod-resources" in finding.advice


async def test_a_kubelet_that_only_the_daemon_knows(running: Patient) -> None:
    """In the daemon's pod doctor sees no configuration, while the daemon may have it from configz."""
    facts = await steered(running)
    unseen = replace(facts, kubelet=replace(facts.kubelet, settings=None, problem="not seen"))
    alone = judged(unseen)
    assert alone is not None
    assert (alone.level, alone.code) == (Level.UNKNOWN, "policy-unknown")
    told = replace(unseen, daemon=DaemonFact("http://x", 200, steering=response()))
    assert judged(told) is None


def response(mode="auto", policy="restricted", version=None, refusals=(), **fields: Any) -> Steering:
    reasons = tuple(NotWithheld(code, text=text) for code, text in refusals)
    return Steering(mode, Kubelet(policy=policy, version=version), refusals=reasons, **fields)


def one(**fields: Any) -> Finding:
    (finding,) = reported(response(**fields), Config(), numa_nodes=2)
    return finding


def test_what_is_withheld_is_told() -> None:
    finding = one(withheld=(Withheld(GPU, (0, 1, 3)),), requests_source="seen", breaker=Breaker(trips=2))
    assert (finding.level, finding.code) == (Level.OK, "topology-withheld")
    assert "nvidia.com/gpu on NUMA 0-1,3" in finding.summary
    assert finding.detail == "requests: seen; the circuit breaker has opened 2 times"


def test_an_open_circuit_breaker_is_a_warning() -> None:
    finding = one(
        breaker=Breaker(open=True, seconds_left=41.5, trips=1),
        refusals=(("held-off-after-a-refusal", "refused: ns/p"),),
    )
    assert (finding.level, finding.code) == (Level.WARNING, "circuit-breaker-open")
    assert finding.summary.endswith("42 s more: refused: ns/p")
    assert "once" in finding.detail
    assert "steering.headroom" in finding.advice


def test_a_daemon_that_has_it_off() -> None:
    finding = one(mode="off")
    assert (finding.level, finding.code) == (Level.WARNING, "daemon-config-differs")


@pytest.mark.parametrize(
    "code", ["nothing-to-gain", "no-common-set", "unsafe", "a-reason-of-a-later-version"]
)
def test_reasons_that_pass_are_no_trouble(code: str) -> None:
    finding = one(refusals=((code, "because"),))
    assert (finding.level, finding.code, "because" in finding.summary) == (
        Level.OK,
        "transient-reasons",
        True,
    )


@pytest.mark.parametrize(
    ("code", "advice"),
    [
        ("policy-unknown", "nodes/configz"),
        ("several-sizes", "mode: always"),
        ("requests-unknown", "steering: {requests: "),
        ("nothing-steerable", "numaplace's resources"),
        ("mixed-strategies", "same strategy"),
        ("shared-cards", "relay.chooser"),
        ("too-many", "steering.requests"),
        ("failed", "report"),
    ],
)
def test_reasons_that_stay_are_warnings(code: str, advice: str) -> None:
    finding = one(policy="", refusals=((code, "because"),))
    assert (finding.level, finding.code, "because" in finding.summary) == (Level.WARNING, code, True)
    assert advice in finding.advice


def test_a_kubelet_that_is_known_and_not_predicted_is_not_asked_for_again() -> None:
    refusals = (("policy-unknown", "the feature gate X is not predicted"),)
    assert "kubelet.configFile" in one(policy="", refusals=refusals).advice
    assert "kubelet.configFile" not in one(policy="restricted", refusals=refusals).advice


async def test_what_cannot_be_predicted_is_told_once(running: Patient) -> None:
    """Doctor and the daemon come to the same conclusion."""
    running.kubelet_file(topologyManagerPolicy="best-effort", featureGates={"PodLevelResourceManagers": True})
    facts = await steered(running)
    page = response(refusals=(("policy-unknown", "because"),))
    told = replace(facts, daemon=DaemonFact("http://x", 200, steering=page))
    (problem,) = Report(examine(told, CHECK)).worse_than_ok()
    assert "PodLevelResourceManagers" in problem.summary


async def test_a_file_that_the_running_kubelet_has_not_read(running: Patient) -> None:
    running.kubelet_file(topologyManagerPolicy="restricted")
    facts = await steered(running)
    changed = replace(facts, kubelet=replace(facts.kubelet, changed="/etc/k.yaml"), daemon=None)
    finding = judged(changed)
    assert finding is not None
    assert (finding.level, "restart the kubelet" in finding.advice) == (Level.WARNING, True)
    told = replace(changed, daemon=DaemonFact("http://x", 200, steering=Steering("auto")))
    assert judged(told) is None


@pytest.mark.parametrize(
    ("request_", "said"),
    [
        ({GPU: 2, "cpu": 4, "memory": 4 << 30}, []),
        ({GPU: 3}, ["3 nvidia.com/gpu of 2"]),
        ({GPU: 1, "cpu": 5, "memory": 5 << 30}, ["5 cpu of 4", "5Gi memory of 4Gi"]),
        ({GPU: 1, "hugepages-1Gi": 1 << 30}, ["1Gi hugepages-1Gi of 0"]),
        ({"amd.com/gpu": 1}, ["1 amd.com/gpu of 0"]),
    ],
)
def test_requests_that_the_whole_node_cannot_hold(request_: dict[Any, int], said: list[str]) -> None:
    memory = tuple(MemoryBlock(ResourceName("memory"), 2 << 30, (node,)) for node in (0, 1))
    gpus = (DeviceBlock(GPU, (DeviceId("a"),), (0,)), DeviceBlock(GPU, (DeviceId("b"),), (1,)))
    findings = list(too_large([{GPU: 1}, request_], Allocatable(gpus, frozenset(range(4)), memory)))
    assert [one.summary.partition("node: ")[2].split(", ") for one in findings] == ([said] if said else [])
    assert all("steering.requests[1]" in one.summary for one in findings)


def test_cpus_and_memory_that_the_kubelet_does_not_count_by_numa_node_lack_nowhere() -> None:
    huge: dict[Any, int] = {GPU: 1, "cpu": 64, "memory": 1 << 40}
    assert not list(too_large([huge], Allocatable((DeviceBlock(GPU, (DeviceId("a"),)),))))


async def test_they_are_told_of_in_the_check(running: Patient) -> None:
    running.kubelet_file(topologyManagerPolicy="restricted")
    facts = await steered(running, steering={"requests": [{"nvidia.com/gpu": 1000}]})
    Report(examine(facts, CHECK)).warning("steering", "request-exceeds-capacity", "1000 nvidia.com/gpu")


def test_one_reason_for_several_resources_is_told_once() -> None:
    reasons = [
        {"reason": "several-sizes", "resources": ["b"], "text": "several sizes, x and y"},
        {"reason": "several-sizes", "resources": ["a"], "text": "several sizes, x and y"},
        {"reason": "several-sizes", "resources": ["c"], "text": "several sizes, x and z"},
        {"reason": "nothing-to-gain", "resources": [], "text": "nothing"},
    ]
    fact = decode(json.dumps({"mode": "auto", "refusals": reasons}), Steering)
    assert fact is not None
    assert [text for _, text in fact.reasons()] == [
        "a, b: several sizes, x and y",
        "c: several sizes, x and z",
        "nothing",
    ]


async def test_withheld_devices_are_not_called_broken(running: Patient) -> None:
    """The kubelet shows them without NUMA nodes; the host has them where they are."""
    running.kubelet_file(topologyManagerPolicy="none")
    async with running.site.serving(resources=GPU_ONLY):
        facts = await running.facts(resources=GPU_ONLY)
        capacity = facts.pod_resources.capacity
        assert capacity is not None
        bare = replace(capacity, devices=tuple(replace(block, nodes=()) for block in capacity.devices))
        withheld = replace(facts, pod_resources=replace(facts.pod_resources, capacity=bare))
        assert examine(withheld) == examine(facts)


async def test_a_kubelet_that_was_not_tested(running: Patient) -> None:
    running.kubelet_file(topologyManagerPolicy="restricted")
    page = response(version="v1.99.0", refusals=(("kubelet-not-tested", "x"),))

    async def told(**steering: Any) -> list[Finding]:
        facts = replace(
            await steered(running, steering=steering), daemon=DaemonFact("http://x", steering=page)
        )
        return [
            one for one in examine(facts) if one.code == "kubelet-not-tested" and "v1.99.0" in one.summary
        ]

    general, steers = await told()
    assert (general.check, general.level) == ("kubelet-config", Level.WARNING)
    assert (steers.check, steers.level) == ("steering", Level.PROBLEM)
    assert "steering.kubeletVersions" in steers.advice
    assert [one.check for one in await told(kubeletVersions=["1.99"])] == ["kubelet-config"]


async def test_steering_that_is_off_under_an_unknown_policy(patient):
    patient.kubelet_file().unlink()
    facts = await steered(patient, steering={"mode": "off"})
    Report(examine(facts, CHECK)).one("steering", Level.OK, "steering-off")


@pytest.mark.parametrize(
    ("gate", "level"), [({"serviceAccount": "n/gate"}, Level.PROBLEM), ({}, Level.WARNING)]
)
async def test_an_unknown_policy_is_a_problem_where_the_gate_is_installed(running, gate, level):
    running.kubelet_file().unlink()
    page = response(policy=None, refusals=(("policy-unknown", "403"),))
    facts = replace(await steered(running, gate=gate), daemon=DaemonFact("http://x", 200, steering=page))
    Report(examine(facts, CHECK)).one("steering", level, "policy-unknown", "403")


@pytest.mark.parametrize(
    ("changes", "level"),
    [
        ({}, Level.PROBLEM),
        ({"gate": {"serviceAccount": "n/gate", "marker": True}}, Level.PROBLEM),
        ({"nri": {"mode": "exclusive"}}, Level.OK),
    ],
)
async def test_a_strategy_without_resources_under_policy_none(running, changes, level):
    running.kubelet_file(topologyManagerPolicy="none")
    facts = await steered(running, resources=[], **changes)
    Report(examine(facts, CHECK)).one("steering", level, "no-resource")
