"""docs/databases.md on real NUMA nodes, and a reboot without a drain. The judge is the kernel.

Each replica touches some memory when it starts, as a JVM does with its heap, and as much again once it is
pinned. e2e/guest/README.md lists the differences from a user's node. test_databases_page.py runs ``inspect``,
``doctor`` and the removal.
"""

import re
from collections import Counter
from collections.abc import Iterator

import pytest
import yaml
from cluster.api import Json
from cluster.guest_cluster import FOR_EMULATION, WORKER, GuestCluster, guest_cluster, wait
from cluster.guest_workloads import PODS, cgroup_of, idle_pod
from cluster.kubelet import STATE
from cluster.manual import prepare_node
from cluster.shell import REPOSITORY
from cluster.testsite import merged
from numaplace.adapters.host.host import parse_cpulist

pytestmark = pytest.mark.timeout(3000)

PAGE = "docs/databases.md"
REPLICAS = 6
FIRST_MIB, LATER_MIB = 24, 25
"""The sizes differ, so that the log tells them apart."""


@pytest.fixture(scope="module")
def cluster(request: pytest.FixtureRequest) -> Iterator[GuestCluster]:
    with guest_cluster(keep_logs=lambda: request.session.testsfailed > 0) as running:
        yield running


def stateful_set() -> Json:
    spec, directories = idle_pod("db", memory="128Mi")["spec"], ("usr", "lib", "lib64")
    program = (REPOSITORY / "e2e/guest/touch_memory.py").read_text()
    spec["terminationGracePeriodSeconds"] = 1
    spec["hostNetwork"] = True  # Six emulated calls of Multus at once miss its limit of half a second.
    spec["volumes"] = [{"name": "data", "emptyDir": {}}]
    spec["volumes"] += [{"name": one, "hostPath": {"path": f"/{one}"}} for one in directories]
    spec["containers"][0] |= {
        "command": ["/usr/local/bin/python3", "-S", "-c", program, "any", str(FIRST_MIB), str(LATER_MIB)],
        "volumeMounts": [{"name": one, "mountPath": f"/{one}"} for one in ("data", *directories)],
    }
    labels = {"app": "db"}
    wanted = {
        "replicas": REPLICAS,
        "podManagementPolicy": "Parallel",
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": spec},
    }
    return {"metadata": {"name": "db"}, "spec": wanted}


class Databases:
    """The replicas, as the guest's kernel shows them."""

    def __init__(self, cluster: GuestCluster) -> None:
        self._cluster, self._agent = cluster, cluster.guest.agent
        self._numa_nodes = cluster.guest.numa_nodes()

    def pods(self) -> list[Json]:
        return self._cluster.plane.api.items(PODS)

    def wait_until_running(self, *, restarts: int = 0) -> None:
        def run() -> bool:
            statuses = [one for pod in self.pods() for one in pod["status"].get("containerStatuses", ())]
            return [(one["ready"], one["restartCount"]) for one in statuses] == [(True, restarts)] * REPLICAS

        wait(run, "the replicas", detail=lambda: self._cluster.shell("kubectl get pods,events").out)
        self._wait_until_touched(FIRST_MIB)

    def _wait_until_touched(self, mib: int) -> None:
        for pod in self.pods():
            number = pod["status"]["containerStatuses"][0]["restartCount"]
            log = f"/var/log/pods/*_{pod['metadata']['uid']}/*/{number}.log"
            wait(lambda log=log: f"touched {mib}" in self._agent.read(log), f"a replica to touch {mib} MiB")

    def homes(self) -> list[int]:
        """Wait until each replica has a CPU of its own; return their NUMA nodes."""

        def cpus() -> list[frozenset[int]]:
            files = " ".join(f"{cgroup_of(pod)}/cpuset.cpus.effective" for pod in self.pods())
            return list(map(parse_cpulist, self._agent.shell(f"cat {files}").split()))

        wait(lambda: len({one for one in cpus() if len(one) == 1}) == REPLICAS, "the CPUs", detail=cpus)
        return [numa for one in cpus() for numa, own in self._numa_nodes.items() if one <= own]

    def measure(self, when: str) -> tuple[list[float], list[float]]:
        """Return each replica's local share of the memory from its start, and of that which it takes now."""
        homes = self.homes()
        assert Counter(homes) == {0: 3, 1: 3}
        first = list(map(self._pages, self.pods()))
        self._agent.shell(
            "; ".join(f"kill -USR1 $(cat {cgroup_of(pod)}/cgroup.procs)" for pod in self.pods())
        )
        self._wait_until_touched(LATER_MIB)
        later = [self._pages(pod) - before for pod, before in zip(self.pods(), first, strict=True)]
        shares = tuple(
            [pages[numa] / pages.total() for numa, pages in zip(homes, each, strict=True)]
            for each in (first, later)
        )
        for what, each in zip(("at the start", "once pinned"), shares, strict=True):
            print(f"{when}, on NUMA {homes}, local memory taken {what}:", *(f"{one:.1%}" for one in each))
        return shares

    def _pages(self, pod: Json) -> Counter[int]:
        """Count the anonymous pages by NUMA node. Mappings of files also have pages of the shared cache."""
        maps = self._agent.shell(f"grep -v file= /proc/$(cat {cgroup_of(pod)}/cgroup.procs)/numa_maps")
        pages = Counter[int]()
        for numa, count in re.findall(r" N(\d+)=(\d+)", maps):
            pages[int(numa)] += int(count)
        return pages

    def data_files(self) -> str:
        volume = "volumes/kubernetes.io~empty-dir/data"
        return " ".join(f"{STATE}/pods/{pod['metadata']['uid']}/{volume}/rows" for pod in self.pods())


def test_the_page_and_a_reboot(cluster: GuestCluster) -> None:
    databases, agent = Databases(cluster), cluster.guest.agent
    cluster.plane.api.create("/apis/apps/v1/namespaces/default/statefulsets", stateful_set())
    databases.wait_until_running()

    prepare_node(cluster.shell, WORKER.name)
    install = cluster.page("Install numaplace", PAGE)
    example = yaml.safe_load((REPOSITORY / "docs/examples/values.yaml").read_text())
    values = merged(merged(example, *install.yaml), FOR_EMULATION)
    (cluster.shell.folder / "values.yaml").write_text(yaml.safe_dump(values))
    install.run()
    databases.homes()
    cluster.page("Restart the databases", PAGE).run()
    databases.wait_until_running()
    first, later = databases.measure("after the page's steps")

    uids = [pod["metadata"]["uid"] for pod in databases.pods()]
    agent.shell(f"for file in {databases.data_files()}; do echo kept >$file; done; sync")
    cluster.guest.reset()
    cluster.start_node()
    databases.wait_until_running(restarts=1)
    _, after_the_reboot = databases.measure("after a reboot")
    assert [pod["metadata"]["uid"] for pod in databases.pods()] == uids
    assert agent.shell(f"cat {databases.data_files()}").split() == ["kept"] * REPLICAS
    assert min(*first, *later, *after_the_reboot) > 0.9
