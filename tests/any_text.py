"""Hypothesis's ``text()``, without the two seconds in which it tries to encode each code point."""

from functools import partial

from hypothesis import strategies as st

any_text = partial(st.text, st.characters(exclude_categories=["Cs"]))
