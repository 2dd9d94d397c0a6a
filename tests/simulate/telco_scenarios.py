"""Scenarios of network functions, and the ``simulate`` command on them."""

import io
import json

from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.core.model.names import MARKER

VF = "example.com/vf"
ALIGNING = {
    "topologyManagerPolicy": "single-numa-node",
    "cpuManagerPolicy": "static",
    "reservedSystemCPUs": "0",
}
STATIC_MEMORY = {
    "memoryManagerPolicy": "Static",
    "reservedMemory": [{"numaNode": 0, "limits": {"memory": "1Gi"}}],
}


def container(name, cpus, vfs=0, *, marked=True):
    amounts = {"cpu": cpus, "memory": "1Gi", "hugepages-1Gi": "1Gi", VF: vfs, MARKER: int(marked)}
    return {"name": name} | {key: amount for key, amount in amounts.items() if amount}


def scenario(pods, *, placement, kubelet=ALIGNING, pages=(16, 16), **more):
    """Return a scenario whose NUMA nodes each have 16 CPUs, 4 VFs, and hugepages as in ``pages`` (GiB).

    Each of ``pods`` is a pod's mapping, or only its list of containers.
    """
    nodes = [
        {"id": id_, "cpus": f"{16 * id_}-{16 * id_ + 15}", "memory": "64Gi", "hugepages-1Gi": f"{size}Gi"}
        for id_, size in enumerate(pages)
    ]
    devices = [{"resource": VF, "numa": id_, "count": 4} for id_ in range(len(pages))]
    specs = (pod if isinstance(pod, dict) else {"containers": pod} for pod in pods)
    steps = [{"create": {"name": f"p{number}", **spec}} for number, spec in enumerate(specs)]
    node = {"numaNodes": nodes, "devices": devices}
    return {"node": node, "kubelet": kubelet, "placement": placement, "steps": steps, **more}


def printed(directory, document, *options):
    """Return standard output and standard error."""
    file, out, err = directory / "scenario.json", io.StringIO(), io.StringIO()
    file.write_text(json.dumps(document))
    assert main(["simulate", str(file), *options], Console(out=out, err=err, env={})) == 0, err.getvalue()
    return out.getvalue(), err.getvalue()


def result(directory, document, *options):
    return json.loads(printed(directory, document, "-ojson", *options)[0])


def homes(found):
    """Return the NUMA node of the first exclusive CPU of each pod's containers."""
    return [
        [int(one["cpus"].replace(",", "-").split("-")[0]) // 16 for one in step["containers"]]
        for step in found["steps"]
    ]
