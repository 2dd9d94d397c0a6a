"""A machine with numaplace and its twin without, and the judgement of both after an event."""

import contextlib
import time
from datetime import UTC, datetime
from functools import partial

from harness.apiserver import fake_cluster
from harness.cpu_weights import throttled
from harness.daemon import Daemon
from harness.kubelet import NODE_NAME, kubelet_version
from harness.pages import samples_of
from harness.pods import Pod, unique
from harness.waiters import until
from numaplace.adapters.kubelet.constants import OWN_DIRECTORY
from numaplace.daemon.features.relay.attach.crash_loop import RECORD

from life.machine import machine
from life.programs import GPU

LIMIT_SECONDS = 150
"""The kubelet pauses for up to two minutes between its calls to a socket that has long been dead."""
LAG_SECONDS = 20
"""How long a working daemon may keep its node behind the twin. It needs about 2 seconds, but one of the two
kubelets alone may be dialling a dead socket, which takes 10.
"""
START_SECONDS = 20
"""A starting daemon gets so much more time until it listens, which it needs on a busy machine."""
STARVED_MILLICORES = 25
"""About the share of a request of 20m on a saturated core."""
REST_SECONDS = 2.5
"""A kubelet that has got no device list for two rounds of its plugin watcher has no registration pending."""


