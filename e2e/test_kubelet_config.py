"""Real kubelets start with the output of ``numaplace kubelet-config``, also after a boot with less memory.

Each seed draws a machine and a distribution's reservations. ``NUMAPLACE_E2E_RESERVATIONS`` sets the number of
seeds (default 2), ``NUMAPLACE_E2E_FIRST_SEED`` where to begin.
"""

from __future__ import annotations

import os
import re
import subprocess
from dataclasses import replace
from pathlib import Path
from random import Random
from typing import Any

import pytest
import yaml
from harness.apiserver import fake_cluster
from harness.backend import SimulatedNode, Tools, simulated_node
from harness.daemon import COMMAND
from harness.kubelet import KubeletOptions
from harness.logs import LogKeeper
from harness.pods import Pod, unique
from harness.topology import NumaNode, SimulatedTopology
from harness.waiters import until
from numaplace.core.model.quantity import parse_quantity

FIRST_SEED = int(os.environ.get("NUMAPLACE_E2E_FIRST_SEED", "0"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("NUMAPLACE_E2E_RESERVATIONS", "2")))
MIB, GIB = 1 << 20, 1 << 30
FLAGS = {
    "systemReserved": "system-reserved",
    "kubeReserved": "kube-reserved",
    "evictionHard": "eviction-hard",
}
POLICIES = {
    "topologyManagerPolicy": "single-numa-node",
    "topologyManagerScope": "pod",
    "cpuManagerPolicy": "static",
    "memoryManagerPolicy": "Static",
}


