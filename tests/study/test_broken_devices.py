"""The study of Jobs that fail and are retried."""

import pytest

from study import broken_ports, broken_shares
from study.broken import CLUSTERS, Arm, main, play


def test_retries_escape_a_broken_gpu_at_least_as_often_as_with_the_plugin_alone():
    fail_again = {arm: play(arm, nodes=16, seed=0, jobs=200)[0] for arm in Arm}
    assert fail_again[Arm.PACKED] <= fail_again[Arm.PLUGIN]
    assert fail_again[Arm.PACKED] < fail_again[Arm.FORGETTING]


def test_the_table_has_a_row_for_each_arm(capsys):
    assert main(["--seeds", "2", "--jobs", "5", "--processes", "1"]) == 0
    assert capsys.readouterr().out.count("±") == 4 * len(Arm) * len(CLUSTERS)


@pytest.mark.parametrize("setup", broken_shares.SETUPS, ids=lambda setup: setup.name)
def test_jobs_escape_a_broken_card_or_port_and_a_buggy_job_crowds_none(setup):
    again, lost, imbalance = broken_shares.play(setup, broken_shares.Arm.NUMAPLACE, seed=0, jobs=3)
    assert (again, lost) == (0, 0)
    assert imbalance <= 2
    assert broken_shares.play(setup, broken_shares.Arm.FORGETTING, seed=0, jobs=3)[1] > 0


def test_the_table_of_shares_has_a_row_for_each_setup_and_arm(capsys):
    assert broken_shares.main(["--seeds", "2", "--jobs", "1", "--processes", "1"]) == 0
    assert capsys.readouterr().out.count("±") == 3 * len(broken_shares.SETUPS) * len(broken_shares.Arm)


def test_a_whole_node_job_escapes_a_broken_port_and_keeps_half_of_the_ports():
    failed_pods, lost, _, ports = broken_ports.play(broken_shares.Arm.NUMAPLACE, seed=0, jobs=3)
    assert 2 <= failed_pods <= 3
    assert (lost, ports) == (0, 4)
    assert broken_ports.play(broken_shares.Arm.FORGETTING, seed=0, jobs=1) == (7, 100, 100, 8)
