"""The study of real servers."""

import pytest

from study.servers import RDMA, ROWS, Row, machine_of, main, play, world_of
from study.worlds import GPU


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row.name)
def test_the_largest_job_takes_every_gpu_and_port(row):
    gpus = 4 if row.server == "GB200" else 8
    nics = {f"nvidia.com/rdma{number}": 1 for number in range(gpus)} if row.rails else {RDMA: gpus}
    assert world_of(row, machine_of(row)).requests[-1].amounts == {GPU: gpus, **nics}


def test_a_pool_gives_each_gpu_a_near_nic():
    alone, placed = (play(Row("XE9680", rails=False), 0, 30, numaplace=on) for on in (False, True))
    assert alone["near"] < 60
    assert placed == {"near": 100, "sharing": 0}


def test_the_table_has_a_cell_for_each_column(capsys):
    assert main(["--seeds", "2", "--jobs", "5", "--processes", "1"], rows=ROWS[-1:]) == 0
    last = capsys.readouterr().out.splitlines()[-1]
    assert last.startswith("| GB200, rails |")
    assert last.count("±") == 4
