from collections.abc import Callable
from pathlib import Path

import pytest
from doubles.host import FakeHost
from numaplace.adapters.host.roots import HostRoots
from numaplace.adapters.host.spec import NumaFromSpec
from numaplace.adapters.host.vendor_numa import NumaLookup, make_numa_lookup
from numaplace.util.errors import InputError

GPU = "0000:5e:00.0"
Find = Callable[..., dict[str, tuple[int, ...]]]


@pytest.fixture
def find(host: FakeHost) -> Find:
    """The nodes of ids by a rule; nothing was wrong."""

    def by(rule: str, *ids: str) -> dict[str, tuple[int, ...]]:
        lookup = make_numa_lookup(NumaFromSpec(rule), host.roots)
        found = dict(lookup.nodes_of(ids))
        assert lookup.problems == ()
        return found

    return by


@pytest.mark.parametrize(
    "id_",
    [
        "0000:3b:00.1",
        "0000:3B:00.1",
        "pci-0000:3b:00.1",
        "0000:3b:00.1/0",
        "vf_0000:3b:00.1::2",
        "0000:3b:00.1+0000:3b:00.1",
        "00000000:3B:00.1",
    ],
)
def test_an_id_with_a_pci_address_in_it(id_: str, host: FakeHost, find: Find) -> None:
    host.pci("0000:3b:00.1", vendor="8086", device="154c", pci_class="020000", numa=1)
    assert find("pciAddress", id_) == {id_: (1,)}


@pytest.mark.parametrize(
    "id_",
    [
        "0000:3b:00.2",
        "3b:00.1",
        "00000000:0000:3b:00.1",
        "0000:3b:00.1f",
        "0000:3b:00.1+0000:af:00.0",
        "a" * 200,
        "",
        "\0",
    ],
)
def test_an_id_that_leads_to_no_pci_function_is_left_out(id_: str, host: FakeHost, find: Find) -> None:
    for address, numa in (("0000:3b:00.1", 1), ("0000:af:00.0", 0)):
        host.pci(address, vendor="8086", device="154c", pci_class="020000", numa=numa)
    assert find("pciAddress", id_) == {}


def test_domains_of_more_than_four_digits(host: FakeHost, find: Find) -> None:
    host.pci("10000:e1:00.0", vendor="8086", device="0a54", pci_class="010802", numa=1)
    assert find("pciAddress", "10000:e1:00.0") == {"10000:e1:00.0": (1,)}


@pytest.mark.parametrize("numa", [-1, None, "many", ""])
def test_what_the_kernel_does_not_know_is_left_out(
    numa: int | str | None, host: FakeHost, find: Find
) -> None:
    host.gpu("nvidia", GPU, numa=numa, uuid="GPU-a")
    host.gpu("intel", "0000:03:00.0", numa=numa)
    assert find("pciAddress", GPU) == {}
    assert find("gpuUuid", "GPU-a") == {}
    assert find("parentId", "card0-0") == {}


def test_uuids_of_nvidia_gpus_and_their_replicas(host: FakeHost, find: Find) -> None:
    first = host.gpu("nvidia", "0000:17:00.0", numa=0)
    second = host.gpu("nvidia", "0000:b3:00.0", numa=1)
    ids = (second, f"{first}::0", f"{first}::17", first)
    assert find("gpuUuid", *ids) == {second: (1,), f"{first}::0": (0,), f"{first}::17": (0,), first: (0,)}


def test_mig_devices_and_gpus_that_the_driver_does_not_list_are_left_out(host: FakeHost, find: Find) -> None:
    gpu = host.gpu("nvidia", GPU, numa=0)
    host.gpu("nvidia", "0000:b3:00.0", numa=1, uuid="GPU-????????-????-????-????-????????????")
    mig = gpu.replace("GPU-", "MIG-")
    others = ["", "::", "::0", f"MIG-{gpu}/1/0", "GPU-????????-????-????-????-????????????", gpu[:-1]]
    assert find("gpuUuid", mig, *others) == {}


def test_without_nvidias_driver_nothing_is_known(find: Find) -> None:
    assert find("gpuUuid", "GPU-a") == {}


def test_shares_of_a_card(host: FakeHost, find: Find) -> None:
    host.gpu("intel", "0000:03:00.0", numa=1)
    host.gpu("intel", "0000:83:00.0", numa=0)
    ids = ("card0-0", "card0-12", "card1-0")
    assert find("parentId", *ids) == {"card0-0": (1,), "card0-12": (1,), "card1-0": (0,)}


@pytest.mark.parametrize(
    "id_",
    ["all", "card0", "card7-0", "card0-x", "card0-0-0", "renderD128-0", "../card0-0", ""],
)
def test_ids_that_are_no_share_of_a_card_are_left_out(id_: str, host: FakeHost, find: Find) -> None:
    host.gpu("intel", "0000:03:00.0", numa=1)
    assert find("parentId", id_) == {}


@pytest.mark.parametrize("rule", ["pciAddress", "gpuUuid", "parentId"])
def test_a_node_that_the_host_does_not_have_is_said(rule: str, host: FakeHost) -> None:
    uuid = host.gpu("nvidia", GPU, numa=5)
    host.gpu("intel", "0000:03:00.0", numa=5)
    id_ = {"pciAddress": f"{GPU}\0", "gpuUuid": uuid, "parentId": "card0-0"}[rule]
    lookup = make_numa_lookup(NumaFromSpec(rule), host.roots)
    assert lookup.nodes_of([id_]) == {}
    (problem,) = lookup.problems
    assert "NUMA node 5 does not exist (available: 0, 1)" in problem
    assert problem.isprintable()
    host.set_numa(GPU, 1)
    host.set_numa("0000:03:00.0", 1)
    assert lookup.nodes_of([id_]) == {id_: (1,)}, "every call looks again"
    assert lookup.problems == ()


