"""The remedy that fits a reason's code, a pod's refusal, or a missing marker."""

from itertools import product

import pytest
from numaplace.core.steering.decision import Reason, Refusal
from numaplace.core.steering.remedies import NO_ACTION, REMEDIES, marker_remedy, remedy_of, with_remedy
from numaplace.core.steering.text import turn_clause


@pytest.mark.parametrize(("is_served", "is_injected"), list(product((True, False), repeat=2)))
def test_the_remedy_for_a_marker_names_only_the_settings_that_help(is_served, is_injected):
    remedy = marker_remedy(is_served=is_served, is_injected=is_injected)
    assert "numaplace.io/numa: 1" in remedy
    assert ("gate.marker" in remedy) != is_served
    assert ("gate.injectMarker" in remedy) == is_injected


def test_a_code_has_the_remedy_of_its_reason_and_an_unknown_code_has_none():
    assert {reason: remedy_of(reason.value) for reason in Reason} == REMEDIES
    assert remedy_of("of-a-later-release") == NO_ACTION


def test_a_pods_refusal_has_a_remedy_only_if_there_is_one_for_pods():
    for_pod, for_node = Refusal(Reason.INIT_CONTAINER, what="prepare"), Refusal(Reason.OFF)
    assert with_remedy(for_pod).startswith(turn_clause(for_pod))
    assert with_remedy(for_pod).endswith(REMEDIES[Reason.INIT_CONTAINER].for_pod)
    assert with_remedy(for_node) == turn_clause(for_node)
