"""The plans of ``fit`` for whole nodes beside services, followed as printed on the real scheduler.

Nine nodes in three zones have 4 + 4 GPUs and real daemons. A fourth zone has only a node without GPUs.
There are two GPU models, and the generated clusters have a tainted pool with a node of each.
"""

import json
import math
import random
import subprocess
from collections.abc import Iterator

import pytest
from cluster.api import Json
from cluster.emulated_nodes import POOL, ZONE, Kind, emulated_nodes
from cluster.fit_chart import policies
from cluster.gated import GatedCluster
from cluster.services import APPS, BUDGETS, Services, template
from harness.hardware import NVIDIA
from harness.pods import unique
from numaplace.core.scheduling.choice import CHOICE_LABEL
from numaplace.core.topology_manager.options import PolicyName

NODES, PLANS = 9, 20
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


def test_a_service_is_updated_and_grows_beside_the_freed_nodes(services: Services) -> None:
    """``assess`` points to ``fit``, which frees two nodes. Then the service takes every other GPU."""
    app = unique("chat")
    services.deploy(template(app, 1, nodeSelector=POOL), 2 * NODES)
    services.wait_rolled_out(app)
    assert json.loads(_plugin(services, "assess", "--sample=1").stdout)["replicaNodes"] == sorted(MODELS)
    for _ in range(2):
        assert _follow_plan(services, template("large", 8, nodeSelector=POOL))
    _update(services, app)
    assert len(services.hosts(app)) == NODES - 2
    services.cluster.api.patch(f"{APPS}/deployments/{app}", {"spec": {"replicas": 8 * (NODES - 2)}})
    services.wait_rolled_out(app)


def _update(services: Services, app: str) -> None:
    services.run(f"kubectl rollout restart deployment/{app}")
    services.wait_rolled_out(app)


def test_the_printed_commands_start_the_large_pod(services: Services) -> None:
    plans = 0
    for seed in range(4 * PLANS):
        chance = random.Random(seed)
        pod, suitable = _large_pod(chance)
        _taint_pool(services, [] if suitable.intersection(TAINTED_POOL) else [TAINT])
        _fill(services, chance, suitable)
        _taint_pool(services, [TAINT])
        print(f"\nseed {seed}")
        if plan := _follow_plan(services, pod):
            plans += 1
            _update_an_evicted_service(services, plan)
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


def _follow_plan(services: Services, large_pod: Json) -> Json | None:
    """Create the pod, and return the plan of ``fit`` that has started it."""
    cluster, nodes, large = services.cluster, services.nodes, unique("large")
    services.create(large, large_pod)
    services.wait(lambda: large in nodes.unschedulable, "the large pod to be unschedulable")
    nodes.wait_for_labels()
    before = cluster.pods()
    result = _fit(services)
    print(result["plan"] or result["noPlan"])
    if not (plan := result["plan"]):
        assert result["noPlan"]["pendingPod"]["name"] == large
        return None
    assert plan["pendingPod"]["name"] == large
    # These volumes are caches, so follow the plan's note.
    is_noted = any("--delete-emptydir-data" in note for note in plan["notes"])
    for command in plan["commands"]:
        services.run(command + " --delete-emptydir-data" * (is_noted and " drain " in command))
    services.wait_running(len(before))
    after = cluster.pods()
    assert after[large]["spec"]["nodeName"] == plan["node"]
    assert _only_in(before, after) == {pod["name"] for pod in plan["pods"]}
    for pod in plan["pods"]:
        volumes = before[pod["name"]]["spec"].get("volumes", ())
        assert pod["emptyDirs"] == [volume["name"] for volume in volumes if "emptyDir" in volume]
    print("split replacements:", sum(nodes.placed[name].split for name in _only_in(after, before)))
    return plan


def _update_an_evicted_service(services: Services, plan: Json) -> None:
    """End the large pod, and roll out a service that has left its node, which has room for the surge.

    A spread constraint can stall a rollout by itself, so such a service is left alone.
    """
    _taint_pool(services, [])
    services.nodes.delete([plan["pendingPod"]["name"]])
    assert not [node for node in services.nodes.nodes() if node["spec"].get("unschedulable")]
    app, _, _ = plan["pods"][0]["name"].rsplit("-", 2)
    pod = services.cluster.api.get(f"{APPS}/deployments/{app}")["spec"]["template"]
    if "topologySpreadConstraints" not in pod["spec"]:
        _update(services, app)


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


def _plugin(services: Services, *words: str) -> subprocess.CompletedProcess[str]:
    _wait_for_daemons(services)
    return services.cluster.plugin(*words, *services.nodes.daemons, "-o", "json")


def _fit(services: Services) -> Json:
    """Name only the GPUs: the command has to find the rest of the pod's needs itself."""
    done = _plugin(services, "fit", f"{NVIDIA}=8")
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
        pod["metadata"]["labels"][CHOICE_LABEL] = "pack"
        pod["spec"]["topologySpreadConstraints"] = _at_most_half(selector, replicas)
    if chance.random() < 0.3:
        budget = {"selector": selector, "maxUnavailable": chance.choice([0, 1, 1, 1])}
        cluster.api.create(BUDGETS, {"metadata": {"name": app}, "spec": budget})
    plural = chance.choice(["deployments"] * 7 + ["statefulsets"])
    services.deploy(pod, replicas, plural=plural)
    return app, plural, replicas


def _at_most_half(selector: Json, replicas: int) -> list[Json]:
    """Return an owner's constraints for nodes and zones, which a plan has to respect."""
    constraint = {
        "maxSkew": math.ceil(replicas / 2),
        "whenUnsatisfiable": "DoNotSchedule",
        "nodeTaintsPolicy": "Honor",
        "labelSelector": selector,
        "matchLabelKeys": ["pod-template-hash"],
    }
    return [constraint | {"topologyKey": key} for key in (HOST, ZONE)]
