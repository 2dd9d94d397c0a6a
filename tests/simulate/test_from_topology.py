"""``simulate --from-topology``: the printed scenario is the file's machine, and the gain is stated."""

import io
import json
import random
import re
import textwrap
from itertools import combinations

import pytest
from doubles.topology_files import cards_of, lstopo, nccl, rocm_smi, smi
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.core.model.pci import level_between, site_of
from numaplace.simulate.scenario.load import parse_scenario

GPU, NIC = "nvidia.com/gpu", "example.com/nic"
SMALL, RAILS = ["GN", "GN"], ["GN GN GN GN"] * 2
SMI, LSTOPO, NCCL = smi(SMALL), lstopo(SMALL), nccl(SMALL)
ROCM = rocm_smi(SMALL)
each_format = pytest.mark.parametrize("write", [smi, lstopo, nccl])


def command(*arguments):
    console = Console(out=io.StringIO(), err=io.StringIO(), env={})
    return main(["simulate", *map(str, arguments)], console), console.out.getvalue(), console.err.getvalue()


@pytest.fixture
def run(tmp_path):
    def with_file(content, *arguments):
        file = tmp_path / "machine"
        file.write_bytes(content if isinstance(content, bytes) else content.encode())
        return command("--from-topology", file, *arguments)

    return with_file


@pytest.fixture
def read(run):
    """Returns the printed scenario, and the notes."""

    def document(content):
        code, out, notes = run(content, "-o", "json")
        assert code == 0, notes
        return json.loads(out), " ".join(notes.split())

    return document


def numa_by_id(scenario):
    return {entry["ids"][0]: entry["numa"] for entry in scenario["node"]["devices"]}


def requests(scenario, *names):
    return [
        tuple(step["create"]["containers"][0].get(name, 0) for name in names) for step in scenario["steps"]
    ]


@each_format
@pytest.mark.parametrize("seed", range(8))
def test_the_scenario_has_the_machines_cpus_devices_and_levels(write, seed, run):
    chance = random.Random(seed)
    words = ["G", "N", "GN", "GGN", "G-N", "GN-GNN", "N-N"]
    layout = [" ".join([*chance.choices(words, k=3), "G"]) for _ in range(1 + seed % 4)]
    machine = parse_scenario(run(write(layout))[1], source="printed").machine
    assert [node.cpus for node in machine.numa_nodes] == [
        set(range(32 * node, 32 * node + 32)) for node in range(len(layout))
    ]
    cards = {card.name if write is smi else card.address: card for card in cards_of(layout)}
    devices = [device for some in machine.devices.values() for device in some]
    assert {device.id: (device.nodes, device.kind == "gpu") for device in devices} == {
        id_: (card.position[:1], card.is_gpu) for id_, card in cards.items()
    }
    for first, second in combinations(devices, 2):
        if write is not smi or "nic" in (first.kind, second.kind):
            level = level_between(site_of(first.pci_path, first.mask), site_of(second.pci_path, second.mask))
            assert level.label == cards[first.id].level(cards[second.id])


@pytest.mark.parametrize("write", [smi, rocm_smi, lstopo, nccl])
@pytest.mark.parametrize(
    "pasted",
    [
        lambda text: text.replace("\n", "\r\n").encode("utf-16"),
        lambda text: f"\ufeffme@gpu-1:~$ show >out\n{text}me@gpu-1:~$ ",
        lambda text: f"```\n{text.expandtabs()}```\n",
        lambda text: "data:\n  machine: |\n" + textwrap.indent(text, "    "),
        lambda text: re.sub(r"[ \t]+", "\u00a0", text).replace("\n", "\n\n"),
    ],
    ids=["windows", "prompts", "fence", "indented", "web-page"],
)
def test_a_pasted_file_gives_the_same_scenario(write, pasted, read):
    assert read(pasted(write(SMALL))) == read(write(SMALL))


@pytest.mark.parametrize(
    "text",
    [
        *(SMI.replace("\x1b", escape) for escape in ("", "^[", "\ufffd", "\\x1b")),
        "GPU Topology: " + SMI,
        SMI.replace("\t", " | ").replace("\n", "\n|---|---|\n", 1),
        SMI.replace("SYS", "SOC").replace("\tGPU NUMA ID", "").replace("\t\tN/A", ""),
        "GPU0 GPU1\nGPU0 X OK\nGPU1 OK X\n" + SMI,
    ],
    ids=["no-escape", "caret", "replaced", "spelt", "label", "markdown", "old-driver", "after-p2p"],
)
def test_other_forms_of_the_matrix(text, read):
    assert read(text) == read(SMI)


