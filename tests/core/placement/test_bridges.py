"""The bridges that are learned from a model of NVIDIA's plugin."""

import pytest
from numaplace.core.placement.bridges import learn_bridges
from numaplace.simulate.plugins.nvidia import best_linked


def masks_of(gpus):
    """Each word has the GPUs of a NUMA node."""
    return {gpu: 1 << node for node, word in enumerate(gpus.split()) for gpu in word}


def learned(gpus, plugin):
    """Return the bridges as words, and the number of calls."""
    questions, response, calls = learn_bridges("nvidia.com/gpu", masks_of(gpus)), None, 0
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
        ("abcd", "ab cd", 3),
        ("abcd", "ad bc", 3),
        ("abcd", "ab", 3),
        ("abcdefg", "bg ce", 6),
        ("abcdefgh", "", 4),
        ("abcdefgh", "ab ch de fg", 9),
        ("abcdefgh", "aceg bdfh", 5),
        ("abcdefgh", "aceg", 5),
        ("abcdefgh", "ab cd ef gh abgh cdef", 10),
        ("a b c d", "", 2),
        ("a b c d", "ac bd", 3),
        ("abc def", "ab cd ef", 5),
        ("abcd efg", "ab", 4),
        ("abcd efg", "ab ef", 6),
        ("abcde fghij", "ab cd ef gh ij", 9),
    ],
)
def test_the_links_are_learned(gpus, links, calls):
    masks = masks_of(gpus)

    def score(one, other):
        by_pci = 20 if masks[one] == masks[other] else 10
        return by_pci + 100 * sum(one in link and other in link for link in links.split())

    def plugin(call):
        return best_linked(call.available, call.must_include, call.size, link=score)

    assert learned(gpus, plugin) == (set(links.split()), calls)


@pytest.mark.parametrize("response", ["", "c", "cc", "bx", "abc"])
def test_a_wrong_response_gives_no_bridges(response):
    assert learned("abcd", lambda _: response) == (set(), 1)
