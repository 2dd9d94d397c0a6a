"""Steering on a kubelet of a version that was not tested."""

import re
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from cluster_site import NODE, env_of
from daemon_site import GPU, Served, Site, http_anywhere, until
from doubles.apiserver import FakeApiServer
from gated_site import gated_daemon, in_turn
from numaplace.core.model.names import MARKER
from numaplace.core.topology_manager.options import PolicyName
from steering_site import gpu_site, home, quiet, reasons, steering


@pytest.fixture
async def site(root: Path) -> AsyncIterator[Site]:
    made = gpu_site(root)
    async with made.kubelet:
        yield made


async def inactive(served: Served) -> list[str]:
    """Return the reasons in the gauge of the alert NumaplaceSteeringOff."""
    _, text = await served.page("/metrics")
    return re.findall(r'^numaplace_steering_inactive\{reason="(.*)"\} 1', text, re.MULTILINE)


@pytest.mark.parametrize(
    ("version", "allowed", "reason"),
    [
        ("v1.99.0", [], "kubelet-not-tested"),
        ("v1.99.0+k3s1", ["1.98"], "kubelet-not-tested"),
        ("v1.99.0", ["1.99"], ""),
        ("v1.37.9", [], ""),
    ],
)
async def test_a_kubelet_that_was_not_tested_is_steered_only_if_that_is_allowed(
    site: Site, api: FakeApiServer, version: str, allowed: list[str], reason: str
) -> None:
    api.objects.by_path[f"/api/v1/nodes/{NODE}"] = {"status": {"nodeInfo": {"kubeletVersion": version}}}
    settings = {"kubeletVersions": allowed}
    async with gated_daemon(site, env=env_of(site, api), steering=settings) as served:
        assert ("kubelet-not-tested" in reasons(served)) == bool(reason)
        assert await inactive(served) == ([reason] if reason else [])
        await in_turn(site, served, "p0", {GPU: 1})
        assert home(site, await in_turn(site, served, "p1", {GPU: 1})) == ({0} if reason else {1})
        status = served.steering_status
        assert status is not None
        assert status.known.version == version


@pytest.mark.parametrize(
    ("policy", "changes", "expected"),
    [
        ("single-numa-node", {}, ["no-gate"]),
        ("best-effort", {}, ["no-gate"]),
        ("none", {}, []),
        ("single-numa-node", {"steering": {"mode": "off"}}, []),
        ("single-numa-node", {"strategy": "none", "placement": {"podOverrides": ["strategy"]}}, []),
        ("single-numa-node", {"resources": []}, []),
    ],
)
async def test_a_missing_gate_raises_the_alert_where_a_goal_needs_it(
    root: Path, policy: str, changes: dict[str, object], expected: list[str]
) -> None:
    site = gpu_site(root, policy=PolicyName(policy))
    async with (
        site.kubelet,
        site.serving(wait=False, **steering(site, http=http_anywhere(), **changes)) as served,
    ):
        await until(lambda: served.registered or "resources" in changes)
        await quiet(served)
        assert await inactive(served) == expected


async def test_nothing_is_withheld_until_the_kubelets_version_is_known(
    site: Site, api: FakeApiServer
) -> None:
    api.refuse["objects"] = 503
    async with gated_daemon(site, env=env_of(site, api)) as served:
        assert reasons(served) == {"kubelet-not-tested"}
        api.refuse.clear()
        served.clock.skip(3600)
        served.steerer.wake()
        await until(lambda: reasons(served) != {"kubelet-not-tested"}, "the version to be asked for again")


async def test_an_unknown_policy_raises_the_alert_only_beside_pods_with_the_marker(site: Site) -> None:
    """Otherwise it would fire on GPU nodes under the policy none, whose settings need not be known."""
    gate = {"serviceAccount": "infra/gate", "marker": True}
    async with site.serving(gate=gate, http=http_anywhere()) as served:
        await until(lambda: reasons(served) == {"policy-unknown"})
        await site.admit("job", {GPU: 1})
        await served.listed(2)
        assert await inactive(served) == []
        await site.admit("database", {MARKER: 1})
        await served.listed(2)
        assert await inactive(served) == ["policy-unknown"]


@pytest.mark.parametrize(("policy", "expected"), [("single-numa-node", ["policy-unknown"]), ("none", [])])
async def test_a_feature_gate_that_is_not_predicted_raises_the_alert_under_an_aligning_policy(
    site: Site, policy: str, expected: list[str]
) -> None:
    settings = steering(site, http=http_anywhere())
    site.kubelet_file(topologyManagerPolicy=policy, featureGates={"PodLevelResourceManagers": True})
    async with site.serving(**settings) as served:
        await until(lambda: reasons(served) & {"policy-unknown", "policy-none"})
        assert await inactive(served) == expected
