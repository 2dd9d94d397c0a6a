"""The study of clusters with bridges, and of unequal NUMA nodes."""

from numaplace.core.model.names import Strategy

from study import layouts
from study.layouts import BRIDGED, UNEQUAL, split_on_one_node, unlinked_in_cluster

PACK = Strategy.MOST_ALLOCATED


def test_no_job_lacks_a_bridge_while_nodes_are_empty():
    assert unlinked_in_cluster(BRIDGED[0], PACK, 0, 120) == 0


def test_the_order_of_unequal_numa_nodes_does_not_matter():
    large_first, small_first = (split_on_one_node(row, PACK, 0, 120) for row in UNEQUAL[:2])
    assert large_first == small_first < split_on_one_node(UNEQUAL[0], None, 0, 120)


def test_the_table_has_a_cell_for_each_column(capsys, monkeypatch):
    monkeypatch.setattr(layouts, "TABLES", {"Split": (split_on_one_node, UNEQUAL[:1])})
    assert layouts.main(["--seeds", "2", "--jobs", "5", "--processes", "1"]) == 0
    assert capsys.readouterr().out.count("±") == len(layouts.COLUMNS)
