"""Files that somebody else writes: whatever is in them, it is used, or refused in a few words."""

import json
import os
import random
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from doubles.host import FakeHost
from effort import EFFORT, examples
from hypothesis import given, settings
from hypothesis import strategies as st
from numaplace.adapters.host.declared.load import load_declared
from numaplace.adapters.host.numa_file import load_numa_file
from numaplace.adapters.host.source import make_source
from numaplace.adapters.host.spec import GpuSpec
from numaplace.adapters.host.topology_file import load_topology_file
from numaplace.adapters.kubelet.checkpoint import read_checkpoint
from numaplace.adapters.kubelet.config.read import read_kubelet_config
from numaplace.adapters.kubelet.constants import CHECKPOINT
from numaplace.config.load import load_config
from numaplace.core.model.names import ResourceName
from numaplace.daemon.features.relay.memory import VendorMemory
from numaplace.simulate.scenario.load import load_scenario
from numaplace.util.errors import MAX_PROBLEM_LENGTH, MAX_PROBLEMS, ConfigError
from yaml_text import read_yaml, write_yaml

Read = Callable[[Path], Any]


def checkpoint(file: Path) -> object:
    link = file.parent / CHECKPOINT
    link.unlink(missing_ok=True)
    link.symlink_to(file)
    return read_checkpoint(file.parent)


def cdi(file: Path) -> object:
    host = FakeHost(file.parent / "host")
    host.gpu("nvidia", "0000:17:00.0")
    folder = file.parent / "host/etc/cdi"
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "a.yaml").unlink(missing_ok=True)
    (folder / "a.yaml").symlink_to(file)
    return make_source(GpuSpec("nvidia"), resource=ResourceName("a.com/x"), roots=host.roots).scan()


READERS: dict[str, Read] = {
    "configuration": lambda file: load_config(file, env={}, flags={}),
    "declared": load_declared,
    "numaFile": load_numa_file,
    "topology file": load_topology_file,
    "scenario": load_scenario,
    "kubelet": lambda file: read_kubelet_config(file=file, directory=None, procfs=Path("/nowhere")),
    "relay memory": lambda file: VendorMemory(file, (), file.parent, Path("/proc")).read(known_nodes=(0, 1)),
    "checkpoint": checkpoint,
    "CDI": cdi,
}

MANY = 20_000 if EFFORT >= 1 else 8000
"""Entries of a long text: above 64 KiB, a file is not parsed again after an error."""

