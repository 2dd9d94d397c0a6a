"""Labels without values rank nodes by the rule of docs/internals/scheduling.md, and stay few."""

import json
import random
from collections import Counter

import pytest
from effort import part
from labelled_nodes import GPU, generated_view
from numaplace.core.model.names import CPU
from numaplace.core.scheduling.affinity import for_pod_spec, preferred_terms, score
from numaplace.core.scheduling.fit import Fit
from numaplace.core.scheduling.keys import ALIGNED, COMPUTE, FIRST, MAX_DEVICES, OTHER, UNLIMITED, compute_key
from numaplace.core.scheduling.labels import fit_labels
from numaplace.core.scheduling.request import Request

RESOURCES = (GPU, "a.io/vf", "b.io/vf", CPU)


def by_the_amounts(fits, wanted):
    """Return a node's points from a comparison of numbers."""

    def holds(kind):
        return all(getattr(fits[name], kind) >= amount for name, amount in wanted.items())

    name, count = next(iter(wanted.items()))
    leading, is_certain = fits[name], holds("aligned" if len(wanted) == 1 else "first")
    points = 33 * (leading.aligned >= count) + 66 * (is_certain or (len(wanted) > 1 and holds("other")))
    if is_certain and leading.pack:
        points += 99 * (leading.pack + (leading.leftover >= count) + (leading.leftover == count))
    return points


def generated_fit(chance, *, has_links):
    capacity = chance.choice([1, 2, 4, 8, 8, 15, 16])

    def amount():
        return chance.choice([chance.randint(0, min(capacity, MAX_DEVICES - 1)), UNLIMITED])

    aligned, other = amount(), amount()
    first, other = min(amount(), aligned), other if has_links else min(other, aligned)
    return Fit(capacity, aligned, first, other, chance.randint(0, 3), chance.randint(0, capacity))


def test_each_request_up_to_the_capacity_gets_the_points_of_the_amounts():
    seen = Counter()
    for seed in range(part(3000)):
        chance = random.Random(seed)
        fits = {name: generated_fit(chance, has_links=name == GPU) for name in RESOURCES}
        labels = {key: "" for name in RESOURCES[:-1] for key in fits[name].keys_for(name)}
        cpus = {ALIGNED: fits[CPU].aligned, FIRST: fits[CPU].first, OTHER: fits[CPU].other}
        labels |= {compute_key(kind, CPU): str(amount) for kind, amount in cpus.items()}
        for _ in range(8):
            wanted = {
                name: chance.randint(1, fits[name].capacity) for name in RESOURCES if chance.random() < 0.6
            }
            if devices := {name: count for name, count in wanted.items() if name != CPU}:
                request = Request(devices, {CPU: wanted[CPU]} if CPU in wanted else {})
                points = score(preferred_terms(request, pack=True), labels)
                assert points == by_the_amounts(fits, wanted), (seed, wanted)
                seen[points] += 1
    assert seen.keys() == {0, 33, 66, 99, 198, 297, 396, 495, 594}


@pytest.mark.parametrize(("rails", "most"), [(0, 32), (8, 128)])
def test_a_node_with_8_gpus_has_few_labels(rails, most):
    for seed in range(part(300)):
        node = generated_view(random.Random(seed), rails=rails, pins=seed % 3)
        assert len(fit_labels(node, pack=bool(seed % 4))) <= most, seed


@pytest.mark.parametrize("rails", [0, 2])
def test_labels_with_values_never_change_on_a_node_that_pins_nothing(rails):
    nodes = (generated_view(random.Random(seed), rails=rails, pins=False) for seed in range(part(120)))
    found = {frozenset(label for label in fit_labels(node).items() if label[1]) for node in nodes}
    assert [len(labels) for labels in found] == [8]


@pytest.mark.parametrize(
    ("counts", "compute", "most_bytes"),
    [
        ((1,), 0, 2151),
        ((8,), 0, 2403),
        ((2, 1), 2, 7950),
        ((4, 2), 0, 4317),
        ((2, 2, 2, 2, 2), 0, 11161),
        ((8, 8, 8, 8, 8), 4, 28405),
    ],
)
def test_a_pods_terms_stay_small(counts, compute, most_bytes):
    """Every pod with devices stores them. A limit is 1.5 times the size of terms for numeric labels."""
    devices = dict(zip((GPU, *(f"nvidia.com/rail{n}" for n in range(4))), counts, strict=False))
    terms = for_pod_spec(preferred_terms(Request(devices, dict.fromkeys(COMPUTE[:compute], 8)), pack=True))
    assert len(json.dumps(terms, separators=",:")) <= most_bytes
