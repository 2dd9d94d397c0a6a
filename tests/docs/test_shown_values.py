"""The manual writes the daemon's keys as Helm needs them. tests/chart renders the values with Helm."""

from pathlib import Path

import pytest
from shown_values import PAGES, in_blocks, in_sentences, instructions_without_config


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_a_key_that_the_reader_must_set_has_the_charts_prefix(page: Path) -> None:
    assert instructions_without_config(page) == []


def test_only_instructions_need_the_prefix(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text(
        'Set\n`steering: {kubeletVersions: ["1.39"]}`. With `nri.mode: follow`, nothing is set.\n\n'
        "| Set `gate.port` and `config.weights` | `strategy` | Set [`relay.exclude`](relay.md) |\n"
    )
    assert instructions_without_config(page) == ["steering", "relay.exclude"]


def test_values_are_found_in_blocks_and_in_sentences() -> None:
    assert any("nri:" in one.text for one in in_blocks() if one.page == "databases.md")
    assert any("kubeletVersions" in one.text for one in in_sentences() if one.page == "steering.md")
