"""``doctor`` must explain a kubelet that does not start, so no value of its file may stop ``doctor``."""

import json
from pathlib import Path

from doctor_site import Patient
from numaplace.adapters.kubelet.config.read import settings_of
from numaplace.adapters.kubelet.config.start_up import HostMachine, start_up_refusals
from numaplace.core.model.topology import NumaTopology
from other_types import KUBELET, variants
from yaml_text import read_yaml

CASES = read_yaml((Path(__file__).parents[1] / "cases/kubelet/configurations.yaml").read_text())


async def test_a_value_of_another_type_is_named(patient: Patient) -> None:
    for one in variants(KUBELET, seed="doctor"):
        patient.kubelet_file(**one.document)
        findings = (await patient.examine()).worse_than_ok()
        said = " ".join(f"{found.summary} {found.detail} {found.advice}" for found in findings)
        # An empty value counts as a missing key.
        assert not one.value or str(one.path[0]) in said, (one.path, one.value, said)


def test_no_rule_depends_on_a_value_s_type() -> None:
    """The recorded cases have every key that a rule reads."""
    machine = HostMachine(NumaTopology((0, 1)))
    for case in CASES:
        for one in variants(case["config"], seed=json.dumps(case)):
            settings_of(one.document)
            assert all(failure.key for failure in start_up_refusals(one.document, machine)), one
