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
    text = section("Production")
    table = text.partition("| itp07 |")[2].partition("\n\n")[0]
    rows = re.findall(r"^\| [^|]+ \| (\S+) ±.* \| (\S+) ±\S+ \|$", table, re.MULTILINE)
    split, wait = ([means[column] for means in rows] for column in (0, 1))
    for means, template in (
        (split, "Jobs | {0} %, or {1} % with the scheduler's bin packing | **{2} %** with `pack`, or {3} %"),
        (split, "Deployments | {0} % | **{5} %**, or {6} %"),
        (wait, "Jobs | {0} min, or {1} min with bin packing | **{2} min**"),
        (wait, "Deployments | {0} min | **{5} min**, or {6} min"),
    ):
        assert template.format(*means) in README
    _, *others = map(float, re.findall(r"^\| `goal: pack` \| (\S+) ±", text, re.MULTILINE))
    assert f"splits {min(others)} to {max(others)} % of the Jobs' pods" in README


def test_large_services() -> None:
    waits = re.findall(r"^\| [^|]+ \| [^|]+ \| (\S+) ±", section("Large services"), re.MULTILINE)
    template = "| {0} min, or {1} min with bin packing | **{2} min**, or {4} min if you pack them, or {5} min"
    assert template.format(*waits) in README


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
