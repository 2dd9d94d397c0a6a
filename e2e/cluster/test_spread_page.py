"""docs/steering.md, word for word, on a node with EKS's reservations and six running replicas.

The commands, their order and their output come from the page, or from ``kubelet-config``. The test does only
what their sentences say: it edits ``values.yaml`` and the kubelet's configuration, and waits where told to.
"""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from cluster.builds import built
from cluster.drop_in import printed_commands, start_with_drop_in
from cluster.fresh import Fresh, fresh_cluster
from cluster.kubelet import STATE
from cluster.manual import prepare_node
from cluster.page_node import REPLICAS, Replicas, machine, page_node
from cluster.testsite import NodeSite
from docs.doc_commands import excerpts, shows
from docs.stories_page import BOOT_RULE, BOOT_RULE_FILE, PAGE, section
from harness.waiters import until

pytestmark = pytest.mark.timeout(900)

STEPS = section("Set it up").replace(section("Install numaplace"), "")

ALSO_WITH_HUGEPAGES = pytest.mark.parametrize("hugepages_gib", [0, 1], ids=["plain", "hugepages"])


@pytest.fixture(scope="module")
def fresh_session() -> Iterator[Fresh]:
    with fresh_cluster(built("scratch"), topology=machine()) as cluster:
        yield cluster


class Reader:
    """Follows the page on one of the two nodes, which is its ``worker-1``."""

    def __init__(self, fresh: Fresh, node: NodeSite, replicas: Replicas) -> None:
        self.fresh, self.node, self.replicas = fresh, node, replicas
        self.kubelet = fresh.kubelets[self.node.name]
        self._values = fresh.checkout / "values.yaml"
        self.boot_rule = fresh.checkout / Path(BOOT_RULE_FILE).name
        self.boot_rule.unlink(missing_ok=True)
        self.state = fresh.large[self.node.name].space.outside(STATE)
        self._own = {
            "worker-1": self.node.name,
            str(STATE): str(self.state),
            BOOT_RULE_FILE: str(self.boot_rule),
        }

    def install(self) -> None:
        prepare_node(self.fresh.shell, self.node.name)
        text = section("Install numaplace")
        (goal,) = re.findall(r"`(goal: \w+)`", text)
        example = (PAGE.parent / "examples/values.yaml").read_text()
        self._values.write_text(re.sub(r"(?m)^goal:.*", goal, example))
        self.follow(text)

    def follow(self, text: str) -> None:
        for command, excerpt in excerpts(self._file(text)):
            if command == "systemctl stop kubelet":
                self.kubelet.kill()
            elif command == "systemctl start kubelet":
                start_with_drop_in(self.kubelet, self.fresh.checkout / "90-numa.conf")
            elif "numaplace doctor" in command:
                self._repeat_doctor(command)
                self._run(command)
            else:
                if "numaplace inspect" in command:
                    self.replicas.wait()
                assert shows(self._run(command), excerpt), f"{command} does not print:\n{excerpt}"

    def follow_the_terminal(self, heading: str) -> None:
        """Run the section's ``kubelet-config``, and then only the commands that it prints."""
        (check, _), *_ = excerpts(self._file(section(heading)))
        for command in printed_commands(self._run(check)):
            if command.startswith("rm "):
                self.kubelet.kill()
            if "numaplace doctor" in command:
                start_with_drop_in(self.kubelet, self.fresh.checkout / "90-numa.conf")
                self._repeat_doctor(command)
            said = self._run(self._localized(command))
            assert not printed_commands(said), "the confirmation has failed"
        self.replicas.wait()

    def pins_memory(self) -> bool:
        configz = self.fresh.site.api.get(f"/api/v1/nodes/{self.node.name}/proxy/configz")
        return configz["kubeletconfig"]["memoryManagerPolicy"] == "Static"

    def assert_spread(self, *, pinned: bool) -> None:
        assert self.replicas.balance() == {0: 3, 1: 3}
        assert self.replicas.starts() == dict.fromkeys(REPLICAS, 2)
        assert (self.pins_memory(), self.boot_rule.exists()) == (pinned, pinned)
        if pinned:
            assert self.boot_rule.read_text().replace(str(self.state), str(STATE)) == BOOT_RULE

    def _repeat_doctor(self, command: str) -> None:
        until(lambda: "no problem found" in self._run(f"{command} || true"), "doctor")

    def _localized(self, text: str) -> str:
        for old, new in self._own.items():
            text = text.replace(old, new)
        return text

    def _file(self, text: str) -> Path:
        file = self.fresh.checkout / "section.md"
        file.write_text(self._localized(text))
        return file

    def _run(self, command: str) -> str:
        said = self.fresh.shell(command)
        print(f"$ {command}\n{said.out}{said.err}")
        return said.out + said.err


@pytest.fixture
def hugepages_gib() -> int:
    return 0


@pytest.fixture(params=[0, 1], ids=["1.37", "1.34"])
def reader(fresh: Fresh, hugepages_gib: int, request: pytest.FixtureRequest) -> Iterator[Reader]:
    node = fresh.site.nodes[request.param]
    large = fresh.large[node.name]
    for folder in (large.folder, large.space.folder):  # The daemon's host files, and the kubelet's.
        machine(hugepages_gib).write(folder / "host")
    with page_node(fresh, node) as replicas:
        yield Reader(fresh, node, replicas)


@ALSO_WITH_HUGEPAGES
def test_the_path_without_pinned_memory(reader: Reader) -> None:
    """Hugepages that no pod uses change nothing."""
    reader.install()
    reader.follow(STEPS.replace(section("Pin the memory"), ""))
    reader.assert_spread(pinned=False)


@ALSO_WITH_HUGEPAGES
def test_the_path_for_dpdk(reader: Reader) -> None:
    reader.install()
    reader.follow(STEPS)
    reader.assert_spread(pinned=True)


@pytest.mark.parametrize(
    ("heading", "hugepages_gib"),
    [("Check the sizes of your pods", 0), ("Pin the memory", 1)],
    ids=["plain", "hugepages"],
)
def test_the_printed_steps_alone(reader: Reader, heading: str) -> None:
    reader.install()
    reader.follow_the_terminal(heading)
    reader.assert_spread(pinned=heading == "Pin the memory")
