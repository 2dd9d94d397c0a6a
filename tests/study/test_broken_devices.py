"""The study of Jobs that fail and are retried."""

from __future__ import annotations

from study.broken import Arm, main, play


def test_retries_escape_a_broken_gpu_at_least_as_often_as_with_the_plugin_alone():
    fail_again = {arm: play(arm, seed=0, jobs=200)[0] for arm in Arm}
    assert fail_again[Arm.PACKED] <= fail_again[Arm.PLUGIN]
    assert fail_again[Arm.PACKED] < fail_again[Arm.FORGETTING]


def test_the_table_has_a_row_for_each_arm(capsys):
    assert main(["--seeds", "2", "--jobs", "5", "--processes", "1"]) == 0
    assert capsys.readouterr().out.count("±") == 4 * len(Arm)