class Site:
    """The daemon has the settings of the chart's goal, and its mounts: it cannot see the host's processes."""

    def __init__(self, ours, twin, cluster):
        self.ours, self.twin, self.machines = ours, twin, (twin, ours)
        self.cluster = cluster
        self.log = ours.node.folder / "numaplace.log"
        self.log.touch()
        self._pods = []
        self._is_starved, self._started_at = False, 0.0
        self.set_goal("pack")

    def set_goal(self, goal):
        self.goal = goal
        self.daemon = self.new_daemon()

    def new_daemon(self):
        kubelet = self.ours.node.kubelet
        config = {
            "strategy": self.goal,
            "resources": [],
            "relay": {"attach": True},
            "variables": True,
            "preferClosestNUMANodes": True,
            "gate": {"marker": True, "serviceAccount": "numaplace/gate"},
            "kubelet": {
                "devicePluginDirectory": str(kubelet.device_plugins),
                "podResourcesSocket": str(kubelet.pod_resources_socket),
            },
            "host": {f"{tree}fs": str(self.ours.host_root / tree) for tree in ("sys", "proc", "dev")},
            **self.cluster.config,
        }
        daemon = Daemon(self.ours.node.folder / unique("daemon"), config, env=self.cluster.env)
        daemon.log = self.log
        return daemon

    def start_daemon(self):
        # A real node's faults are days apart, and so make no crash loop.
        (self.ours.directory / OWN_DIRECTORY / RECORD).unlink(missing_ok=True)
        self.daemon.start()
        self._started_at = time.monotonic()

    @contextlib.contextmanager
    def starved(self):
        with throttled(self.daemon.pid, STARVED_MILLICORES):
            self._is_starved = True
            yield
            self._is_starved = False

    def report_status(self):
        """Write the Node's status, as a kubelet with an API server does soon after its start."""
        ready = {"type": "Ready", "lastHeartbeatTime": datetime.now(UTC).isoformat(timespec="seconds")}
        status = {"nodeInfo": {"kubeletVersion": self.kubelet_version}, "conditions": [ready]}
        self.cluster.api.objects.by_path[f"/api/v1/nodes/{NODE_NAME}"] = {"status": status}

    @property
    def kubelet_version(self):
        return kubelet_version(self.ours.node.kubelet.binary)

    def wait(self, condition, what):
        return until(condition, what, limit_seconds=LIMIT_SECONDS, every_seconds=0.15, detail=self._summary)

    def wait_for_the_daemon(self, condition, what):
        """Wait for something that only the daemon can delay, and fail if it takes more than ``LAG_SECONDS``.

        The time does not count while the daemon is dead, starved or starting.
        """
        since = time.monotonic()

        def is_in_time():
            nonlocal since
            now = time.monotonic()
            if condition():
                return True
            if self._is_starved or not self.daemon.alive or self._is_starting():
                since = time.monotonic()
            assert now - since < LAG_SECONDS, f"{LAG_SECONDS} s behind with {what}: {self._summary()}"
            return False

        self.wait(is_in_time, what)

    def _is_starting(self):
        return time.monotonic() - self._started_at < START_SECONDS and not self.daemon.readiness[0]

    def _summary(self):
        twin, ours = (
            {name: len(ids) for name, ids in (one.allocatable() or {}).items()} for one in self.machines
        )
        return {"twin": twin, "with numaplace": ours, "attached": self.attached()}

    def attached(self):
        """Return the resources to which the daemon says that it is attached."""
        samples = samples_of(self.daemon.metrics(), "numaplace_vendor_attached")
        return {labels["resource"] for labels, value in samples if value}

    @contextlib.contextmanager
    def until_registered(self, *programs):
        """After the block, wait until both kubelets have a new list for each resource of these programs."""
        twins, ours = self.twin.lists(), self.ours.lists()
        yield
        wanted = {name for program in programs for name in self.ours.resources_of(program)}
        self.wait(lambda: wanted <= set(self.twin.lists() - twins), f"the twin's lists of {wanted}")
        self.wait_for_the_daemon(lambda: wanted <= set(self.ours.lists() - ours), f"lists of {wanted}")

    def wait_for_rest(self):
        lists, since = None, 0.0

        def is_at_rest():
            nonlocal lists, since
            if lists != (lists := [one.lists() for one in self.machines]):
                since = time.monotonic()
            return time.monotonic() - since > REST_SECONDS

        self.wait(is_at_rest, "the kubelets to come to rest")

    def wait_for_the_twins_devices(self):
        self.wait(self.twin.has_the_plugins_devices, "the twin to have the plugins' devices")
        self.wait_for_the_daemon(self.ours.has_the_plugins_devices, "the twin's devices")

    def judge_next_pod(self, *, machines):
        """Start a pod with a device of each resource, as soon as a running daemon says that it is attached.

        Each pod stays until the next one runs, so that the goal has something to pack with or to avoid.
        """
        resources = self.ours.resources.keys()
        if self.daemon.alive:
            self.wait_for_the_daemon(lambda: self.attached() >= resources, "attaching")
        pod = Pod.of(unique("pod"), dict.fromkeys(resources, 1))
        self.cluster.announce(pod)
        for one in machines:
            one.node.create(pod)
        for node in (one.node for one in machines):
            self.wait(lambda node=node: node.running(pod.name) or node.rejected(pod.name), "the pod")
            assert node.running(pod.name), (node.folder, node.rejected(pod.name))
        if self.daemon.alive:
            self._judge_placement(pod)
        self.delete_pods()
        self._pods.append((pod, machines))

    def _judge_placement(self, pod):
        cards = self.ours.cards_of(pod)
        shown = {name: card.name for name, card in cards.items()}
        if self.ours.gpu_resource in cards:
            assert len({card.path[:2] for card in cards.values()}) == 1, f"{pod.name} is not paired: {shown}"
        # The kubelet alone can also hit the right devices, by chance.
        decisions = partial(self.daemon.decisions, f"{pod.name}-{NODE_NAME}")
        until(lambda: {one["resource"] for one in decisions()} >= cards.keys(), f"decisions for {shown}")
        # NVIDIA's plugin chooses among time slices by itself.
        if GPU not in cards:
            return
        for earlier, _ in self._pods:
            others = self.ours.cards_of(earlier)
            if GPU in others and len({card.numa for card in others.values()}) == 1:
                is_together = cards[GPU].numa == others[GPU].numa
                assert is_together == (self.goal == "pack"), f"{pod.name}: {shown} beside {others[GPU].name}"

    def free_gpus(self):
        held = {card.name for pod, _ in self._pods for card in self.ours.cards_of(pod).values()}
        return [id_ for id_, card in self.ours.gpus.items() if card.name not in held]

    def delete_pods(self):
        while self._pods:
            pod, machines = self._pods.pop()
            for one in machines:
                one.node.delete(pod.name)
            self.wait(lambda pod=pod: pod.name not in self.ours.node.known(), "the pod's end")
            self.cluster.api.delete("default", f"{pod.name}-{NODE_NAME}")


@contextlib.contextmanager
def twin_site(tools, scratch, logs, plugins):
    """Only the kubelets run yet."""
    with contextlib.ExitStack() as stack:
        ours, twin = (stack.enter_context(machine(tools, scratch, logs, plugins)) for _ in range(2))
        cluster = stack.enter_context(fake_cluster(ours.node.folder))
        cluster.serve_configz(ours.node.kubelet)
        site = Site(ours, twin, cluster)
        site.report_status()
        stack.enter_context(logs.watching("numaplace", site.log))
        stack.callback(lambda: site.daemon.kill())
        yield site
