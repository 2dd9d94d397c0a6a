"""DRA findings that no test with a daemon produces."""

from dataclasses import replace

from numaplace.api.claims import ClaimsStatus, DraDevice
from numaplace.doctor.checks.dra import dra
from numaplace.doctor.facts import DaemonFact
from numaplace.doctor.findings import Level

DRIVER = "gpu.example.com"


async def test_missing_permissions_are_a_warning_only_on_a_node_with_a_driver(patient):
    facts = await patient.facts()

    def findings(status):
        return list(dra(replace(facts, daemon=DaemonFact("", claims=status))))

    (ignored,) = findings(ClaimsStatus((), {"resourceslices": "403"}))
    assert (ignored.level, ignored.code) == (Level.OK, "permission-denied")
    denied, devices = findings(ClaimsStatus((DRIVER,), {"deviceclasses": "403"}, (DraDevice(DRIVER, "a"),)))
    assert (denied.level, denied.code) == (Level.WARNING, "permission-denied")
    assert "deviceclasses" in denied.advice
    assert (devices.level, devices.code) == (Level.OK, "devices-without-numa-node")
