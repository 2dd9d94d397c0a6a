"""The README's figures follow from those of the study."""

import re
from pathlib import Path

DOCS = Path(__file__).resolve().parents[2] / "docs"
README = " ".join((DOCS.parent / "README.md").read_text().split())


def section(heading: str) -> str:
    return (DOCS / "internals/results.md").read_text().partition(f"\n## {heading}")[2].partition("\n## ")[0]


def rows(text: str, name: str) -> list[list[float]]:
    """Return the means in each row of that name."""
    found = re.findall(rf"^\| {re.escape(name)} \|( \d.*)\|$", text, re.MULTILINE)
    assert found, name
    return [[float(mean) for mean in re.findall(r"([\d.]+) ±", row.replace(",", ""))] for row in found]


def span(values: list[float]) -> str:
    return f"{min(values):.1f} to {max(values):.1f} %"


def test_the_first_production_trace() -> None:
    alone, packed = (rows(section("Production"), name)[0] for name in ("NVIDIA's plugin", "`goal: pack`"))
    assert f"split | {alone[0]} % | **{packed[0]} %**" in README
    assert f"8 GPUs | {alone[-1]:g} min | **{packed[-1]:g} min**" in README


def test_the_range_over_all_traces() -> None:
    names = ("NVIDIA's plugin", "with MostAllocated", "`goal: pack`")
    alone, bin_packed, packed = (rows(section("Production"), name) for name in names)
    saved = [100 * (1 - after[-1] / before[-1]) for before, after in zip(alone, packed, strict=True)]
    assert f"falls by {span(saved)}, and {span([row[0] for row in packed])} of those pods" in README
    assert f"but splits {span([row[0] for row in bin_packed])}" in README


def test_close_pairs() -> None:
    (pool,) = rows(section("Pairs of GPU and NIC"), "XE9680, one pool")
    assert f"one pool of VFs | {pool[0]} % | **{pool[1]} %**" in README
