"""Both paths of docs/steering.md, word for word, on a node with EKS's reservations and six running replicas.

The commands, their order and their output come from the page, or from ``kubelet-config``. The test does only
what their sentences say: it edits ``values.yaml`` and the kubelet's configuration, and waits where told to.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml
from cluster.builds import built
from cluster.drop_in import printed_commands, start_with_drop_in
from cluster.fresh import Fresh, fresh_cluster
from cluster.kubelet import STATE
from docs.doc_commands import blocks, excerpts, shows
from docs.stories_page import BOOT_RULE, BOOT_RULE_FILE, PAGE, section, yaml_block
from harness.pods import Pod
from harness.topology import SimulatedTopology
from harness.waiters import until

pytestmark = pytest.mark.timeout(900)

EKS = {
    "kubeReserved": {"cpu": "230m", "memory": "1465Mi", "ephemeral-storage": "1Gi"},
    "kubeReservedCgroup": "/runtime",
    "systemReservedCgroup": "/system",
}
"""nodeadm's values for 64 CPUs and 110 pods. The harness has the same eviction threshold for memory."""

STEPS = section("Set it up").replace(section("Install numaplace"), "")
PINNED_STEPS = STEPS.replace("{cpu: 230m}", "{cpu: 230m, memory: 1465Mi}")

ALSO_WITH_HUGEPAGES = pytest.mark.parametrize("hugepages_gib", [0, 1], ids=["plain", "hugepages"])

REPLICAS = [f"db-{number}" for number in range(6)]


def machine(hugepages_gib: int) -> SimulatedTopology:
    return SimulatedTopology.uniform(2, cpus_each=32, memory_gib_each=8, hugepages_gib_each=hugepages_gib)


@pytest.fixture(scope="module")
def fresh_session() -> Iterator[Fresh]:
    with fresh_cluster(built("scratch"), topology=machine(0)) as cluster:
        yield cluster


class Reader:
    """Follows the page on one of the two nodes, which is its ``worker-1``."""

    def __init__(self, fresh: Fresh, number: int) -> None:
        self.fresh = fresh
        self.node, other = fresh.site.nodes[number], fresh.site.nodes[1 - number]
        self.kubelet = fresh.kubelets[self.node.name]
        self._api = fresh.site.api
        self._values = fresh.checkout / "values.yaml"
        self.boot_rule = fresh.checkout / Path(BOOT_RULE_FILE).name
        self.boot_rule.unlink(missing_ok=True)
        self.state = fresh.large[self.node.name].space.outside(STATE)
        self._own = {
            "worker-1": self.node.name,
            "worker-2": other.name,
            "/usr/local/": "",
            str(STATE): str(self.state),
            BOOT_RULE_FILE: str(self.boot_rule),
        }

    def deploy(self) -> None:
        """Start the replicas. They return only to this node, as with local volumes."""
        spec = Pod.of("db", yaml_block("limits: {cpu")["limits"]).manifest()["spec"]
        spec["nodeSelector"] = {"kubernetes.io/hostname": self.node.name}
        labels = {"app": "db"}
        wanted = {
            "replicas": len(REPLICAS),
            "podManagementPolicy": "Parallel",
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": spec},
        }
        path = "/apis/apps/v1/namespaces/default/statefulsets"
        self._api.create(path, {"metadata": {"name": "db"}, "spec": wanted})
        self._wait_for_replicas()

    def install(self) -> None:
        text = section("Install numaplace")
        (goal,) = re.findall(r"`(goal: \w+)`", text)
        example = (PAGE.parent / "examples/values.yaml").read_text()
        self._values.write_text(re.sub(r"(?m)^goal:.*", goal, example))
        self.follow(text)

    def paste_values(self, text: str) -> None:
        (values,) = (block for language, block in blocks(self._file(text)) if language == "yaml")
        self._values.write_text(f"{self._values.read_text()}{values}\n")

    def follow(self, text: str) -> None:
        for command, excerpt in excerpts(self._file(text)):
            if command == "systemctl stop kubelet":
                self.kubelet.kill()
            elif command == "systemctl start kubelet":
                start_with_drop_in(self.kubelet, self.fresh.checkout / "90-numa.conf")
            elif "numaplace doctor" in command:
                until(lambda c=command, e=excerpt: shows(self._run(f"{c} || true"), e), excerpt)
                self._run(command)
            else:
                if "numaplace inspect" in command:
                    self._wait_for_replicas()
                assert shows(self._run(command), excerpt), f"{command} does not print:\n{excerpt}"

    def follow_the_terminal(self) -> None:
        """Run the page's check, and then only the commands that it prints."""
        ((check, _),) = excerpts(self._file(section("Check the sizes of your pods")))
        for command in printed_commands(self._run(check)):
            if command.startswith("rm "):
                self.kubelet.kill()
            if "numaplace doctor" in command:
                start_with_drop_in(self.kubelet, self.fresh.checkout / "90-numa.conf")
                until(lambda c=command: "no problem found" in self._run(f"{c} || true"), "doctor")
            said = self._run(self._localized(command))
            assert not printed_commands(said), "the confirmation has failed"
        self._wait_for_replicas()

    def pins_memory(self) -> bool:
        configz = self.fresh.site.api.get(f"/api/v1/nodes/{self.node.name}/proxy/configz")
        return configz["kubeletconfig"]["memoryManagerPolicy"] == "Static"

    def assert_spread(self, *, pinned: bool) -> None:
        assert self.balance() == {0: 3, 1: 3}
        assert self.starts() == dict.fromkeys(REPLICAS, 2)
        assert (self.pins_memory(), self.boot_rule.exists()) == (pinned, pinned)
        if pinned:
            assert self.boot_rule.read_text().replace(str(self.state), str(STATE)) == BOOT_RULE

    def balance(self) -> Counter[int]:
        """Count the replicas by the NUMA node of the CPUs that the runtime has given them."""
        return Counter(numa for pod in REPLICAS for numa in self.fresh.numa_nodes(pod))

    def starts(self) -> dict[str, int]:
        """Return how many pods of each name were scheduled, plus the restarts of the last one's container."""
        events = self._api.items("/api/v1/namespaces/default/events?fieldSelector=reason%3DScheduled")
        scheduled = {one["involvedObject"]["uid"]: one["involvedObject"]["name"] for one in events}
        counts = Counter(scheduled.values())
        for pod in self._api.items("/api/v1/namespaces/default/pods"):
            counts[pod["metadata"]["name"]] += pod["status"]["containerStatuses"][0]["restartCount"]
        return dict(counts)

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

    def _wait_for_replicas(self) -> None:
        def phases() -> list[str]:
            return [one["status"]["phase"] for one in self._api.items("/api/v1/namespaces/default/pods")]

        until(lambda: phases() == ["Running"] * len(REPLICAS), "the pods", limit_seconds=120, detail=phases)


