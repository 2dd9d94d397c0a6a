"""The two ways to get whole nodes beside services, followed as printed on the real scheduler.

Nine nodes in three zones have 4 + 4 GPUs and real daemons. A fourth zone has only a node without GPUs.
"""

from __future__ import annotations

import json
import math
import random
from collections import Counter
from collections.abc import Iterator

import pytest
import yaml
from cluster.api import Json
from cluster.emulated_nodes import POOL, ZONE, Kind, emulated_nodes
from cluster.fit_chart import policies
from cluster.gated import GatedCluster
from cluster.services import APPS, BUDGETS, Services, template
from harness.hardware import NVIDIA
from harness.pods import unique
from numaplace.cli.fleet.assess.replicas import REMEDY
from numaplace.core.topology_manager.options import PolicyName

NODES, PLANS = 9, 20
USED_NODES = ("e0", "e1", "e2")
FREE_GPUS_ON_USED_NODES = 7 * len(USED_NODES)
HOST = "kubernetes.io/hostname"
TAINT = {"key": "example.com/reserved", "effect": "NoSchedule"}

pytestmark = pytest.mark.timeout(1800)


@pytest.fixture
def services(gated: GatedCluster) -> Iterator[Services]:
    kinds = [Kind.SERVED] * NODES + [Kind.NO_DEVICES]
    with (
        emulated_nodes(
            gated, len(kinds), kinds=kinds, resource=NVIDIA, policy=PolicyName.NONE, goal="pack"
        ) as nodes,
        policies(gated, "pack"),
    ):
        nodes.set_labels(on=True)
        gated.kubectl("label", "--overwrite", "node", f"e{NODES}", f"{ZONE}=without-gpus")
        yield Services(gated, nodes)


def packed(pod: Json, replicas: int, *, zones: bool) -> Json:
    """Apply the recipe that ``assess`` prints."""
    recipe = yaml.safe_load(REMEDY.replace("NAME", pod["metadata"]["labels"]["app"]))
    constraints = recipe["spec"]["topologySpreadConstraints"]
    constraints[0]["maxSkew"] = math.ceil(replicas / 2)
    if zones:
        constraints.append(constraints[0] | {"topologyKey": ZONE})
    return {part: pod[part] | recipe[part] for part in pod}


@pytest.mark.parametrize("replicas", [2, 10, 40])
def test_a_packed_service_through_an_update_and_scaling(services: Services, replicas: int) -> None:
    twin = _life_of_a_service(services, template(unique("twin"), 1, nodeSelector=POOL), replicas)
    zone_of = {node["metadata"]["name"]: node["metadata"]["labels"][ZONE] for node in services.nodes.nodes()}
    print(f"\n{replicas} replicas, twin: empty nodes {_empty_nodes(twin)}")
    for zones in (False, True):
        pod = packed(template(unique("chat"), 1, nodeSelector=POOL), replicas, zones=zones)
        stages = _life_of_a_service(services, pod, replicas)
        print(f"{replicas} replicas, zones {zones}: empty nodes {_empty_nodes(stages)}")
        for stage, hosts in stages.items():
            domains = Counter(zone_of[host] for host in hosts.elements()) if zones else hosts
            assert max(domains.values()) <= replicas // 2, (stage, hosts)
            # A larger burst reaches the empty nodes before their labels change, and spreads over them.
            if replicas <= FREE_GPUS_ON_USED_NODES:
                assert _empty_nodes(stages)[stage] > _empty_nodes(twin)[stage], (stage, hosts)