def machine(random: Random) -> SimulatedTopology:
    """Draw 2 to 8 NUMA nodes. The first is ordinary; others may lack CPUs or memory, or be nearly full."""
    nodes: list[NumaNode] = []
    for id_ in range(random.randint(2, 8)):
        kind = random.choice(["usual"] * 4 + ["no CPUs", "no memory", "nearly all pages"]) if id_ else "usual"
        first = sum(len(node.cpus) for node in nodes)
        cpus = tuple(range(first, first + (0 if kind == "no CPUs" else 8)))
        gib = 0 if kind == "no memory" else random.choice([16, 32, 128])
        pages_gib = gib - 1 if kind == "nearly all pages" else random.choice([0, gib // 4])
        firmware_bytes = 4096 * random.randrange(100_000) if gib else 0
        nodes.append(NumaNode(id_, cpus, gib * GIB - firmware_bytes, pages_gib * GIB))
    return SimulatedTopology(tuple(nodes))


def reservations(random: Random, topology: SimulatedTopology) -> dict[str, Any]:
    """Draw settings of the kinds that distributions have. One may exceed a NUMA node's memory."""
    third = sum(node.memory_bytes - node.hugepages_bytes for node in topology.nodes) // 3
    settings: dict[str, Any] = {"evictionHard": {"nodefs.available": "0%", "imagefs.available": "0%"}}
    if threshold := random.choice(["", "100Mi", "750Mi", "200M", "5%", "0.3%", "0%", "100%"]):
        settings["evictionHard"]["memory.available"] = threshold
    for key in ("systemReserved", "kubeReserved"):
        amounts = {
            "cpu": random.choice(["", "", "90m", "1500m"]),
            "memory": random.choice(["", "", "", "893Mi", "1.5G", f"{third // MIB}Mi"]),
            "ephemeral-storage": random.choice(["", "", "1Gi"]),
        }
        settings[key] = {name: amount for name, amount in amounts.items() if amount}
    cgroups = {"systemReservedCgroup": "/system", "kubeReservedCgroup": "/runtime"}
    return settings | {"reservedSystemCPUs": ""} | random.choice([{}, cgroups, {"reservedSystemCPUs": "0,2"}])


def as_flag(key: str, value: dict[str, str]) -> str:
    sign = "<" if key == "evictionHard" else "="
    return f"--{FLAGS[key]}={','.join(f'{name}{sign}{amount}' for name, amount in value.items())}"


def ask(node: SimulatedNode) -> subprocess.CompletedProcess[str]:
    kubelet, host, file = node.kubelet, node.folder / "host", node.folder / "numaplace.yaml"
    with fake_cluster(node.folder) as cluster:
        cluster.serve_configz(kubelet)
        cluster.mirror(kubelet)
        sockets = {
            "devicePluginDirectory": str(kubelet.device_plugins),
            "podResourcesSocket": str(kubelet.pod_resources_socket),
            "podsSocket": str(kubelet.pods_socket),
        }
        roots = {"sysfs": str(host / "sys"), "procfs": str(host / "proc")}
        file.write_text(yaml.safe_dump({"kubelet": sockets, "host": roots, "http": {"address": ""}}))
        command = [COMMAND, "kubelet-config", "--config", file]
        done = subprocess.run(
            command, env=os.environ | cluster.env, capture_output=True, text=True, check=False
        )
    print(done.stdout, done.stderr)
    assert done.returncode == 0
    return done


def assert_aligns(node: SimulatedNode, topology: SimulatedTopology) -> None:
    """A kubelet also starts if a share exceeds its NUMA node, and then offers almost unlimited memory."""
    configz = node.kubelet.configz()
    assert POLICIES.items() <= configz.items()
    for entry in configz["reservedMemory"]:
        one = topology.nodes[entry["numaNode"]]
        assert parse_quantity(entry["limits"]["memory"]) < one.memory_bytes - one.hugepages_bytes
    pod = Pod.of(unique("database"), {"cpu": 2, "memory": "64Mi"})
    node.create(pod)
    until(lambda: node.running(pod.name), "the pod to run", detail=lambda: node.rejected(pod.name))
    (held,) = node.held()[pod.name].values()
    assert (len(held.cpus), len({topology.node_of_cpu()[cpu] for cpu in held.cpus})) == (2, 1)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize(
    "variable", ["NUMAPLACE_E2E_KUBELET", "NUMAPLACE_E2E_OLDER_KUBELET"], ids=["new", "old"]
)
def test_a_kubelet_starts_with_the_output(variable: str, seed: int, scratch: Path, logs: LogKeeper) -> None:
    random = Random(seed)
    topology = machine(random)
    settings = reservations(random, topology)
    flags = {key: as_flag(key, settings.pop(key)) for key in FLAGS if settings[key] and random.random() < 0.4}
    drop_ins = scratch / unique("drop-ins")
    drop_ins.mkdir()
    settings["enforceNodeAllocatable"] = ["none"]  # With --config-dir, an empty list gets the default.
    options = KubeletOptions(extra=settings, flags=(f"--config-dir={drop_ins}", *flags.values()))
    print(topology, options)
    tools = Tools(Path(os.environ[variable]))
    with simulated_node(tools, scratch, topology=topology, options=options, logs=logs) as node:
        kubelet, before = node.kubelet, node.kubelet.configz()
        said = ask(node)

        # The printed steps.
        kubelet.stop()
        (drop_ins / "90-numa.conf").write_text(said.stdout)
        named = re.findall(r"--[a-z-]+", said.stderr)
        kept = tuple(flag for flag in options.flags if flag.partition("=")[0] not in named)
        kubelet.options = replace(options, flags=kept)
        (removal,) = re.findall(r"(?m)^ +(rm -f .*)$", said.stderr)
        subprocess.run(["sh", "-c", removal], check=True)
        kubelet.start()
        assert_aligns(node, topology)
        after = kubelet.configz()
        for key in ("systemReserved", "kubeReserved"):
            assert before.get(key, {}).items() <= after.get(key, {}).items()
        assert [after.get(key) for key in before if "Cgroup" in key] == [
            before[key] for key in before if "Cgroup" in key
        ]

        # A boot, which follows the printed rule.
        kubelet.kill()
        smaller = SimulatedTopology(
            tuple(
                replace(one, memory_bytes=max(0, one.memory_bytes - 4096 * random.randrange(1, 12_000)))
                for one in topology.nodes
            )
        )
        smaller.write(node.folder / "host")
        (state,) = re.findall(r"'r! (\S+)'", said.stderr)
        Path(state).unlink()
        kubelet.start()
        assert_aligns(node, smaller)
        assert ask(node).stdout == ""