@pytest.mark.parametrize(
    ("columns", "first", "second", "nodes", "note"),
    [
        (3, "48-63 3 N/A", "16-31 1 N/A", (3, 1), "only the NUMA nodes of GPUs"),
        (3, "0-71 0,2-17 2", "72-143 1,18-33 18", (0, 1), "Several NUMA nodes for GPU0, GPU1"),
        (3, "0-7 0 N/A", "3 N/A", (0, 3), "no separate CPUs for NUMA 3"),
        (3, "0-7 1 N/A", "N/A", (1, 0), "No NUMA Affinity for GPU1"),
        (2, "0-7 N/A", "0-7 N/A", (0, 0), "GPU1 to mlx5_0 is NODE instead of SYS"),
        (1, "0-7", "8-15", (0, 1), "No NUMA Affinity for GPU0, GPU1"),
        (0, "", "", (0, 1), "no separate CPUs for NUMA 0-1"),
    ],
)
def test_numa_nodes_from_incomplete_affinities(columns, first, second, nodes, note, read):
    scenario, notes = read(f"""
        GPU0 GPU1 mlx5_0 mlx5_1 {" ".join(["CPU Affinity", "NUMA Affinity", "GPU NUMA ID"][:columns])}
        GPU0 X NV4 PXB SYS {first}
        GPU1 NV4 X SYS SYS {second}
        mlx5_0 PXB SYS X SYS
        mlx5_1 SYS SYS SYS X
    """)
    assert numa_by_id(scenario) == {"GPU0": nodes[0], "GPU1": nodes[1], "mlx5_0": nodes[0], "mlx5_1": None}
    assert note in notes
    assert "mlx5_1 is unknown" in notes


def test_lstopo_gives_memory_cores_and_distances(read):
    scenario, notes = read("""<topology version="3.0"><object type="Machine" nodeset="0x7">
      <object type="Package" cpuset="0xff">
        <object type="Group" cpuset="0x33" nodeset="0x5">
          <object type="NUMANode" os_index="2" cpuset="0x33" local_memory="1073741824"/>
          <object type="NUMANode" os_index="0" cpuset="0x33" local_memory="8589934592">
            <page_type size="65536" count="100"/><page_type size="2097152" count="512"/>
          </object>
          <object type="Core" cpuset="0x11"/><object type="Core" cpuset="0x22"/>
          <object type="Bridge" bridge_pci="0000:[00-04]">
            <object type="PCIDev" pci_busid="0000:00:01.0" pci_type="0380 [1002:740c]"/>
            <object type="PCIDev" pci_busid="0000:00:02.0" pci_type="0300 [1a03:2000]"/>
            <object type="PCIDev" pci_busid="0000:00:03.0" pci_type="0200 [8086:1521]">
              <object type="OSDev" osdev_type="16"/></object>
            <object type="PCIDev" pci_busid="0000:00:04.0" pci_type="0200 [14e4:1760]">
              <object type="OSDev" osdev_type="48"/></object>
          </object>
        </object>
        <object type="NUMANode" os_index="1" cpuset="0xcc" local_memory="4294967296"/>
      </object></object>
      <distances2 type="NUMANode" name="NUMALatency" indexing="os"><indexes>0 2 1</indexes>
        <u64values>10 13 21 13 10</u64values><u64values>23 22 23 10</u64values></distances2>
    </topology>""")
    assert scenario["node"] == {
        "numaNodes": [
            {"id": 0, "cpus": "0-1,4-5", "memory": "8Gi", "hugepages-2Mi": "1Gi"},
            {"id": 1, "cpus": "2-3,6-7", "memory": "4Gi"},
        ],
        "distances": [[10, 21], [22, 10]],
        "cpuTopology": {"sockets": {"0": "0-7"}, "cores": ["0,4", "1,5"]},
        "devices": [
            {"resource": resource, "numa": 0, "ids": [address], "pciPath": ["pci0000:00", address]}
            for resource, address in (("amd.com/gpu", "0000:00:01.0"), (NIC, "0000:00:04.0"))
        ],
    }
    assert "1 NIC without RDMA" in notes
    assert "Ignoring NUMA nodes" in notes