@pytest.fixture
def hugepages_gib() -> int:
    return 0


@pytest.fixture(params=[0, 1], ids=["1.37", "1.34"])
def reader(fresh: Fresh, hugepages_gib: int, request: pytest.FixtureRequest) -> Iterator[Reader]:
    made = Reader(fresh, request.param)
    large = fresh.large[made.node.name]
    for folder in (large.folder, large.space.folder):  # The daemon's host files, and the kubelet's.
        machine(hugepages_gib).write(folder / "host")
    with made.kubelet.running_with(EKS):
        made.deploy()
        yield made
        fresh.shell(
            f"kubectl delete statefulset db --cascade=foreground && kubectl uncordon {made.node.name}"
        )


@ALSO_WITH_HUGEPAGES
def test_the_path_with_a_policy(reader: Reader, hugepages_gib: int) -> None:
    """With hugepages, the output has pinned memory, so the reader also adds the rule for each boot."""
    rule = section("Pin the memory").partition("When you")[2]
    reader.install()
    reader.follow(rule + PINNED_STEPS if hugepages_gib else STEPS)
    reader.assert_spread(pinned=bool(hugepages_gib))


def test_the_path_with_pinned_memory(reader: Reader) -> None:
    reader.install()
    reader.follow(section("Pin the memory") + PINNED_STEPS.partition("### Add the other nodes")[2])
    reader.assert_spread(pinned=True)


@ALSO_WITH_HUGEPAGES
def test_the_printed_steps_alone(reader: Reader, hugepages_gib: int) -> None:
    reader.install()
    reader.follow_the_terminal()
    reader.assert_spread(pinned=bool(hugepages_gib))


def test_the_path_with_nri(reader: Reader) -> None:
    text = section("With NRI instead of a policy")
    (reservation,) = re.findall(r"`(systemReserved: .*?)`", text)
    drain, step, rest = text.partition("\n5. ")
    reader.install()
    reader.paste_values(text)
    reader.follow(drain)
    reader.kubelet.restart_with(yaml.safe_load(reservation))
    reader.follow(step + rest)
    assert reader.balance() == {0: 3, 1: 3}
    assert reader.starts() == dict.fromkeys(REPLICAS, 2)
    assert [len(reader.fresh.cpus(pod) - {0, 32}) for pod in REPLICAS] == [4] * len(REPLICAS)
