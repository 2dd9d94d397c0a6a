"""Advice for servers with more than 8 NUMA nodes must not stop or hang their kubelet."""

from dataclasses import replace

import pytest
from doctor_site import Report
from numaplace.doctor.checks.table import examine

OPTION, EXCEEDED = "max-allowable-numa-nodes", "topology-manager-limit-exceeded"
STATIC_CPUS = {"cpuManagerPolicy": "static", "reservedSystemCPUs": "0"}
GB200, EPYC = (34, 2), (24, 24)


def enlarge(patient, nodes, with_cpus):
    for node in range(2, nodes):
        patient.host.numa_node(node, cpus=str(14 + node) if node < with_cpus else "")


async def report_of(patient, version, **config):
    return Report(examine(replace(await patient.facts(**config), kubelet_program=version)))


@pytest.mark.parametrize(
    ("server", "version", "managers", "hang"),
    [
        (GB200, "v1.31.4", {}, "each device request"),
        (GB200, "v1.35.4", {}, "each device request"),
        (GB200, "", {}, "before 1.36"),
        (GB200, "v1.36.8", STATIC_CPUS, ""),
        (EPYC, "v1.37.2", STATIC_CPUS, "exclusive CPUs"),
        (EPYC, "v1.37.2", {}, ""),
        ((9, 2), "v1.31.4", STATIC_CPUS, ""),
    ],
)
async def test_a_higher_limit_is_advised_only_if_the_kubelet_bears_it(
    running, server, version, managers, hang
):
    enlarge(running, *server)
    kubelet = {"topologyManagerPolicy": "best-effort", **managers}
    running.kubelet_file(**kubelet)
    advice = (await report_of(running, version)).problem("numa", EXCEEDED, "(8)").advice
    assert "topologyManagerPolicy: none" in advice
    assert (f'{OPTION}: "{server[0]}"' in advice) == (not hang)

    running.kubelet_file(**kubelet, topologyManagerPolicyOptions={OPTION: str(server[0])})
    report = await report_of(running, version)
    expected = [report.warning("numa", EXCEEDED, "can hang", hang)] if hang else []
    assert report.with_code("numa", EXCEEDED) == expected


@pytest.mark.parametrize(
    ("server", "mode", "helps"),
    [
        ((9, 9), "exclusive", True),
        ((9, 9), "follow", False),
        (GB200, "exclusive", False),
        (EPYC, "exclusive", False),
    ],
)
async def test_numaplaces_own_limit_is_advised_only_if_it_helps(running, server, mode, helps):
    enlarge(running, *server)
    report = await running.examine(nri={"mode": mode, "socket": str(running.site.root / "nri.sock")})
    assert bool(report.with_code("numa", "numaplace-limit-exceeded")) == helps


@pytest.mark.parametrize("config", [{"followCPUs": False, "strategy": "pack"}, {"strategy": "spread"}])
@pytest.mark.parametrize("nodes", [8, 9])
async def test_an_aligning_policy_is_advised_only_if_the_kubelet_starts_with_it(running, config, nodes):
    enlarge(running, nodes, 2)
    running.kubelet_file(**STATIC_CPUS)
    report = await running.examine(**config)
    assert any("best-effort" in one.advice for one in report.findings) == (nodes == 8)


async def test_the_devices_of_a_gh200_are_rightly_on_its_only_numa_node_with_cpus(running):
    enlarge(running, 9, 1)
    running.host.numa_node(1)
    report = await running.examine(resources=[{"name": "intel.com/vf", "sriov": {"pfNames": ["ens0"]}}])
    assert not [one for one in report.worse_than_ok() if one.check == "numa"]