@pytest.mark.parametrize(
    ("text", "nodes", "note"),
    [
        (NCCL.replace(",00000000", ""), [0, 1, 0, 1], "no separate CPUs for NUMA 1"),
        (re.sub('numaid="."', 'numaid="-1"', NCCL), [None] * 4, "is unknown"),
        (NCCL.replace('numaid="1"', 'host_hash="0x2" numaid="0"'), [0, 0], "2 hosts"),
        (NCCL.replace(' class="0x020700"', ""), [0, 1], "without a class: 0000:11:00.0"),
        (SMI + smi(RAILS), [0, 1, 0, 1], "2 matrices"),
        (lstopo(["G N"]), [0, 0], "host.topologyFile"),
        (ROCM[ROCM.index(" Numa Nodes") :], [0, 1], "no link types"),
        (re.sub("Affinity: .", "Affinity: -1", ROCM), [None] * 2, "is unknown"),
    ],
    ids=[
        "one-mask",
        "no-numaid",
        "two-hosts",
        "no-class",
        "two-matrices",
        "flat-bus",
        "only-numa",
        "no-affinity",
    ],
)
def test_what_is_assumed_or_ignored_gets_a_note(text, nodes, note, read):
    scenario, notes = read(text)
    assert list(numa_by_id(scenario).values()) == nodes
    assert note in notes


@pytest.mark.parametrize(
    ("layout", "expected"),
    [
        (["GNNNN GNNNN"] * 2, [(1, 4), (1, 4), (2, 8)]),
        (["GN GN N N"] * 2, [(1, 1), (1, 1), (2, 2)]),
        (["GGN", "GG"], [(1, 0), (1, 0), (2, 1)]),
        (["G", "GG"], [(1, 0), (2, 0)]),
        (["G"], [(1, 0)]),
    ],
)
def test_pods_take_all_gpus_and_their_share_of_the_near_nics(layout, expected, read):
    assert requests(read(smi(layout))[0], GPU, NIC) == expected


GAIN, NO_GAIN = "Gain with goal: pack", "No gain with goal: pack"
MISSED_LINK = (
    rf"{GAIN}: Containers that miss a link between their GPUs: 0 instead of 0\.[5-8]\. This compares"
)
ANSWERS = {
    "rails": (
        lstopo(RAILS),
        rf"{GAIN}, if .* exclusive NICs.*near NIC: 0 instead of [456].*shared RDMA.*"
        r"Gain for GPUs alone: Split containers: 0 instead of (1|0\.9)\..* On request",
    ),
    "only-nics-gain": (smi(["GN GN GN GN"]), rf"{GAIN}, if .*shared RDMA.* No gain for GPUs alone"),
    "nvswitch": (smi(["GG", "GG"]), rf"{GAIN}: Split containers: .* NVLink or XGMI joins all"),
    "bridges": (smi(["GG", "GG"], "01 23"), rf"{GAIN}: Split containers: (?!.*joins all)"),
    "no-nics": (lstopo(["GG", "GG"]), rf"{GAIN}: Split containers: 0 instead of 0\.\d\. This compares"),
    # Packing spares the larger NUMA node, the only one that can hold the last pod.
    "unequal": (lstopo(["GGG", "G"]), rf"{GAIN}: Split containers: 0 instead of 0\."),
    "hives": (rocm_smi(["GGG", "G"], "01 23"), rf"{GAIN}: Split(?!.*Loss)"),
    # Only two GPUs have a hive, so numaplace does not rely on it, and packing breaks the pair.
    "loss": (
        rocm_smi(["GGG", "G"], "23"),
        rf"{GAIN}: Split.* Loss with .* a link .*: 1 instead of 0\.",
    ),
    "one-switch": (lstopo(["GGGGNNNN"]), NO_GAIN),
    "amd": (lstopo(["GGGG"] * 2).replace("10de", "1002"), NO_GAIN),
    "rocm-smi": (rocm_smi(["GGGG"] * 2), rf"{NO_GAIN}, on this one node\. .* keeps whole nodes free"),
    "bridges-across-numa": (smi(["G"] * 4, "01 23"), MISSED_LINK),
    "crossed-bridges": (smi(["G G G G"], "02 13"), MISSED_LINK),
    "vfs": (lstopo(["N", "N"]), r"Gain with goal: spread.*example.com/vf: 0 % instead of"),
    "no-devices": (lstopo(["", ""]), "No gain"),
}


