"""Vendors' device plugins, as personas in processes of their own, behind numaplace on the real kubelet."""

import os
import random
import signal
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import pytest
from harness.backend import Rejected, Tools
from harness.flows import run_one_by_one
from harness.kubelet import KubeletOptions
from harness.kubelet_restarts import assert_as_soon, devices_after_start, seen_start
from harness.logs import LogKeeper
from harness.personas import SPREAD, PersonaSite, persona_site
from harness.pods import Pod, unique
from harness.report import Report
from personas import INTEL, NVIDIA, SRIOV, VENDORS, Vendor

RESTARTS = int(os.environ.get("NUMAPLACE_RELAY_RESTARTS", "4"))
"""Of each party in the random order: the kubelet, a persona, numaplace."""


@pytest.fixture(scope="module")
def site(tools: Tools, scratch: Path, logs: LogKeeper) -> Iterator[PersonaSite]:
    with persona_site(tools, scratch, logs=logs, options=KubeletOptions()) as site:
        yield site


@pytest.fixture(autouse=True)
def _no_pods_left(request: pytest.FixtureRequest) -> Iterator[None]:
    yield
    if "site" in request.fixturenames:
        request.getfixturevalue("site").node.clear()


def one_of_each() -> Pod:
    return Pod.of(unique("each"), {vendor.resource: 1 for vendor in VENDORS.values()})


@pytest.mark.parametrize("policy", ["none", "best-effort", "single-numa-node"])
def test_pods_get_the_devices_of_all_six(tools: Tools, scratch: Path, logs: LogKeeper, policy: str) -> None:
    options = KubeletOptions(topology_manager_policy=policy)
    with persona_site(tools, scratch, logs=logs, options=options) as site:
        run_one_by_one(site.node, [one_of_each() for _ in range(len(SPREAD) // 2)])
        placed = (NVIDIA, SRIOV, INTEL)
        pair = Pod.of(unique("pair"), {vendor.resource: 2 for vendor in placed})
        run_one_by_one(site.node, [pair])
        if policy == "single-numa-node":
            assert len(set.union(*(site.nodes_of(pair, vendor) for vendor in (NVIDIA, SRIOV)))) == 1
        (serving,) = {one["state"] for one in site.daemon.page("/relay")["resources"]}
        assert serving == "serving"


def test_the_strategy_decides(site: PersonaSite) -> None:
    pods = [Pod.of(unique("one"), {NVIDIA.resource: 1}) for _ in range(4)]
    run_one_by_one(site.node, pods)
    nodes = [site.nodes_of(pod, NVIDIA) for pod in pods]
    assert Counter(frozenset(one) for one in nodes) == {frozenset({0}): 2, frozenset({1}): 2}


def restart_kubelet(site: PersonaSite) -> None:
    site.node.kubelet.stop()
    site.node.kubelet.start()


def restart_persona(site: PersonaSite, name: str, number: signal.Signals) -> None:
    """Send a signal, and wait for the next process. Pods that come meanwhile: test_relay_life.py."""
    persona = site.personas[name]
    exits = {name: len(persona.exits)}
    persona.signal(number)
    site.wait_back(exits)


def restart_numaplace(site: PersonaSite, *, killed: bool) -> Mapping[str, int]:
    """Return the exits so far of the personas that do not survive it."""
    exits = {name: len(one.exits) for name, one in site.personas.items() if one.vendor.stream_closed}
    site.daemon.kill() if killed else site.daemon.terminate()
    site.daemon.start()
    return exits


def test_the_kubelet_restarts(site: PersonaSite) -> None:
    before = {name: len(one.exits) for name, one in site.personas.items()}
    restart_kubelet(site)
    # Pods that come at once are in test_restarts_in_random_order: they may be there before any plugin.
    site.wait_full()
    pod = one_of_each()
    site.node.create(pod)
    assert site.outcome(pod) is None
    assert {name: len(one.exits) for name, one in site.personas.items()} == before


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
@pytest.mark.parametrize("name", VENDORS)
def test_a_vendor_restarts(site: PersonaSite, name: str, number: signal.Signals) -> None:
    site.wait_full()
    restart_persona(site, name, number)
    site.wait_full()
    pod = one_of_each()
    site.node.create(pod)
    assert site.outcome(pod) is None


@pytest.mark.parametrize("killed", [False, True])
def test_numaplace_restarts(site: PersonaSite, killed: bool) -> None:
    pod = one_of_each()
    run_one_by_one(site.node, [pod])
    exits = restart_numaplace(site, killed=killed)
    site.daemon.wait_ready()
    site.wait_back(exits)
    site.wait_full()
    after = one_of_each()
    site.node.create(after)
    assert site.outcome(after) is None


@pytest.fixture
def direct(tools: Tools, scratch: Path, logs: LogKeeper) -> Mapping[str, Sequence[float]]:
    """How soon after its starts a kubelet has devices of each resource without numaplace, in seconds."""
    with persona_site(tools, scratch, logs=logs, options=KubeletOptions(), relayed=False) as site:
        return devices_after_start(site)


@pytest.mark.timeout(180 + 15 * RESTARTS)
def test_restarts_in_random_order(
    direct: Mapping[str, Sequence[float]], site: PersonaSite, report: Report
) -> None:
    """Pods run if the kubelet has devices; after its start it has them as soon as without numaplace.

    Refusals while numaplace is away are counted.
    """
    chance = random.Random(14)
    turns = [party for party in ("kubelet", "vendor", "numaplace") for _ in range(RESTARTS)]
    chance.shuffle(turns)
    refused: Counter[str] = Counter()
    relayed: dict[str, list[float]] = {}

    def outcome(vendor: Vendor) -> Rejected | None:
        pod = Pod.of(unique("one"), {vendor.resource: 1})
        site.node.create(pod)
        return site.outcome(pod)

    def judge(refusal: Rejected | None, party: str) -> None:
        if refusal is not None:
            refused[party] += 1
            report.lines.append(f"relay, {party}: {refusal.reason}: {refusal.message}")

    for party in turns:
        site.wait_full()
        name = chance.choice(list(VENDORS))
        vendor = VENDORS[name]
        if party == "kubelet":
            pod = Pod.of(unique("one"), {vendor.resource: 1})
            with seen_start(site) as starts:
                restart_kubelet(site)
                site.node.create(pod)
                refusal = site.outcome(pod)
                site.wait_full()
            for resource, seconds in starts[0].devices.items():
                relayed.setdefault(resource, []).append(seconds)
            had = starts[0].had_devices(vendor.resource, pod.name)
            judge(refusal, party if had else f"{party}, before it had devices")
        elif party == "vendor":
            restart_persona(site, name, chance.choice((signal.SIGTERM, signal.SIGKILL)))
            site.wait_full()
            judge(outcome(vendor), party)
        else:
            exits = restart_numaplace(site, killed=chance.random() < 0.5)
            judge(outcome(vendor), "numaplace, while away")
            site.daemon.wait_ready()
            site.wait_back(exits)
            site.wait_full()
            judge(outcome(vendor), party)
        site.node.clear()
    site.wait_full()
    report.lines.append(f"relay, {RESTARTS} restarts of each party: pods refused {dict(refused)}")
    assert refused["vendor"] == refused["kubelet"] == refused["numaplace"] == 0
    assert_as_soon(relayed, direct)
