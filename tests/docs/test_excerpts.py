"""Excerpts that are otherwise compared only in the cluster suites, which CI does not run."""

import io
import json
from pathlib import Path

from cli.listed_cluster import GPU, ListedCluster, with_allocated
from doc_commands import excerpts, shows
from numaplace.api.nri import HintedPod
from numaplace.cli.console import Console
from numaplace.cli.health.doctor_output import as_text
from numaplace.cli.main import main
from numaplace.core.pinning.label_hints import LabelHint
from numaplace.doctor.checks.exclusive_label import label_hints

DOCS = Path(__file__).resolve().parents[2] / "docs"
VF = "intel.com/sriov_vf"


def excerpt(page, word):
    (text,) = (text for _, text in excerpts(DOCS / page) if word in text)
    return text


def test_doctor_lists_unpinned_databases_as_the_page_shows():
    why = "shares the CPUs of main, as container backup has no limit for cpu or memory"
    pods = [HintedPod("default", f"db-{number}", LabelHint.MISSING, why) for number in range(6)]
    assert shows(as_text(list(label_hints(pods))), excerpt("databases.md", "databases-unpinned"))


def test_explain_gives_the_cause_of_a_pending_pod_as_the_page_shows(tmp_path):
    cluster = ListedCluster()
    cluster.node("worker-1", free=(5, 6), each=8)
    node = with_allocated(cluster.states["worker-1"]) | {"policy": "single-numa-node", "admission": {}}
    container = {"name": "main", "resources": {"limits": {VF: 7}}}
    nodes, pod = tmp_path / "nodes", tmp_path / "pod.json"
    nodes.write_text(f"worker-1 {json.dumps(node).replace(GPU, VF)}\n")
    pod.write_text(
        json.dumps({"kind": "Pod", "metadata": {"name": "p"}, "spec": {"containers": [container]}})
    )
    console = Console(out=io.StringIO(), err=io.StringIO(), env={})
    main(["explain", "-f", str(pod), "--daemons", str(nodes)], console)
    output = console.out.getvalue()
    assert shows(output, excerpt("troubleshooting.md", "fits nowhere (free: 5")), output
