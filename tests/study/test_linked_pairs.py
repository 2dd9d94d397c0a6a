"""The study of GPUs that are linked in pairs."""

import pytest

from study.links import BRIDGE, ROWS, SWITCH, Arm, Row, main, play


@pytest.mark.parametrize("link", [BRIDGE, SWITCH])
def test_known_links_leave_more_pairs_whole(link):
    unlinked = {arm: play(Row(link, 1, 0.8), arm, seed=0, jobs=100) for arm in Arm}
    assert unlinked[Arm.PACKED] < min(unlinked[Arm.LINKS_HIDDEN], unlinked[Arm.PLUGIN])


def test_the_table_has_a_cell_for_each_arm(capsys):
    assert main(["--seeds", "2", "--jobs", "5", "--processes", "1"], rows=ROWS[:1]) == 0
    assert capsys.readouterr().out.splitlines()[-1].count("±") == len(Arm)