def test_a_host_without_anything(root: Path) -> None:
    roots = HostRoots(sysfs=root / "s", devfs=root / "d", procfs=root / "p", cdi=())
    for rule in ("pciAddress", "gpuUuid", "parentId"):
        lookup = make_numa_lookup(NumaFromSpec(rule), roots)
        assert lookup.nodes_of([GPU, "GPU-a", "card0-0"]) == {}


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / "nodes.yaml"


@pytest.fixture
def lookup(file: Path, host: FakeHost) -> NumaLookup:
    return make_numa_lookup(NumaFromSpec("file", file), host.roots)


def rewrite(file: Path, text: str) -> None:
    """As editors and ConfigMap volumes do: another file takes its place."""
    new = file.with_suffix(".new")
    new.write_text(text)
    new.replace(file)


@pytest.mark.parametrize(
    ("text", "id_", "nodes"),
    [
        ("a: 1", "a", (1,)),
        ("a: [1, 0]", "a", (0, 1)),
        ('{"a": "0"}', "a", (0,)),
        ("a: 1", "b", None),
        ("a: []", "a", None),
        ("", "a", None),
        (r'"\x00": 0', "\0", (0,)),
        (r'"\x01*": 0', "\1\n ü", (0,)),
        ("00: 1", "00", (1,)),
        ("off: 1", "off", (1,)),
        ("a*: 1", "abc", (1,)),
        ("a*: 1", "bca", None),
        ("'*a': 1", "bca", (1,)),
        ("'*a': 1", "bcad", None),
        ("a?c: 1", "abc", (1,)),
        ("a?c: 1", "ac", None),
        ("a*: 0\nab: 1", "ab", (1,)),
        ("a*: 0\nab*: 1", "abc", (0,)),
        ("A*: 1", "abc", None),
        ("'a[bc]*': 1", "ab1", None),
        ("'a[bc]*': 1", "a[bc]1", (1,)),
        ("'a[bc]': 1", "a[bc]", (1,)),
        ("'a*': [0]\n'*': []", "a", (0,)),
        ("'a*': []\n'*': [0]", "a", None),
    ],
)
def test_nodes_from_a_file(
    text: str, id_: str, nodes: tuple[int, ...] | None, file: Path, lookup: NumaLookup
) -> None:
    file.write_text(text)
    assert lookup.nodes_of([id_, "other"]).get(id_) == nodes
    assert lookup.problems == ()


def test_all_that_is_wrong_in_a_file_is_said(file: Path, lookup: NumaLookup) -> None:
    file.write_text('a: one\n"\\x00": -1\nc: [0, 64]\nd: {x: 0}\ne:\na: 1\nf: [0, [1]]\n')
    assert lookup.nodes_of(["a", "c"]) == {}
    allowed = "a NUMA node id from 0 to 63, or a list of such ids"
    assert sorted(lookup.problems) == [
        f'{file}:1: "a": invalid value "one": must be {allowed}',
        f'{file}:2: "\\u0000": invalid value "-1": must be {allowed}',
        f'{file}:3: "c": invalid value "64": must be {allowed}',
        f'{file}:4: "d": expected {allowed}, got a mapping',
        f'{file}:5: "e": expected {allowed}, got nothing',
        f"{file}:6: a: duplicate key, first at {file}:1",
        f'{file}:7: "f": expected {allowed}, got a list',
    ]


@pytest.mark.parametrize(
    ("content", "says"),
    [
        (None, "cannot be read: No such file"),
        (b"a: \xff", "is not UTF-8"),
        (b"- a", "must be a mapping of keys, it is a list"),
        (b"a: [", "is not YAML"),
        (b"#" * (1 << 20) + b"#", "larger than"),
    ],
)
def test_a_file_that_is_none(content: bytes | None, says: str, file: Path, lookup: NumaLookup) -> None:
    if content is not None:
        file.write_bytes(content)
    for _ in range(2):
        assert lookup.nodes_of(["a"]) == {}
        (problem,) = lookup.problems
        assert problem.startswith(f"{file}:")
        assert says in problem


def test_a_file_is_read_again_when_it_changes_and_a_bad_one_changes_nothing(
    file: Path, lookup: NumaLookup
) -> None:
    file.write_text("a: 0")
    assert lookup.nodes_of(["a"]) == {"a": (0,)}
    rewrite(file, "a: 1")
    assert lookup.nodes_of(["a"]) == {"a": (1,)}
    rewrite(file, "a: 64")
    for _ in range(2):
        assert lookup.nodes_of(["a"]) == {"a": (1,)}
        assert "64" in lookup.problems[0]
    file.unlink()
    assert lookup.nodes_of(["a"]) == {"a": (1,)}
    assert "No such file" in lookup.problems[0]
    rewrite(file, "b: 0")
    assert lookup.nodes_of(["a", "b"]) == {"b": (0,)}
    assert lookup.problems == ()


def test_nodes_of_a_file_that_the_host_does_not_have_are_said(file: Path, lookup: NumaLookup) -> None:
    file.write_text('"\\x00": [0, 7]\nb: 7')
    assert lookup.nodes_of(["\0", "b"]) == {"\0": (0,)}
    assert [problem.partition(":")[0] for problem in lookup.problems] == ["'\\x00'", "b"]


def test_there_is_no_other_rule(host: FakeHost) -> None:
    for spec in (NumaFromSpec("guess"), NumaFromSpec("file")):
        with pytest.raises(InputError, match="pciAddress, gpuUuid, parentId, file"):
            make_numa_lookup(spec, host.roots)
