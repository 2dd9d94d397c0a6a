"""Large services beside Jobs: the default spreading, and the plans of ``fit``."""

import pytest

from study.cluster import SECOND
from study.replay import setups
from study.service_cluster import ServiceCluster
from study.service_trace import END_HOURS, read_services
from study.services import ROWS, main, measure
from study.traces import Job
from study.worlds import GPU

HEADER = "app_name,gpu_request,creation_time,deletion_time\n"


@pytest.mark.parametrize(
    ("follows_plans", "wait_hours", "fullest", "evictions"),
    [(False, END_HOURS - 200.5, 25, 0), (True, 0.5 + 30 * SECOND, 48, 1)],
)
def test_a_large_pod_beside_four_replicas_on_four_nodes(follows_plans, wait_hours, fullest, evictions):
    pods = [*(Job(n, END_HOURS, {GPU: 1}, service=0) for n in range(4)), Job(200.5, 201, {GPU: 8})]
    found = measure(setups(4)["`goal: pack`"], pods, follows_plans=follows_plans, seed=0)
    assert found["wholeNodeWaitMinutes"] == pytest.approx(60 * wait_hours)
    assert (round(found["fullest"]), round(21 * found["evictions"])) == (fullest, evictions)


def test_the_default_spreading_outvotes_bin_packing():
    pods = [Job(n, END_HOURS, {GPU: 1}, service=0) for n in range(2)]
    assert measure(setups(4)["with MostAllocated"], pods, follows_plans=False, seed=0)["fullest"] == 50


def test_a_replica_that_is_deleted_while_pending_never_starts():
    pods = [Job(0, 5, {GPU: 8}), Job(1, 2, {GPU: 1}, service=0), Job(1, 9, {GPU: 1}, service=0)]
    cluster = ServiceCluster(setups(1)["`goal: pack`"], pods, follows_plans=False, seed=0)
    cluster.run()
    assert cluster.fates.waits == {0: 0, 2: 4}


def test_the_table_and_its_files(tmp_path, capsys):
    jobs, services = tmp_path / "jobs.csv", tmp_path / "services.csv"
    arguments = [str(jobs), str(services), "--nodes=2", "--seeds=1", "--processes=1"]
    jobs.write_text("duration_s,gpus\n90000,8\n")
    services.write_text(HEADER + "a,1,,7200\nb,0,,\na,1,3600,\n")
    assert read_services(services) == [[(0, 2), (1, END_HOURS)]]
    assert main(arguments) == 0
    assert len(capsys.readouterr().out.splitlines()) == 2 + len(ROWS)
    services.write_text(HEADER + "a,1,yesterday,\n")
    assert main(arguments) == 2
    assert "services.csv:2: " in capsys.readouterr().err
