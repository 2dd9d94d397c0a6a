"""The bridges that are learned from a model of NVIDIA's plugin."""

from __future__ import annotations

import pytest
from numaplace.core.placement.bridges import learn_bridges

from study.best_linked import best_linked


def learned(gpus, plugin):
    """Return the bridges as words, and the number of calls."""
    questions, response, calls = learn_bridges("nvidia.com/gpu", tuple(gpus)), None, 0
    try:
        while True:
            response = plugin(questions.send(response))
            calls += 1
    except StopIteration as done:
        return {"".join(sorted(bridge)) for bridge in done.value}, calls


@pytest.mark.parametrize(
    ("gpus", "links", "calls"),
    [
        ("abc", "bc", 2),
        ("abcd", "", 2),
        ("abcd", "ab cd", 2),
        ("abcd", "ad bc", 2),
        ("abcdefg", "bg ce", 6),
        ("abcdefgh", "", 4),
        ("abcdefgh", "ab ch de fg", 8),
        ("abcdefgh", "aceg bdfh", 4),
        ("abcdefgh", "ab cd ef gh abgh cdef", 8),
    ],
)
def test_the_links_are_learned(gpus, links, calls):
    def score(one, other):
        return 20 + 100 * sum(one in link and other in link for link in links.split())

    def plugin(call):
        return best_linked(call.available, call.must_include, call.size, link=score)

    assert learned(gpus, plugin) == (set(links.split()), calls)


@pytest.mark.parametrize("response", ["", "c", "cc", "bx", "abc"])
def test_a_wrong_response_gives_no_bridges(response):
    assert learned("abcd", lambda _: response) == (set(), 1)
