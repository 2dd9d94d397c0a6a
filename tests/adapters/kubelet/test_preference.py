from hypothesis import given
from hypothesis import strategies as st
from numaplace.adapters.kubelet.plugin.preference import (
    fallback,
    request_problem,
    response_problem,
)

names = st.sampled_from([f"d{n}" for n in range(12)])
lists = st.lists(names, max_size=14)
ids = st.frozensets(names)
sizes = st.integers(-3, 16)


@given(st.frozensets(names, min_size=1), lists, st.data())
def test_the_fallback_is_valid_wherever_a_valid_answer_exists(available, must, data):
    size = data.draw(st.integers(max(len(set(must)), 1), len(available.union(must))))
    assert request_problem(available, must, size) == ""
    answer = fallback(available, must, size)
    assert response_problem(answer, available=available, must_include=must, size=size) == ""


@given(ids, lists, sizes)
def test_the_fallback_never_gives_more_than_was_asked_nor_strangers_nor_repeats(available, must, size):
    answer = fallback(available, must, size)
    assert len(answer) <= max(size, 0)
    assert len(set(answer)) == len(answer)
    assert set(answer) <= {*available, *must}


@given(st.permutations([f"d{n}" for n in range(12)]), st.integers(1, 12))
def test_the_fallback_does_not_depend_on_the_kubelets_order(available, size):
    assert fallback(available, (), size) == tuple(f"d{n}" for n in range(size))