@pytest.mark.parametrize("machine", ANSWERS)
def test_the_comparison_begins_with_the_answer_and_fits_100_columns(machine, run):
    text, answer = ANSWERS[machine]
    code, out, notes = run(text, "--compare", "--runs", "20")
    assert code == 0
    assert re.match(answer, " ".join(out.split()))
    assert max(map(len, (out + notes).splitlines())) <= 100


@each_format
@pytest.mark.parametrize(
    ("layout", "without_nic"),
    [
        (["GGN", "GG"], "1"),
        (["GGGG", "GGGGN"], "0"),
        (["GN", "G", "GN", "G"], "1,3"),
        (["GGN", "GG N"], None),
        (["GG", "GG"], None),
    ],
)
def test_the_comparison_names_gpus_whose_nics_are_all_remote(write, layout, without_nic, run, tmp_path):
    saved = tmp_path / "saved.yaml"
    saved.write_text(run(write(layout))[1])
    for _, out, _ in (
        run(write(layout), "--compare", "--runs", "2"),
        command(saved, "--compare", "--runs", 2),
    ):
        assert re.findall(r"NUMA (\S+) has GPUs but no NIC", out) == ([without_nic] if without_nic else [])


def test_the_machine_is_drawn_and_verbose_adds_the_tables(run):
    brief, verbose = (run(smi(["GG", "GG"]), "--compare", *more)[1] for more in ((), ["--verbose"]))
    assert re.search(r"RESOURCE +without numaplace +pack\n", brief)
    assert [cell.count("C") for cell in re.findall(r"\[(..)\]", brief)] == [1, 0, 1, 2]
    assert verbose.startswith(brief.rpartition("]")[0])
    assert ("SETTING" in brief, "SETTING" in verbose) == (False, True)


NCCL_DUMP = NCCL.replace(
    '0x030200"/>', '0x030200"><gpu><nvlink target="0000:12:00.0" count="4"/></gpu></pci>', 1
)


@pytest.mark.parametrize(
    ("text", "links"),
    [
        (smi(["GG", "GG"]), [(GPU, "GPU0 GPU1 GPU2 GPU3", 18)]),
        (smi(["GG", "GG"], "01 12"), [(GPU, "GPU0 GPU1", 18), (GPU, "GPU1 GPU2", 18)]),
        (rocm_smi(["GG", "GG"], "13"), [("amd.com/gpu", "GPU1 GPU3", 1)]),
        (NCCL_DUMP, [(GPU, "0000:10:00.0 0000:12:00.0", 4)]),
    ],
    ids=["nvswitch", "chain", "xgmi", "nccl"],
)
def test_the_scenario_has_the_links_between_gpus(text, links, read):
    found = read(text)[0]["node"]["links"]
    assert [(one["resource"], " ".join(one["ids"]), one["count"]) for one in found] == links


@pytest.mark.parametrize(
    ("first", "second", "cpus"),
    [
        ("0,2,4,6,8,10", "1,3,5,7,9,11", "0-31"),
        ("0,4,8,12,16", "2,6,10,14,18", "0-31"),
        ("0,2,4,6", "1,3,5,7", "0,2,4,6"),
        ("0,2,4,6,8,10,12,14", "1,3,5,7,9,11,13,15", "0,2,4,6,8,10,12,14"),
        ("0-55,112-167", "56-111,168-223", "0-55,112-167"),
    ],
)
def test_a_shortened_cpu_list_gets_a_note_and_an_assumed_size(first, second, cpus, read):
    scenario, notes = read(SMI.replace("0-31", first).replace("32-63", second))
    assert (scenario["node"]["numaNodes"][0]["cpus"], "shortens" in notes) == (cpus, cpus != first)


@each_format
def test_the_saved_scenario_compares_as_the_file_does(write, run, tmp_path):
    saved, options = tmp_path / "saved.yaml", ("--compare", "--runs", "3", "-o", "json")
    saved.write_text(run(write(RAILS))[1])
    direct = json.loads(run(write(RAILS), *options)[1])
    assert json.loads(command(saved, *options)[1])["settings"] == direct["settings"]
    assert any(note.startswith("Gain") for note in direct["notes"])


