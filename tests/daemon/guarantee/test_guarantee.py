"""The guarantee of docs/production.md, on drawn combinations of machines, plugins, policies and pods.

``drawn_cases`` draws a node, ``drawn_node`` runs the daemon on it, and ``drawn_history`` sends its pods. Each
pod is also admitted by ``kubelet_twin``, in the same state without numaplace. ``guarantee_judge`` compares
both, and checks the variables and the predictions of ``simulate``, ``fit`` and ``report``.
``best_choice`` searches all free devices for a better result. ``drawn_lives`` goes on after a pod's first
start, and ``life_judge`` judges all running pods after each of its steps.

A seed fixes everything, including the kubelet's random order. NUMAPLACE_TEST_SEEDS=20 tries many more,
and NUMAPLACE_TEST_FIRST_SEED=1000 others. A failure prints the command that repeats it.
"""

import os

import drawn_cases
import pytest
import stand_ins
from drawn_cases import MACHINES, POLICIES, draw_case, draw_life, seeds_for_each_value
from drawn_history import History
from drawn_lives import Lives
from drawn_node import drawn_node
from effort import part
from living_node import LivingNode
from numaplace.adapters.kubelet.plugin import service
from numaplace.core.model.vendors import KNOWN_PLUGINS

SEEDS = seeds_for_each_value()
FIRST_SEED = int(os.environ.get("NUMAPLACE_TEST_FIRST_SEED") or 0)


@pytest.fixture(params=range(FIRST_SEED, FIRST_SEED + part(SEEDS)))
def seed(request, monkeypatch):
    # The daemon would wait for further pods before it exits.
    monkeypatch.setattr(service, "NO_PODS_SECONDS", 0)
    monkeypatch.setattr(service, "QUIET_SECONDS", 0.01)
    print(f"Repeat: NUMAPLACE_TEST_FIRST_SEED={request.param} make test T=tests/daemon/guarantee")  # noqa: T201
    return request.param


async def test_no_pod_is_worse_off_and_all_predictions_hold(root, api, seed):
    case = draw_case(seed)
    async with drawn_node(case, root, api) as node:
        history = History(node)
        await history.play()
    assert not history.faults, "\n".join((str(case), *history.faults))


async def test_no_pod_is_worse_off_later_in_its_life(root, api, seed):
    case = draw_life(seed)
    async with drawn_node(case, root, api, LivingNode) as node:
        lives = Lives(node)
        await lives.play()
    assert not lives.faults, "\n".join((str(case), *lives.faults))


def test_each_row_of_the_table_of_vendors_has_a_stand_in():
    assert {one.row for one in stand_ins.ALL} == {row.title for row in KNOWN_PLUGINS}


@pytest.mark.parametrize("further_vendors", range(6))
def test_the_seeds_draw_each_value(monkeypatch, further_vendors):
    """A contributor may add stand-ins anywhere in the table."""
    rows = list(stand_ins.GPUS.items())
    rows[2:2] = ((f"further-{number}", stand_ins.GPUS["gaudi"]) for number in range(further_vendors))
    monkeypatch.setattr(drawn_cases, "GPUS", dict(rows))
    cases = [draw_case(seed) for seed in range(seeds_for_each_value())]
    ways = {"own", "attached", "redirected", "direct"}
    assert {case.gpus for case in cases} == set(drawn_cases.GPUS)
    assert {case.machine for case in cases} == set(MACHINES)
    assert {case.gpu_way for case in cases} == {case.nic_way for case in cases} == ways
    assert {case.misleading for case in cases} == {case.marker for case in cases} == {False, True}
    assert len({(case.policy, bool(case.pinned)) for case in cases}) == 2 * len(POLICIES)


def test_a_quarter_of_the_seeds_has_the_setup_of_the_readme():
    cases = [draw_case(seed) for seed in range(part(SEEDS))]
    setups = [(case.gpus, case.gpu_way, case.nic_way, case.strategy, case.policy) for case in cases]
    assert 4 * setups.count(("nvidia", "attached", "attached", "most-allocated", "none")) >= len(cases)
