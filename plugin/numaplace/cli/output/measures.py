"""Renders placement measures as tables and as JSON, for ``simulate --compare`` and ``assess``.

The *measures* say how well a node's pods are placed, for example how many containers use more NUMA nodes than
they need. ``core.state.measures`` defines them.
"""

import textwrap
from collections.abc import Mapping, Sequence
from typing import Any

from numaplace.cli.output.table import NOTHING, render_table
from numaplace.core.state.gpu_nics import GpuNics
from numaplace.core.state.measures import Measures

LEGEND = (
    "SPLIT: on more NUMA nodes than needed. UNPINNED: eligible for exclusive CPUs, but without them.\n"
    "IMBALANCE: the used share of the fullest NUMA node minus that of the emptiest."
)
GPU_HEADINGS = ("GPUS WITHOUT\nA NEAR NIC", "GPUS THAT\nSHARE A PORT", "FAR\nNICS")
_LABEL_COLUMNS, _CELL_COLUMNS = 27, 8
"""Column widths, chosen so that a transposed table of six settings is at most 100 characters wide."""


def gpus_text(counts: Sequence[Measures | GpuNics]) -> str:
    """Return the totals of ``counts`` as sentences. ``core.state.gpu_nics`` defines each number."""
    return (
        f"GPUs with NICs: {sum(one.gpus for one in counts):.0f}. "
        f"Without a near NIC: {sum(one.far for one in counts):.0f}. "
        f"Sharing a port: {sum(one.sharing for one in counts):.0f}. "
        f"Far NICs: {sum(one.far_nics for one in counts):.0f}."
    )


def measures_table(rows: Mapping[str, Measures], *, colour: bool, turned: bool = False) -> str:
    """Return a table with a row for each entry of ``rows``, whose keys are the titles of the rows.

    If ``turned`` is set, the table is transposed, so that each measure gets a row.
    """
    resources = sorted({*measures.imbalance for measures in rows.values()})
    paired = any(measures.gpus for measures in rows.values())
    headings = (
        "SETTING",
        "REJECTED\nPODS",
        "SPLIT\nCONTAINERS",
        "UNPINNED\nCONTAINERS",
        "EMPTY\nNUMA NODES",
        *(GPU_HEADINGS if paired else ()),
        *(f"IMBALANCE\n{name}" for name in resources),
    )
    cells = [
        (
            title,
            *(f"{round(count, 1):g}" for count in (one.rejected, one.split, one.unpinned, one.empty)),
            *(f"{round(count, 1):g} of {round(one.gpus, 1):g}" for count in (one.far, one.sharing) if paired),
            *([f"{round(one.far_nics, 1):g}"] if paired else ()),
            *(f"{one.imbalance[name]:.0f} %" if name in one.imbalance else NOTHING for name in resources),
        )
        for title, one in rows.items()
    ]
    if turned:
        labels = (textwrap.fill(heading, _LABEL_COLUMNS, subsequent_indent="  ") for heading in headings)
        columns = (
            [textwrap.fill(cell, _CELL_COLUMNS, break_long_words=False) for cell in row] for row in cells
        )
        headings, *cells = zip(labels, *columns, strict=True)
    return render_table(headings, cells, right=headings[1:], colour=colour)


def measures_document(measures: Measures) -> dict[str, Any]:
    return {
        "rejectedPods": round(measures.rejected, 2),
        "splitContainers": round(measures.split, 2),
        "unpinnedContainers": round(measures.unpinned, 2),
        "emptyNumaNodes": round(measures.empty, 2),
        "imbalancePercent": {name: round(gap, 1) for name, gap in measures.imbalance.items()},
    } | gpus_document(measures)


def gpus_document(counts: Measures | GpuNics) -> dict[str, Any]:
    return {
        "gpusWithNics": round(counts.gpus, 2),
        "gpusWithoutNearNic": round(counts.far, 2),
        "gpusSharingPort": round(counts.sharing, 2),
        "farNics": round(counts.far_nics, 2),
    }