@pytest.mark.parametrize(
    "text", [SMI, smi(["G", "G"]), ROCM, LSTOPO, NCCL], ids=["smi", "gpus", "rocm", "lstopo", "nccl"]
)
def test_a_truncated_file_is_rejected(text, run):
    # A part of the last N/A is enough, because that column is not used.
    needed = re.split("Legend|=+ End", text)[0].rstrip().removesuffix("/A")
    lengths = range(len(needed) - 1, 0, -(1 + len(needed) // 100))
    assert [length for length in lengths if run(needed[:length])[:2] != (2, "")] == []


ENTITY = '<!DOCTYPE system [<!ENTITY a "b">]>\n' + NCCL
INVALID = {
    "is empty": "\n",
    "unknown format": "node: {numaNodes: []}",
    "unknown root element <domain>": "<domain><topology/></domain>",
    "not UTF-8": b"\x89PNG",
    "larger than": SMI + " " * (4 << 20),
    "XML entities": ENTITY,
    "must not contain": ENTITY.encode("utf-16"),
    "nested too deeply": f"<topology>{'<object>' * 2000}{'</object>' * 2000}</topology>",
    "has no CPUs": "<topology/>",
    "names no GPU": nccl(["N"]),
    "65 GPUs": nccl(["G" * 65]),
    "duplicate device 0000:10:00.0": NCCL.replace("0000:12", "0000:10"),
    'numaid: invalid value "64"': NCCL.replace('numaid="1"', 'numaid="64"'),
    '<cpu numaid="0">: affinity: invalid value "0-31"': NCCL.replace("ffffffff", "0-31"),
    'pci_busid: invalid value "10:00.0"': LSTOPO.replace("0000:10", "10"),
    ':2: GPU0 to GPU1: invalid value "OK"': SMI.replace("NV18", "OK"),
    ':4: NIC0 to GPU0: invalid value "PIX"': SMI.replace("PIX", "PHB", 1),
    ':3: GPU1: CPU Affinity: invalid value "63-32"': SMI.replace("32-63", "63-32"),
    ":2: GPU0 has 2 cells": SMI.replace("\tPIX", "\nPIX"),
    ":4: the row of NIC0 is missing": re.sub("\nNIC0.*", "", SMI),
    ':14: GPU0 to GPU1: invalid value "OK"': ROCM.replace("XGMI", "OK"),
    ':15: GPU1 to GPU0: invalid value "XGMI"': ROCM.replace("XGMI", "PCIE", 1),
    ':21: GPU1: Numa Affinity: invalid value "64"': ROCM.replace("Affinity: 1", "Affinity: 64"),
    "the output of one machine": ROCM + rocm_smi(["GG"]),
}


@pytest.mark.parametrize("message", INVALID)
def test_an_invalid_file_is_named_with_the_cause(message, run, tmp_path):
    code, out, err = run(INVALID[message])
    assert (code, out) == (2, "")
    assert str(tmp_path / "machine") in err
    assert message in err


@pytest.mark.parametrize(
    "more", [["--from-node"], ["other.yaml"], ["--runs", "5"], ["--seed", "1"], ["--verbose"]]
)
def test_options_that_would_have_no_effect_are_rejected(more, run):
    assert run(SMI, *more)[:2] == (2, "")


@pytest.mark.parametrize(("subsystem", "lanes", "nics"), [("0087", 2, 1), ("0087", 16, 2), ("0041", 2, 2)])
def test_a_port_that_manages_nvswitches_is_no_nic(read, subsystem, lanes, nics):
    in_lstopo = f'0207 [15b3:1021] [15b3:{subsystem}] 00" pci_link_speed="{lanes * 1.969231}'
    in_nccl = (
        'class="0x020700" vendor="0x15b3" device="0x1021" '
        f'subsystem_vendor="0x15b3" subsystem_device="0x{subsystem}" link_width="{lanes}"'
    )
    for text in (
        LSTOPO.replace("0200 [15b3:1021]", in_lstopo, 1),
        NCCL.replace('class="0x020700"', in_nccl, 1),
    ):
        scenario, notes = read(text)
        assert sum(entry["resource"] != GPU for entry in scenario["node"]["devices"]) == nics
        assert ("NVSwitches" in notes) is (nics == 1)


def test_disks_in_the_matrix_are_no_nics(read):
    with_disks = re.sub(r"NIC([23])\b", r"NVMe\1", smi(["GN GN"] * 2))
    kinds = {entry["ids"][0]: entry["resource"] for entry in read(with_disks)[0]["node"]["devices"]}
    assert kinds == {**{f"GPU{n}": GPU for n in range(4)}, "NIC0": NIC, "NIC1": NIC}