def _life_of_a_service(services: Services, pod: Json, replicas: int) -> dict[str, Counter[str]]:
    """Return the replicas by node after each stage. Other pods use one node of each zone."""
    api, app, stages = services.cluster.api, pod["metadata"]["labels"]["app"], {}
    path = f"{APPS}/deployments/{app}"

    def is_rolled_out() -> bool:
        found = api.get(path)
        status = found["status"]
        is_current = status.get("observedGeneration") == found["metadata"]["generation"]
        return (
            is_current
            and status.get("updatedReplicas") == status.get("replicas") == found["spec"]["replicas"]
        )

    def record(stage: str, count: int) -> None:
        services.wait(is_rolled_out, f"the service to be {stage}")
        services.wait_running(len(USED_NODES) + count)
        services.nodes.wait_for_labels()
        stages[stage] = services.hosts(app)

    for node in USED_NODES:
        services.create(unique("train"), template("train", 1, nodeName=node))
    services.wait_running(len(USED_NODES))
    services.nodes.wait_for_labels()
    services.deploy(pod, replicas)
    record("created", replicas)
    api.patch(path, {"spec": {"template": {"metadata": {"annotations": {"revision": "2"}}}}})
    record("updated", replicas)
    for stage, count in (("scaled up", replicas * 3 // 2), ("scaled down", replicas)):
        api.patch(path, {"spec": {"replicas": count}})
        record(stage, count)
    services.clear()
    return stages


def _empty_nodes(stages: dict[str, Counter[str]]) -> dict[str, int]:
    return {stage: NODES - len({*hosts, *USED_NODES}) for stage, hosts in stages.items()}


def test_the_printed_commands_start_the_large_pod(services: Services) -> None:
    plans = 0
    for seed in range(3 * PLANS):
        _fill(services, random.Random(seed))
        plans += _follow_plan(services, seed)
        services.clear()
        services.cluster.api.patch("/api/v1/nodes/e0", {"spec": {"taints": []}})
        if plans == PLANS:
            break
    assert plans == PLANS


def _follow_plan(services: Services, seed: int) -> bool:
    """Return whether ``fit`` had a plan."""
    cluster, nodes, large = services.cluster, services.nodes, unique("large")
    services.create(large, template("large", 8, nodeSelector=POOL, tolerations=[TAINT]))
    services.wait(lambda: large in nodes.unschedulable, "the large pod to be unschedulable")
    nodes.wait_for_labels()
    before = cluster.pods()
    cluster.wait(lambda: not _unlisted_devices(services), "the daemons to list the new pods")
    result = _fit(services)
    print(f"\nseed {seed}: {result['plan'] or result['noPlan']}")
    if not (plan := result["plan"]):
        return False
    for command in plan["commands"]:
        services.run(command)
    services.wait_running(len(before))
    after = cluster.pods()
    assert after[large]["spec"]["nodeName"] == plan["node"]
    assert _only_in(before, after) == {pod["name"] for pod in plan["pods"]}
    for pod in plan["pods"]:
        volumes = before[pod["name"]]["spec"].get("volumes", ())
        assert pod["emptyDirs"] == [volume["name"] for volume in volumes if "emptyDir" in volume]
    print("split replacements:", sum(nodes.placed[name].split for name in _only_in(after, before)))
    return True


def _unlisted_devices(services: Services) -> int:
    states = (daemon.page("/state") for daemon in services.nodes.daemons.values())
    return sum(group.get("unlisted", 0) for state in states for group in state["devices"])


def _fit(services: Services) -> Json:
    done = services.cluster.plugin("fit", f"{NVIDIA}=8,cpu=32", *services.nodes.daemons, "-o", "json")
    assert done.returncode == 1, done.stderr
    result = json.loads(done.stdout)
    assert {node["aligns"] for node in result["nodes"]} == {"after"}, result["nodes"]
    return result


def _only_in(pods: dict[str, Json], others: dict[str, Json]) -> set[str]:
    uids = {pod["metadata"]["uid"] for pod in others.values()}
    return {name for name, pod in pods.items() if pod["metadata"]["uid"] not in uids}


def _fill(services: Services, chance: random.Random) -> None:
    """Start bare pods and services until no node is empty."""
    nodes = services.nodes
    for node in chance.sample(sorted(nodes.daemons), 4):
        pod = template("train", chance.randint(1, 6), cpus=chance.choice([8, 8, 56]), nodeName=node)
        services.create(unique("train"), pod)
    services.wait_running(4)
    _add_services(services, chance, chance.randint(3, 6))
    while len({pod.node for pod in list(nodes.running.values())}) < NODES:
        _add_services(services, chance, 1)
    services.cluster.api.patch("/api/v1/nodes/e0", {"spec": {"taints": [TAINT]}})


def _add_services(services: Services, chance: random.Random, count: int) -> None:
    """Keep the services that fit. Some get a pod without GPUs, which a selector on "app" would evict too."""
    cluster = services.cluster
    expected = len(cluster.pods())
    for app, plural, replicas in [_deploy(services, chance) for _ in range(count)]:
        if not services.starts(app, replicas):
            cluster.api.delete(f"{APPS}/{plural}/{app}")
            continue
        expected += replicas
        if chance.random() < 0.3:
            container = {"name": "main", "image": "none", "resources": {"limits": {"memory": "1Mi"}}}
            spec = {"nodeName": min(services.hosts(app)), "containers": [container]}
            services.create(unique("debug"), {"metadata": {"labels": {"app": app}}, "spec": spec})
            expected += 1
    services.wait_running(expected)


def _deploy(services: Services, chance: random.Random) -> tuple[str, str, int]:
    """Create a random service, and return its name, the plural of its kind, and its size."""
    cluster, app, replicas = services.cluster, unique("chat"), chance.choice([1, 2, 3, 4, 6, 8])
    selector = {"matchLabels": {"app": app}}
    apart = {
        "requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": HOST, "labelSelector": selector}]
    }
    sidecar = {
        "name": "proxy",
        "image": "none",
        "restartPolicy": "Always",
        "resources": {"requests": {"cpu": "6"}},
    }
    extras = {
        "nodeSelector": {ZONE: f"zone-{chance.randrange(3)}"},
        "tolerations": [TAINT],
        "affinity": {"podAntiAffinity": apart},
        "volumes": [{"name": "cache", "emptyDir": {}}],
        "initContainers": [sidecar],
    }
    spec = {"nodeSelector": POOL} | {key: value for key, value in extras.items() if chance.random() < 0.25}
    pod = template(app, chance.choice([1, 1, 1, 2, 2, 4]), **spec)
    if chance.random() < 0.2:
        pod = packed(pod, replicas, zones=True)
    if chance.random() < 0.3:
        budget = {"selector": selector, "maxUnavailable": chance.choice([0, 1, 1, 1])}
        cluster.api.create(BUDGETS, {"metadata": {"name": app}, "spec": budget})
    plural = chance.choice(["deployments"] * 3 + ["statefulsets"])
    services.deploy(pod, replicas, plural=plural)
    return app, plural, replicas