BOMB = "a0: &a0 [x, x]\n" + "".join(f"a{n}: &a{n} [*a{n - 1}, *a{n - 1}]\n" for n in range(1, 60))
TEXTS = {
    "empty": "",
    "nothing": "~",
    "nested lists": "a: " + "[" * 330 + "]" * 330,
    "nested mappings": "a: " + "{b: " * 330 + "x" + "}" * 330,
    "nested blocks": "".join(" " * n + f"k{n}:\n" for n in range(330)),
    "json": '{"a":' * 5000,
    "digits": "a: " + "9" * 5000,
    "digits everywhere": f"weights: {{cpu: {'9' * 5000}}}\ndevices: [{{id: a, numaNode: {'9' * 5000}}}]",
    "aliases": BOMB,
    "a bomb as a device": BOMB + "kind: *a40\ndevices: [{name: *a40}, {id: *a40}]",
    "a long key": "k" * 500_000 + ": {" + ", ".join(f"a{n}: b" for n in range(1000)) + "}",
    "a long value": "strategy: " + "v" * 500_000,
    "many keys": "\n".join(f"k{n}: x" for n in range(MANY)),
    "many resources": "resources:\n" + "- {name: a.com/x, gpu: {vendor: nvidia}}\n" * (MANY // 4),
    "many requests": "steering:\n  requests:\n" + "  - {a.com/x: 1}\n" * MANY,
    "many devices": "devices:\n" + "- {id: x}\n" * MANY,
    "binary": "\0\x01\x02",
}


def refused_shortly(read: Read, file: Path) -> None:
    problems: tuple[str, ...] = ()
    try:
        read(file)
    except ConfigError as error:
        problems = error.problems
    assert len(problems) <= MAX_PROBLEMS + 1
    assert all(len(one) <= MAX_PROBLEM_LENGTH + 100 for one in problems)


# Slow to parse, and only one more unknown key to other readers, which get them at full effort.
LONG_LISTS = {
    "many resources": ("configuration",),
    "many requests": ("configuration",),
    "many devices": ("declared", "CDI"),
}


@pytest.mark.parametrize(
    ("reader", "text"),
    [
        (reader, text)
        for reader in READERS
        for text in TEXTS
        if EFFORT >= 1 or reader in LONG_LISTS.get(text, READERS)
    ],
)
def test_texts(reader: str, text: str, root: Path) -> None:
    file = root / "file"
    file.write_text(TEXTS[text])
    refused_shortly(READERS[reader], file)


@pytest.mark.parametrize("read", READERS.values(), ids=READERS)
def test_what_is_no_file_is_not_waited_for(read: Read, root: Path) -> None:
    os.mkfifo(root / "pipe")
    (root / "endless").symlink_to("/dev/zero")
    (root / "folder").mkdir()
    (root / "loop").symlink_to("loop")
    for name in ("pipe", "endless", "folder", "loop", "missing"):
        refused_shortly(read, root / name)


ANY = st.one_of(
    st.binary(max_size=300),
    st.text(alphabet="{}[]:,-&*!|>'\"#%@ \n\tab01~", max_size=200).map(str.encode),
)


@pytest.mark.parametrize("read", READERS.values(), ids=READERS)
def test_any_bytes(read: Read, root: Path) -> None:
    file = root / "file"

    @settings(max_examples=examples(60))
    @given(ANY)
    def one(content: bytes) -> None:
        file.write_bytes(content)
        refused_shortly(read, file)

    one()


USUAL: dict[str, str] = {
    "configuration": """
        strategy: least-allocated
        weights: {cpu: 2, intel.com/vf: 3}
        resources:
        - name: intel.com/vf
          sriov: {pfNames: ["ens0#0-3"], drivers: [iavf], rdma: true}
        - {name: nvidia.com/gpu, relay: {numaFrom: {rule: gpuUuid}}, strategy: most-allocated}
        - {name: a.com/x, declared: {file: /x}}
        relay: {directory: /var/lib/numaplace/device-plugins, accept: ["amd.com/*"]}
        steering: {mode: auto, requests: [{cpu: 2, intel.com/vf: 1}]}
        http: {address: "127.0.0.1:9477"}
        pollInterval: 5s
    """,
    "declared": "devices: [{id: a, numaNode: 1, env: {A: b}, deviceNodes: [/dev/null]}, {id: b}]",
    "numaFile": "{card0-0: 0, 'card0-*': [0, 1]}",
    "kubelet": """
        apiVersion: kubelet.config.k8s.io/v1beta1
        kind: KubeletConfiguration
        cpuManagerPolicy: static
        cpuManagerPolicyOptions: {full-pcpus-only: "true"}
        memoryManagerPolicy: Static
        topologyManagerPolicy: single-numa-node
        topologyManagerPolicyOptions: {max-allowable-numa-nodes: "8"}
        reservedSystemCPUs: 0-1
        kubeReserved: {cpu: 500m, memory: 1Gi}
        evictionHard: {memory.available: 5%}
        reservedMemory: [{numaNode: 0, limits: {memory: 1Gi}}]
        featureGates: {PodLevelResources: true}
        maxPods: 110
    """,
    "checkpoint": """
        Data:
          PodDeviceEntries:
          - {PodUID: u, ContainerName: c, ResourceName: a.com/x, DeviceIDs: {"0": [d0, d1]}, AllocResp: CgA=}
          RegisteredDevices: {a.com/x: [d0, d1]}
        Checksum: 1
    """,
    "relay memory": """
        version: 2
        vendors:
        - {resource: a.com/x, socket: /a.sock, options: CAE=, devices: [[a, [0], true]], identity: [1, 2, 3]}
    """,
    "CDI": "{cdiVersion: 0.6.0, kind: nvidia.com/gpu, devices: [{name: all, containerEdits: {env: [A=b]}}]}",
}
ODD = (
    None, True, 0, -1, 10**30, 1.5, float("nan"), float("inf"), "", " ", "\0", "9" * 5000, "1e400", "-5%",
    "\u0661", "x" * 5000, [], [[]], [None], {}, {"": None}, {"a": {"a": 1}}, "0-99999999", "64", "1Ei",
)  # fmt: skip


def with_an_odd_value(document: Any, chance: random.Random) -> Any:
    """Return the document with another value, key or item somewhere."""
    if not document or not isinstance(document, dict | list) or chance.random() < 0.1:
        return chance.choice(ODD)
    if isinstance(document, list):
        items = list(document)
        place = chance.randrange(len(items))
        items[place] = with_an_odd_value(items[place], chance)
        return items * chance.choice((1, 1, 2))
    keys = dict(document)
    key = chance.choice(list(keys))
    value = keys.pop(key)
    if chance.random() < 0.1:
        return {**keys, chance.choice((None, 1, "", "\0", "x" * 300)): value}
    return {**keys, key: with_an_odd_value(value, chance)}


@pytest.mark.parametrize("name", USUAL)
def test_any_value(name: str, root: Path) -> None:
    file, usual = root / "file", read_yaml(USUAL[name])
    dump = json.dumps if name in ("checkpoint", "relay memory") else write_yaml
    chance = random.Random(name)
    for _ in range(examples(150)):
        file.write_text(dump(with_an_odd_value(usual, chance)))
        refused_shortly(READERS[name], file)


def test_problems_beyond_the_first_are_counted(tmp_path: Path) -> None:
    file = tmp_path / "config.yaml"
    file.write_text(TEXTS["many keys"])
    with pytest.raises(ConfigError) as refused:
        load_config(file, env={}, flags={})
    assert refused.value.total == MANY
    assert refused.value.problems[-1] == f"... and {MANY - MAX_PROBLEMS} more"
