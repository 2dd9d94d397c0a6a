"""The gate's cluster as docs/steering.md sets it up, with kubelets 1.37 and 1.34 of six NUMA nodes each."""

import contextlib
import shlex
from collections.abc import Iterator
from pathlib import Path

import yaml
from cluster.api import Json
from cluster.builds import built
from cluster.gated import (
    MARKER,
    NAMESPACE,
    VFS_EACH,
    GatedCluster,
    Worker,
    WorkerOptions,
    gated_cluster,
)
from cluster.manual import Commands
from cluster.shell import REPOSITORY, Bash
from cluster.testsite import merged
from docs.stories_page import KUBELET, STORIES, Story
from harness.daemon import COMMAND
from harness.hardware import NVIDIA, NVIDIA_PER_NODE, VF
from harness.pods import Pod

NUMA_NODES, CPUS_EACH = 6, 32
_MEMORY_MIB = 8192
_HUGEPAGES_MIB = {"hugepages-1Gi": 3072, "hugepages-2Mi": 1024}
_PAGES_BY_KIB = {1024 * 1024: 3, 2048: 512}


def allocatable() -> list[dict[str, int]]:
    """Return each NUMA node's amounts without the reservations of ``KUBELET``; memory is in MiB."""
    memory = _MEMORY_MIB - sum(_HUGEPAGES_MIB.values())
    each = {"cpu": CPUS_EACH, "memory": memory, **_HUGEPAGES_MIB, VF: VFS_EACH, NVIDIA: NVIDIA_PER_NODE}
    found = [dict(each) for _ in range(NUMA_NODES)]
    for cpu in KUBELET["reservedSystemCPUs"].split(","):
        found[int(cpu) // CPUS_EACH]["cpu"] -= 1
    for one in KUBELET["reservedMemory"]:
        found[one["numaNode"]]["memory"] -= 1024 * int(one["limits"]["memory"].removesuffix("Gi"))
    return found


def _values(story: Story) -> Json:
    return merged(yaml.safe_load((REPOSITORY / "docs/examples/values.yaml").read_text()), story.values)


class StoryCluster:
    def __init__(self, gated: GatedCluster, directory: Path) -> None:
        self.gated = gated
        directory.mkdir()
        (directory / "docs").symlink_to(REPOSITORY / "docs")
        # The container of the daemons' stand-ins has another name.
        plugin, real = directory / "plugin", shlex.quote(str(REPOSITORY / "kubectl-plugin/kubectl-numaplace"))
        plugin.write_text(f'#!/bin/sh\nexec {real} --container=main "$@"\n')
        plugin.chmod(0o755)
        programs = {"kubectl": built("kubectl"), "kubectl-numaplace": plugin, "numaplace": COMMAND}
        env = gated.plugin_env | {"DAEMON_KUBECONFIG": gated.kubeconfig("DaemonSet")}
        self.shell = Bash(directory, programs, env)

    def page(self, heading: str, worker: Worker) -> Commands:
        return Commands(self.shell, "docs/steering.md", heading, {"worker-1": worker.name})

    def upgrade_to(self, story: Story) -> None:
        """Apply the chart with the story's values, and give the gate and the daemons their new settings."""
        if self.gated.values == _values(story):
            return
        self.gated.values = _values(story)
        self.gated.start_gate()
        configuration = {"weights": ""} | self.gated.daemon_configuration()
        for worker in self.gated.workers:
            worker.reload(**{key: configuration[key] for key in ("strategy", "weights")})

    def wait_until_steering(self, worker: Worker) -> None:
        def is_ready() -> bool:
            attached = worker.metric("vendor_attached").total() == 2
            return attached and "kubelet-just-started" not in str(worker.daemon.page("/steering"))

        self.gated.wait_for_devices()
        self.gated.wait(is_ready, "the daemon to attach and to steer", detail=worker.daemon.tail)

    def wait_for_marker(self, namespace: str = "default") -> None:
        probe = Pod.of("probe", {VF: 1}).manifest() | {"metadata": {"name": "probe"}}
        path = f"/api/v1/namespaces/{namespace}/pods?dryRun=All"
        self.gated.wait(
            lambda: MARKER in str(self.gated.api.create(path, probe)["spec"]),
            "new pods to get the marker",
        )

    @contextlib.contextmanager
    def daemon_set(self) -> Iterator[None]:
        """Let a DaemonSet adopt the daemons' stand-ins, because a drain stops at a pod without an owner."""
        api, chart = self.gated.api, self.gated.rendered("DaemonSet")
        path = f"/api/v1/namespaces/{NAMESPACE}/pods"
        template = {
            "metadata": chart["spec"]["template"]["metadata"],
            "spec": Pod.of("", {}).manifest()["spec"],
        }
        spec = {"selector": chart["spec"]["selector"], "template": template}
        api.create(
            f"/apis/apps/v1/namespaces/{NAMESPACE}/daemonsets",
            {"metadata": {"name": "stand-ins"}, "spec": spec | {"updateStrategy": {"type": "OnDelete"}}},
        )
        try:
            for worker in self.gated.workers:
                pod = f"{path}/daemon-{worker.name}"
                self.gated.wait(lambda pod=pod: "ownerReferences" in api.get(pod)["metadata"], "the adoption")
            yield
        finally:
            self.gated.kubectl("-n", NAMESPACE, "delete", "daemonset", "stand-ins", "--cascade=orphan")


@contextlib.contextmanager
def story_cluster(scratch: Path) -> Iterator[StoryCluster]:
    """Run the cluster until the block ends, with the values of story 1."""
    workers = [
        {
            "numa_nodes": NUMA_NODES,
            "cpus_each": CPUS_EACH,
            "options": WorkerOptions(built(kubelet), KUBELET, _PAGES_BY_KIB, vendors=True),
        }
        for kubelet in ("kubelet", "older_kubelet")
    ]
    with gated_cluster(scratch, values=_values(STORIES[1]), workers=workers) as gated:
        gated.start_gate()
        cluster = StoryCluster(gated, scratch / "checkout")
        for worker in gated.workers:
            cluster.wait_until_steering(worker)
        cluster.page("Label the namespaces", gated.workers[0]).run()
        cluster.wait_for_marker()
        yield cluster
