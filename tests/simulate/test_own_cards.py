"""Virtual machines that request GPUs and their audio functions as separate resources."""

import json
import random
from collections import Counter

import pytest
from effort import part
from numaplace.core.placement.text import why
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.simulator.document import step_document
from numaplace.simulate.simulator.run import simulate
from servers import functions

GPU, AUDIO, NIC = "example.com/gpu", "example.com/audio", "example.com/nic"
HARDWARE = functions(["(GN) (G) (GN) (G)"] * 2)
PODS = [{GPU: 1}, {GPU: 1, AUDIO: 1}, {GPU: 2, AUDIO: 2}, {GPU: 2, AUDIO: 1}, {GPU: 1, AUDIO: 1, NIC: 1}]


def devices(audio_kind, with_audio):
    """An id is the name of its card, such as ``G3``. That of an audio function is ``G3a``."""
    for one in HARDWARE:
        resource, kind = (GPU, "gpu") if one.letter == "G" else (NIC, "nic")
        entry = {"resource": resource, "numa": one.numa, "ids": [one.name], "kind": kind, "pciPath": one.path}
        yield entry
        if one.letter == "G" and (with_audio is None or one.name in with_audio):
            path = [*one.path[:-1], f"{one.path[-1][:-1]}1"]
            yield entry | {"resource": AUDIO, "ids": [f"{one.name}a"], "kind": audio_kind, "pciPath": path}


def play(steps, *, audio_kind="other", with_audio=None, **placement):
    nodes = [{"id": n, "cpus": f"{8 * n}-{8 * n + 7}", "memory": "64Gi"} for n in (0, 1)]
    node = {"numaNodes": nodes, "devices": list(devices(audio_kind, with_audio))}
    text = json.dumps({"node": node, "placement": {"goal": "pack", **placement}, "steps": steps})
    return simulate(parse_scenario(text, source="cards")).steps


def run(steps, **settings):
    """Return each pod's cards by resource."""
    return [
        {name: {id_.removesuffix("a") for id_ in one["ids"]} for name, one in container["devices"].items()}
        for step in map(step_document, play(steps, **settings))
        for container in step.get("containers", ())
    ]


def create(number, limits):
    return {"create": {"name": f"p{number}", "containers": [{"name": "main", **limits}]}}


def history(seed, pods):
    chance, live, steps = random.Random(seed), {}, []
    for number in range(14):
        wanted = Counter(chance.choice(pods))
        while not sum(live.values(), wanted) <= Counter({GPU: 8, AUDIO: 8, NIC: 4}):
            del live[name := chance.choice(list(live))]
            steps.append({"delete": name})
        live[f"p{number}"] = wanted
        steps.append(create(number, dict(chance.sample(list(wanted.items()), len(wanted)))))
    return steps


@pytest.mark.parametrize("goal", ["pack", "spread"])
@pytest.mark.parametrize("audio_kind", ["other", "gpu"], ids=["own IOMMU group", "the GPU's IOMMU group"])
def test_each_audio_function_is_on_one_of_the_machines_gpus(goal, audio_kind):
    for seed in range(part(12)):
        held = run(history(seed, PODS), audio_kind=audio_kind, goal=goal)
        assert len(held) == 14
        assert [one for one in held if not one.get(AUDIO, set()) <= one[GPU]] == [], seed


@pytest.mark.parametrize("goal", ["pack", "spread"])
def test_audio_costs_no_gpu_its_nic(goal):
    switch = {one.name: one.path[:-2] for one in HARDWARE}
    plain, with_nic = {AUDIO: 1, GPU: 1}, {AUDIO: 1, NIC: 1, GPU: 1}
    pods = [plain, {GPU: 1}, with_nic, with_nic] * 2
    held = run([create(number, pod) for number, pod in enumerate(pods)], goal=goal)
    assert [switch[min(one[GPU])] == switch[min(one[NIC])] for one in held if NIC in one] == [True] * 4


@pytest.mark.parametrize("order", [1, -1])
def test_a_machine_with_audio_gets_a_card_that_has_it(order):
    cards = {"G2", "G7"}
    pod = dict([(GPU, 1), (AUDIO, 1)][::order])
    held = run([create(number, pod) for number in range(2)], with_audio=cards)
    assert [one[GPU] for one in held] == [one[AUDIO] for one in held]
    assert held[0][GPU] | held[1][GPU] == cards


def test_stated_pairs_keep_the_cards_together_and_closeness_off_does_not():
    steps = [create(0, {GPU: 1}), create(1, {GPU: 1, AUDIO: 1})]
    stated, off = (run(steps, closeness=one)[1] for one in ([{"resources": [GPU, NIC]}], "off"))
    assert stated[AUDIO] == stated[GPU]
    assert off[AUDIO] != off[GPU]


def test_the_reason_names_the_cards():
    [step] = play([create(0, {GPU: 1, AUDIO: 1})])
    assert why(step.containers[0].placements[AUDIO]) == "the cards of its other devices left no choice"
