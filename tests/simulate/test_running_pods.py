"""Pods that run from the start, with exactly what they hold."""

import pytest
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.simulator.document import run_document
from numaplace.simulate.simulator.run import simulate
from numaplace.util.errors import ScenarioError

GPU = "nvidia.com/gpu"
NODE = """
node:
  numaNodes:
    - {id: 0, cpus: "0-3", memory: 9Gi}
    - {id: 1, cpus: "4-7", memory: 9Gi}
  devices:
    - {resource: nvidia.com/gpu, numa: 0, ids: [a, b]}
    - {resource: nvidia.com/gpu, numa: 1, ids: [c], healthy: false}
    - {resource: nvidia.com/gpu, numa: 1, ids: [d]}
"""
STATIC = """
kubelet:
  topologyManagerPolicy: single-numa-node
  cpuManagerPolicy: static
  memoryManagerPolicy: Static
  reservedSystemCPUs: "0"
  reservedMemory: [{numaNode: 0, limits: {memory: 1Gi}}, {numaNode: 1, limits: {memory: 1Gi}}]
"""
RUNNING = """
running:
  - name: train
    namespace: ml
    containers: [{name: main, cpu: 2, memory: 3Gi, nvidia.com/gpu: 2}]
    holds:
      - container: main
        cpus: 2,5
        memory: [{numa: [0, 1], memory: 3Gi}]
        devices: {nvidia.com/gpu: [b, d]}
  - {name: web, containers: [{name: main}]}
"""
STEPS = """
steps:
  - create: {name: new, containers: [{name: main, cpu: 1, memory: 1Gi, nvidia.com/gpu: 2}]}
  - delete: train
  - create: {name: next, containers: [{name: main, cpu: 3, memory: 1Gi, nvidia.com/gpu: 2}]}
"""


def play(text):
    return run_document(simulate(parse_scenario(text, source="s.yaml")))


def use_of(run):
    return [(one["allocatable"], one["allocated"]) for one in run["node"]["numaNodes"]]


def test_they_hold_what_the_file_says():
    gib = 2**30
    assert use_of(play(NODE + STATIC + RUNNING)) == [
        ({"cpu": 3, "memory": 8 * gib, GPU: 2}, {"cpu": 1, "memory": 3 * gib, GPU: 1}),
        ({"cpu": 4, "memory": 8 * gib, GPU: 1}, {"cpu": 1, "memory": 0, GPU: 1}),
    ]


def test_one_that_goes_makes_room():
    refused, _, admitted = play(NODE + STATIC + RUNNING + STEPS)["steps"]
    assert refused["reason"] == "TopologyAffinityError"
    (container,) = admitted["containers"]
    assert (container["affinity"], container["cpus"]) == ([0], "1-3")
    assert container["devices"][GPU]["ids"] == ["a", "b"]


@pytest.mark.parametrize("enforcement", ["off", "preferred", "steering", "kubelet", "nri"])
def test_they_run_under_every_setting(enforcement):
    kubelet = "kubelet: {reservedSystemCPUs: '0'}" if enforcement == "nri" else STATIC
    placement = f"\nplacement: {{strategy: least-allocated, enforcement: {enforcement}}}\n"
    run = play(NODE + kubelet + placement + RUNNING + STEPS)
    assert [one.get("admitted") for one in run["steps"]][1:] == [None, True]
    cpus = [one["allocated"]["cpu"] for one in run["node"]["numaNodes"]]
    assert sum(cpus) == 3 + run["steps"][0]["admitted"]


def test_cpus_count_where_a_manager_gives_them():
    (first, second) = use_of(play(NODE + RUNNING))
    assert (first, second) == (({GPU: 2}, {GPU: 1}), ({GPU: 1}, {GPU: 1}))


def test_they_count_as_pods_of_the_node():
    step = "steps: [{create: {name: p, containers: [{name: c}]}}]"
    run = play(f"{NODE}\nkubelet: {{maxPods: 2}}\n{RUNNING}\n{step}")
    assert run["steps"][0]["reason"] == "OutOfpods"


def test_a_name_in_several_namespaces():
    running = """
running:
  - {name: p, namespace: a, containers: [{name: c}]}
  - {name: p, namespace: b, containers: [{name: c}]}
"""
    assert play(f"{NODE}{running}steps: [{{delete: b/p}}, {{delete: p}}]")["steps"][1]["delete"] == "p"


MANIFEST = RUNNING.replace(
    "name: train\n    namespace: ml\n    containers: [{name: main, cpu: 2, memory: 3Gi, nvidia.com/gpu: 2}]",
    """kind: Pod
    metadata: {name: train, namespace: ml}
    spec: {containers: [{name: main, resources: {limits: {cpu: 2, memory: 3Gi, nvidia.com/gpu: 2}}}]}""",
)


def test_a_pod_manifest_runs_as_the_short_form_does():
    assert play(NODE + STATIC + MANIFEST + STEPS) == play(NODE + STATIC + RUNNING + STEPS)


def test_a_manifest_of_another_kind_cannot_be_running():
    with pytest.raises(ScenarioError, match='unsupported kind "Job": expected Pod'):
        play(NODE + STATIC + MANIFEST.replace("kind: Pod", "kind: Job"))
