"""The two ways to get whole nodes beside services, followed as printed on the real scheduler.

Nine nodes in three zones have 4 + 4 GPUs and real daemons. A fourth zone has only a node without GPUs.
There are two GPU models, and the generated clusters have a tainted pool with a node of each.
"""

from __future__ import annotations

import json
import math
import random
import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml
from cluster.api import Json
from cluster.emulated_nodes import POOL, ZONE, Kind, emulated_nodes
from cluster.fit_chart import policies
from cluster.gated import GatedCluster
from cluster.services import APPS, BUDGETS, Services, template
from harness.hardware import NVIDIA
from harness.pods import unique
from numaplace.core.topology_manager.options import PolicyName

MANUAL = Path(__file__).parents[2] / "docs/scheduler.md"
NODES, PLANS = 9, 20
USED_NODES = ("e0", "e1", "e2")
FREE_GPUS_ON_USED_NODES = 7 * len(USED_NODES)
HOST = "kubernetes.io/hostname"
TAINT = {"key": "example.com/reserved", "effect": "NoSchedule"}
MODEL = "nvidia.com/gpu.product"
MODELS = {f"e{number}": "L40S" if number < 4 else "H100" for number in range(NODES)}
TAINTED_POOL = ("e0", "e4")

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
        for node, model in MODELS.items():
            gated.api.patch(f"/api/v1/nodes/{node}", {"metadata": {"labels": {MODEL: model}}})
        yield Services(gated, nodes)


