"""``doctor`` says whether the Node's fit labels are up to date."""

from __future__ import annotations

from dataclasses import replace

import pytest
from numaplace.api.fit_labels import FitLabelsStatus
from numaplace.doctor.checks.table import examine
from numaplace.doctor.facts import DaemonFact, Sample
from numaplace.doctor.findings import Level


@pytest.mark.parametrize(
    ("on", "status", "expected"),
    [
        (False, None, []),
        (True, FitLabelsStatus(), [(Level.OK, "fit-labels-current")]),
        (True, None, [(Level.WARNING, "fit-labels-stale")]),
        (True, FitLabelsStatus(problem="403"), [(Level.WARNING, "fit-labels-stale")]),
        (
            True,
            FitLabelsStatus(unlabelled=("example.com/ninth",)),
            [(Level.OK, "fit-labels-current"), (Level.WARNING, "fit-labels-incomplete")],
        ),
    ],
)
async def test_the_daemons_report(running, on, status, expected):
    facts = await running.facts(cluster={"fitLabels": on})
    samples = (Sample("numaplace_build_info", {}, 1),)
    daemon = DaemonFact("http://127.0.0.1:1", 200, "ready", samples, fit_labels=status)
    found = [one for one in examine(replace(facts, daemon=daemon)) if one.code.startswith("fit-labels")]
    assert [(one.level, one.code) for one in found] == expected
