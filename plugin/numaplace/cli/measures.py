"""Tables and documents of placement measures, for ``simulate --compare`` and ``assess``."""

from __future__ import annotations

import textwrap
from collections.abc import Mapping
from typing import Any

from numaplace.cli.table import NOTHING, render_table
from numaplace.core.state.measures import Measures

LEGEND = (
    "SPLIT: on more NUMA nodes than needed. UNPINNED: eligible for exclusive CPUs, but without them.\n"
    "IMBALANCE: the used share of the fullest NUMA node minus that of the emptiest."
)
GPU_HEADINGS = ("GPUS WITHOUT\nA NEAR NIC", "GPUS THAT\nSHARE A PORT")
_LABEL_COLUMNS, _CELL_COLUMNS = 28, 8
"""With six settings, a turned table then has at most 100 columns."""


def gpus_text(gpus: float, far: float, sharing: float) -> str:
    return f"GPUs with NICs: {gpus:.0f}. Without a near NIC: {far:.0f}. Sharing a port: {sharing:.0f}."


def measures_table(rows: Mapping[str, Measures], *, colour: bool, turned: bool = False) -> str:
    """Return a table with a row for each title, or ``turned``, with a row for each measure."""
    resources = sorted({name for measures in rows.values() for name in measures.imbalance})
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
            *(f"{one.imbalance[name]:.0f} %" if name in one.imbalance else NOTHING for name in resources),
        )
        for title, one in rows.items()
    ]
    if turned:
        labels = (textwrap.fill(heading, _LABEL_COLUMNS, subsequent_indent="  ") for heading in headings)
        columns = ([textwrap.fill(cell, _CELL_COLUMNS) for cell in row] for row in cells)
        headings, *cells = zip(labels, *columns, strict=True)
    return render_table(headings, cells, right=headings[1:], colour=colour)


def measures_document(measures: Measures) -> dict[str, Any]:
    return {
        "rejectedPods": round(measures.rejected, 2),
        "splitContainers": round(measures.split, 2),
        "unpinnedContainers": round(measures.unpinned, 2),
        "emptyNumaNodes": round(measures.empty, 2),
        "imbalancePercent": {name: round(gap, 1) for name, gap in measures.imbalance.items()},
    } | gpus_document(measures.gpus, measures.far, measures.sharing)


def gpus_document(gpus: float, far: float, sharing: float) -> dict[str, Any]:
    return {
        "gpusWithNics": round(gpus, 2),
        "gpusWithoutNearNic": round(far, 2),
        "gpusSharingPort": round(sharing, 2),
    }
