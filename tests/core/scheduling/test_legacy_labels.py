"""The labels of 0.4.0 keep their meaning, also while pods are on their way to the node."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st
from labelled_nodes import GPU, devices, pod, view
from numaplace.core.model.names import MARKER
from numaplace.core.model.podresources import Allocatable
from numaplace.core.model.topology import NumaTopology
from numaplace.core.scheduling.keys import ALIGNED, FIRST, OTHER, PACK, is_fit_label
from numaplace.core.scheduling.labels import fit_labels as all_labels
from numaplace.core.scheduling.legacy import MAX_DOMAIN_LENGTH
from numaplace.core.scheduling.room import Arrival
from numaplace.core.state.view import NodeView

FREE, LEFTOVER = "free.nvidia.com.numaplace.io/gpu", "leftover.nvidia.com.numaplace.io/gpu"
FEWEST = "mincpu-1.nvidia.com.numaplace.io/gpu"


def fit_labels(*arguments, **options):
    """Return the labels with the keys of 0.4.0."""
    found = all_labels(*arguments, **options)
    return {key: value for key, value in found.items() if not key.startswith((ALIGNED, FIRST, OTHER, PACK))}


def room(labels):
    return int(labels[FREE]), int(labels[LEFTOVER])


def test_the_labels_of_a_node_with_exclusive_cpus():
    assert fit_labels(view((3, 1), (2, 10))) == {
        "free.numaplace.io/cpu": "14",
        FREE: "3",
        LEFTOVER: "3",
        "cpus-1.nvidia.com.numaplace.io/gpu": "14",
        "cpus-2.nvidia.com.numaplace.io/gpu": "6",
        "cpus-4.nvidia.com.numaplace.io/gpu": "0",
        FEWEST: "6",
        "mincpu-2.nvidia.com.numaplace.io/gpu": "6",
        "mincpu-4.nvidia.com.numaplace.io/gpu": "0",
    }


@pytest.mark.parametrize(
    ("gpus", "cpus", "expected"),
    [((0, 4), (2, 10), "14"), ((0, 0), (2, 16), "14"), ((4, 0), (2, 16), "0"), ((0, 0), None, "999")],
)
def test_the_fewest_cpus_are_on_a_numa_node_that_a_pod_can_use(gpus, cpus, expected):
    assert fit_labels(view(gpus, cpus))[FEWEST] == expected


@pytest.mark.parametrize(
    ("used", "expected"), [((0, 0), (4, 0)), ((1, 0), (4, 3)), ((4, 0), (4, 0)), ((4, 4), (0, 0))]
)
def test_leftovers_are_on_numa_nodes_in_use(used, expected):
    assert room(fit_labels(view(used))) == expected


def test_unhealthy_devices_are_not_free():
    broken = {key: replace(one, healthy=not key.endswith("3")) for key, one in devices(4).items()}
    assert room(fit_labels(view(hardware={GPU: broken}))) == (3, 0)


def test_devices_without_a_numa_node_fit_everywhere():
    assert room(fit_labels(view((1, 0), hardware={GPU: devices(4, ((0,), ()))}))) == (7, 7)


def test_a_resource_without_numa_nodes_has_labels_only_on_a_machine_with_one():
    hardware = {GPU: devices(4, ((),))}
    assert FREE not in fit_labels(view(hardware=hardware))
    assert fit_labels(NodeView.of(NumaTopology((0,)), Allocatable(), devices=hardware))[FREE] == "4"


def test_plentiful_devices_cause_no_change():
    many = {GPU: devices(64)}
    assert fit_labels(view((1, 0), hardware=many)) == fit_labels(view((30, 9), hardware=many))


@pytest.mark.parametrize(
    ("arrivals", "pack", "expected"),
    [
        ([Arrival(pod(2))], True, (4, 1)),
        ([Arrival(pod(2))], False, (3, 3)),
        ([Arrival(pod(2), (1,))], True, (3, 3)),
        ([Arrival(pod(4))], True, (3, 3)),
        ([Arrival(pod(6))], True, (1, 1)),
        ([Arrival(pod(2)), Arrival(pod(2, name="next"))], True, (2, 2)),
        ([Arrival(pod(9))], True, (0, 0)),
        ([Arrival(pod(1, name="old"))], True, (4, 3)),
    ],
    ids=["pack", "spread", "planned", "whole", "split", "two", "too-large", "listed"],
)
def test_pods_on_their_way_count(arrivals, pack, expected):
    assert room(fit_labels(view((1, 0)), arrivals, pack=pack)) == expected


def test_a_pod_under_admission_gets_its_cpus_beside_its_devices():
    labels = fit_labels(view((0, 1), (0, 0)), [Arrival(pod(1, 10, name="old"))], pack=False)
    assert labels == fit_labels(view((0, 1), (0, 10)))


def test_a_grant_and_its_pod_count_once():
    granted = view(granted={GPU: frozenset({"0.0", "0.1"})})
    assert room(fit_labels(granted)) == room(fit_labels(granted, [Arrival(pod(2))])) == (4, 2)


def test_labels_are_valid_distinct_and_bounded():
    longest, too_long = (
        f"{'a' * length}/{'n' * 63}" for length in (MAX_DOMAIN_LENGTH, MAX_DOMAIN_LENGTH + 1)
    )
    names = [longest, too_long, "a.b/c_d", "a.b/c.d", *(f"z.io/r{n}" for n in range(7)), MARKER]
    node = view(hardware={"a.a/kvm": devices(1, ((),)), **dict.fromkeys(names, devices(1))})
    labels = fit_labels(node)
    assert len(labels) == 1 + 8 * 8
    assert all(re.fullmatch(r"[-a-z0-9.]{1,253}/[-\w.]{1,63}", key) and is_fit_label(key) for key in labels)
    assert any(key.endswith("n" * 63) for key in labels)


@pytest.mark.parametrize("key", ["numaplace.io/enabled", "free.example.com/gpu", "free.notnumaplace.io/x"])
def test_other_labels_are_not_taken_for_fit_labels(key):
    assert not is_fit_label(key)


@given(
    gpus=st.tuples(*[st.integers(0, 4)] * 2),
    cpus=st.none() | st.tuples(*[st.integers(0, 16)] * 2),
    wanted=st.tuples(st.sampled_from([1, 2, 4]), st.integers(0, 16)),
)
def test_a_pasted_term_matches_exactly_if_one_numa_node_holds_the_pod(gpus, cpus, wanted):
    labels = fit_labels(view(gpus, cpus))
    count, exclusive = wanted
    fits = any(4 - gpus[n] >= count and (cpus is None or 16 - cpus[n] >= exclusive) for n in (0, 1))
    beside = int(labels[f"cpus-{count}.nvidia.com.numaplace.io/gpu"])
    assert (int(labels[FREE]) >= count and beside >= exclusive) == fits
