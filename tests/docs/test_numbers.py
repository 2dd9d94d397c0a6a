"""The README's figures follow from those of the study."""

from __future__ import annotations

import re
from pathlib import Path

DOCS = Path(__file__).resolve().parents[2] / "docs"
README = " ".join((DOCS.parent / "README.md").read_text().split())


def section(heading: str) -> str:
    return (DOCS / "fragmentation.md").read_text().partition(f"\n## {heading}")[2].partition("\n## ")[0]


def row(text: str, name: str) -> list[float]:
    """Return the means in the first row of that name."""
    found = re.search(rf"^\| {re.escape(name)} \|( \d.*)\|$", text, re.MULTILINE)
    assert found, name
    return [float(mean) for mean in re.findall(r"([\d.]+) ±", found[1])]


def test_the_production_traces() -> None:
    rows = re.findall(
        r"^\| (\w+) \| (\S+) ±\S+ \| (\S+) ±\S+ \| (\S+) ±", section("Production"), re.MULTILINE
    )
    split, wait, _ = (means for name, *means in rows if name == "itp07")
    assert "| {} %, or {} % with the scheduler's bin packing | **{} %**".format(*split) in README
    assert "| {} min, or {} min with bin packing | **{} min**".format(*wait) in README
    others = [float(packed) for name, *_, packed in rows[:5] if name != "itp07"]
    assert f"splits {min(others)} to {max(others)} % of the pods" in README


def test_split_gpu_jobs_in_clusters() -> None:
    small = row(section("Clusters"), "default, 8, 95 %")
    assert f"8 nodes at 95 %, where the gain is small | {small[0]} % | **{small[2]} %**" in README


def test_close_pairs() -> None:
    text = section("Pairs of GPU and NIC")
    pool, rails = (row(text, f"XE9680, {name}") for name in ("one pool", "rails"))
    assert f"XE9680 | {pool[0]} % | **{pool[1]} %**" in README
    assert f"NICs | {rails[0]} % | **{rails[1]} %**" in README


def test_the_balance_of_vfs_and_its_cost() -> None:
    text = section("VF pods")
    alone, spread = row(text, "kubelet alone"), row(text, "KEP-6007 least-allocated")
    assert f"| {alone[2]} points | **{spread[2]} points**" in README
    assert f"rejections rise from {alone[1]} to {spread[1]} % of all jobs" in README
