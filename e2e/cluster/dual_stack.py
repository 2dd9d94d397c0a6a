"""Adds IPv6 to a node before its kubelet starts, in the cluster's own network namespaces."""

import json
import subprocess
from pathlib import Path

from cluster.nodes import Space

_ROUTER = "fd88::1"


def add_ipv6(space: Space, *, first: bool) -> dict[str, str]:
    """Give the node and its future pods IPv6 addresses too; return the kubelet's flag for them.

    The kubelet lists a pod's addresses in the order of the node's own, so ``first`` decides each ``podIP``.
    """
    spec = space.spec
    address, subnet = f"fd88::1{spec.number}", f"fd88:{spec.number}::/64"
    Path("/proc/sys/net/ipv6/conf/all/forwarding").write_text("1")
    for arguments in (
        f"address replace {_ROUTER}/64 dev nodes nodad",
        f"-n {spec.name} address add {address}/64 dev eth0 nodad",
        f"-n {spec.name} route add default via {_ROUTER}",
        f"route add {subnet} via {address}",
    ):
        subprocess.run(["ip", "-6", *arguments.split()], check=True)

    # containerd watches this file.
    (file,) = (space.folder / "containerd/net").iterdir()
    network = json.loads(file.read_text())
    ipam = network["plugins"][0]["ipam"]
    ipam["ranges"].append([{"subnet": subnet}])
    ipam["routes"].append({"dst": "::/0"})
    file.write_text(json.dumps(network))
    return {"--node-ip": f"{address},{spec.address}" if first else f"{spec.address},{address}"}
