"""The running daemon keeps the CPU shares of its pod. e2e/cluster/test_saturated.py has real cgroups."""

import errno
from functools import partial
from unittest.mock import Mock

import pytest
from attach_site import attach_site
from daemon_site import VF, until
from doubles.cpu_cgroups import POD, CpuCgroups
from numaplace.adapters.host import pod_shares
from numaplace.daemon import cpu_shares


@pytest.fixture
def cgroups(tmp_path, monkeypatch):
    made = CpuCgroups(tmp_path, {POD: 2})
    monkeypatch.setattr(pod_shares, "MOUNT", str(made.mount))
    monkeypatch.setattr(
        "numaplace.daemon.node.shares_file", partial(pod_shares.shares_file, str(made.procfs))
    )
    monkeypatch.setattr(cpu_shares, "CHECK_SECONDS", 0.02)
    return made


async def test_the_shares_return_after_a_reset_also_in_a_daemon_that_waits(site, cgroups):
    async def is_repaired():
        cgroups.file(POD).write_text("2\n")
        await until(lambda: cgroups.shares() == {POD: 255})

    async with site.serving():
        await is_repaired()
        await is_repaired()
        async with site.serving(wait=False) as waiting:
            assert not waiting.node.services.acts
            # Either daemon may be the first to see a reset.
            while not waiting.log.events(cpu_shares.CHANGED):
                await is_repaired()


@pytest.mark.parametrize(("version", "expected"), [("v1.35.4", 255), ("v1.36.0", 2)])
async def test_a_kubelet_that_would_report_the_shares_finds_none(site, api, cgroups, version, expected):
    async with attach_site(site, api) as node:
        node.set_version(version)
        async with node.serving() as served:
            await until(lambda: served.node.services.probe.latest.version)
            cgroups.file(POD).write_text(str(257 - expected))
            await until(lambda: cgroups.shares() == {POD: expected})


@pytest.mark.parametrize(("code", "is_retried"), [(errno.EACCES, False), (errno.EROFS, True)])
async def test_a_refused_write_costs_only_the_shares(site, cgroups, monkeypatch, code, is_retried):
    monkeypatch.setattr(cpu_shares, "adjust", adjust := Mock(side_effect=OSError(code, "refused")))
    site.poll_seconds = 0.1
    async with site.serving() as served:
        await served.listed(3)
        assert [await site.nodes(name, {VF: 1}) for name in "ab"] == [{0}, {1}]
        assert served.count("numaplace_task_restarts_total") == 0
    assert [one["event"] for one in served.log.troubles] == [cpu_shares.NOT_CHANGED]
    assert (adjust.call_count > 1) == is_retried
