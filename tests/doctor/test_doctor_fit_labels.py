"""``doctor`` says whether the Node's fit labels are up to date."""

import re
from dataclasses import replace
from pathlib import Path

import pytest
from numaplace.api.fit_labels import FitLabelsStatus
from numaplace.core.scheduling import keys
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


def test_the_advised_labeldrop_removes_the_fit_labels_and_no_other():
    pattern = ".*_numaplace_io_.*"

    def dropped(key):
        """Prometheus replaces a key's punctuation, and matches the whole name."""
        return re.fullmatch(pattern, re.sub(r"\W", "_", key))

    kinds = (keys.ALIGNED, keys.FIRST, keys.OTHER)
    assert all(dropped(keys.compute_key(kind, name)) for kind in kinds for name in keys.COMPUTE)
    assert not any(map(dropped, ("numaplace.io/enabled", "kubernetes.io/hostname")))
    for file in ("charts/numaplace/templates/NOTES.txt", "docs/production.md"):
        assert f"{{action: labeldrop, regex: '{pattern}'}}" in (Path(__file__).parents[2] / file).read_text()
