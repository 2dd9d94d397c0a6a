"""Remedies for the binding gate. ``doctor`` judges the response of a running gate to its probe."""

from dataclasses import replace

from doctor_site import Report
from gate.gate_site import gate_site
from numaplace.doctor.checks.table import examine
from numaplace.doctor.cluster_objects import parse_cluster_objects
from numaplace.gate.decide import PROBE_POD


async def test_the_permission_for_namespaces_needs_no_restart(running, tmp_path):
    facts = await running.facts(gate={"serviceAccount": "numaplace/gate"})

    async def report(gate):
        probe = await gate.bind(PROBE_POD, dryRun=True)
        objects = parse_cluster_objects(f"node n1\ndaemon n1\nwebhook np\nprobe {probe}", source="test")
        return Report(examine(replace(facts, cluster_objects=objects)))

    async with gate_site(tmp_path, refuse={"namespaces": 403}) as gate:
        before = await report(gate)
        gate.api.refuse.clear()
        await gate.wait_metric("problem", {})
        after = await report(gate)
    before.assert_remedied("installation gate-without-namespaces", "list and watch namespaces", after=after)
    assert after.with_code("installation", "gate-reached")