def packed(pod: Json, replicas: int, *, zones: bool) -> Json:
    """Add the manual's label and constraint."""
    block = re.findall(r"## Services.*?```yaml\n(.*?)```", MANUAL.read_text(), re.DOTALL)[0]
    recipe = yaml.safe_load(block.replace("chat", pod["metadata"]["labels"]["app"]))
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
    _start_jobs(services)
    services.deploy(pod, replicas)
    stages["created"] = _rolled_out(services, app, replicas)
    api.patch(path, {"spec": {"template": {"metadata": {"annotations": {"revision": "2"}}}}})
    stages["updated"] = _rolled_out(services, app, replicas)
    for stage, count in (("scaled up", replicas * 3 // 2), ("scaled down", replicas)):
        api.patch(path, {"spec": {"replicas": count}})
        stages[stage] = _rolled_out(services, app, count)
    services.clear()
    return stages


def _start_jobs(services: Services) -> None:
    for node in USED_NODES:
        services.create(unique("train"), template("train", 1, nodeName=node))
    services.wait_running(len(USED_NODES))
    services.nodes.wait_for_labels()


def _rolled_out(services: Services, app: str, replicas: int) -> Counter[str]:
    """Wait for the Deployment, and return its replicas by node."""

    def is_rolled_out() -> bool:
        found = services.cluster.api.get(f"{APPS}/deployments/{app}")
        status = found["status"]
        is_current = status.get("observedGeneration") == found["metadata"]["generation"]
        return is_current and status.get("updatedReplicas") == status.get("replicas") == replicas

    services.wait(is_rolled_out, f"the rollout of {app}")
    services.wait_running(len(USED_NODES) + replicas)
    services.nodes.wait_for_labels()
    return services.hosts(app)


def _empty_nodes(stages: dict[str, Counter[str]]) -> dict[str, int]:
    return {stage: NODES - len({*hosts, *USED_NODES}) for stage, hosts in stages.items()}


def test_the_printed_commands_start_the_large_pod(services: Services) -> None:
    plans = 0
    for seed in range(4 * PLANS):
        chance = random.Random(seed)
        pod, suitable = _large_pod(chance)
        _taint_pool(services, [] if suitable.intersection(TAINTED_POOL) else [TAINT])
        _fill(services, chance, suitable)
        _taint_pool(services, [TAINT])
        plans += _follow_plan(services, pod, seed)
        services.clear()
        if plans == PLANS:
            break
    assert plans == PLANS


def _taint_pool(services: Services, taints: list[Json]) -> None:
    """Few services tolerate the taint, so a pool that has to be in use gets it after their start."""
    for node in TAINTED_POOL:
        services.cluster.api.patch(f"/api/v1/nodes/{node}", {"spec": {"taints": taints}})


def _large_pod(chance: random.Random) -> tuple[Json, set[str]]:
    """Return a pod for a whole node of one model, and the nodes that suit it."""
    model, tolerations = chance.choice(["H100", "L40S"]), chance.choice([[], [TAINT]])
    term = {"matchExpressions": [{"key": MODEL, "operator": "In", "values": [model]}]}
    required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}
    selection = chance.choice([{"nodeSelector": {MODEL: model}}, {"affinity": {"nodeAffinity": required}}])
    suitable = {
        node for node in MODELS if MODELS[node] == model and (tolerations or node not in TAINTED_POOL)
    }
    return template("large", 8, tolerations=tolerations, **selection), suitable


def _follow_plan(services: Services, large_pod: Json, seed: int) -> bool:
    """Return whether ``fit`` had a plan."""
    cluster, nodes, large = services.cluster, services.nodes, unique("large")
    services.create(large, large_pod)
    services.wait(lambda: large in nodes.unschedulable, "the large pod to be unschedulable")
    nodes.wait_for_labels()
    before = cluster.pods()
    result = _fit(services)
    print(f"\nseed {seed}: {result['plan'] or result['noPlan']}")
    if not (plan := result["plan"]):
        assert result["noPlan"]["pendingPod"]["name"] == large
        return False
    assert plan["pendingPod"]["name"] == large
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


def _wait_for_daemons(services: Services) -> None:
    """A daemon learns a pod's devices from its kubelet, and its owner and age from the API server."""

    def are_current() -> bool:
        states = [daemon.page("/state") for daemon in services.nodes.daemons.values()]
        pods = [pod for state in states for pod in state["pods"]]
        running = dict(services.nodes.running)
        with_gpus = {name for name, pod in running.items() if pod.held}
        return (
            all(pod.get("createdSeconds") for pod in pods)
            and with_gpus <= {pod["name"] for pod in pods} <= running.keys()
        )

    services.cluster.wait(are_current, "the daemons to know the current pods")


def _fit(services: Services) -> Json:
    """Name only the GPUs: the command has to find the rest of the pod's needs itself."""
    _wait_for_daemons(services)
    done = services.cluster.plugin("fit", f"{NVIDIA}=8", *services.nodes.daemons, "-o", "json")
    empty = MODELS.keys() - _nodes_in_use(services)
    assert done.returncode == (0 if empty else 1), done.stderr
    result = json.loads(done.stdout)
    expected = {node: "now" if node in empty else "after" for node in MODELS}
    assert {node["name"]: node["aligns"] for node in result["nodes"]} == expected
    return result


def _nodes_in_use(services: Services) -> set[str]:
    return {pod.node for pod in list(services.nodes.running.values()) if pod.held}


def _only_in(pods: dict[str, Json], others: dict[str, Json]) -> set[str]:
    uids = {pod["metadata"]["uid"] for pod in others.values()}
    return {name for name, pod in pods.items() if pod["metadata"]["uid"] not in uids}


def _fill(services: Services, chance: random.Random, suitable: set[str]) -> None:
    """Start bare pods and services until none of the suitable nodes is empty."""
    for node in chance.sample(sorted(MODELS), 2):
        pod = template("train", chance.randint(1, 6), cpus=chance.choice([8, 8, 56]), nodeName=node)
        services.create(unique("train"), pod)
    services.wait_running(2)
    _add_services(services, chance, chance.randint(2, 3))
    while not suitable <= _nodes_in_use(services):
        _add_services(services, chance, 1)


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
        "nodeSelector": chance.choice(
            [{ZONE: f"zone-{chance.randrange(3)}"}, {MODEL: "H100"}, {MODEL: "L40S"}]
        ),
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
    plural = chance.choice(["deployments"] * 7 + ["statefulsets"])
    services.deploy(pod, replicas, plural=plural)
    return app, plural, replicas
