"""The later life of workloads under ``goal: pack``, on the real scheduler and controllers.

Six nodes in three zones have 4 + 4 GPUs and real daemons. Each pod has one GPU.
"""

from collections import Counter
from collections.abc import Iterator

import pytest
from cluster.api import Json
from cluster.emulated_nodes import POOL, ZONE, emulated_nodes
from cluster.fit_chart import policies
from cluster.gated import GatedCluster
from cluster.services import APPS, Services, template
from harness.hardware import NVIDIA
from harness.pods import unique
from numaplace.core.topology_manager.options import PolicyName

JOBS = "/apis/batch/v1/namespaces/default/jobs"
REVISION = "example.com/revision"

pytestmark = pytest.mark.timeout(900)


class Life(Services):
    """The scheduler sees true labels whenever a pod is replaced, as it does if pods take seconds to end."""

    has_labels = False

    def set_labels(self, *, on: bool) -> None:
        self.nodes.set_labels(on=on)
        self.has_labels = on

    def start(self, replicas: int, plural: str, pod_spec: Json | None = None, **spec: object) -> str:
        app = unique(plural)
        self.deploy(template(app, 1, nodeSelector=POOL, **pod_spec or {}), replicas, plural=plural, **spec)
        self.settle(app, replicas)
        return app

    def start_job(self) -> str:
        """Each index has its own back-off, so a drain delays the replacements by only 10 or 20 seconds."""
        app = unique("job")
        spec = {"completionMode": "Indexed", "completions": 1, "parallelism": 1}
        spec |= {
            "backoffLimitPerIndex": 2,
            "template": template(app, 1, nodeSelector=POOL, restartPolicy="Never"),
        }
        self.cluster.api.create(JOBS, {"metadata": {"name": app}, "spec": spec})
        self.settle(app, 1)
        return app

    def scale_job(self, app: str, pods: int) -> None:
        self.cluster.api.patch(f"{JOBS}/{app}", {"spec": {"completions": pods, "parallelism": pods}})
        self.settle(app, pods)

    def change(self, plural: str, app: str) -> str:
        """Give the workload's template a new revision, and return it."""
        metadata = {"annotations": {REVISION: (revision := unique("r"))}}
        self.cluster.api.patch(f"{APPS}/{plural}/{app}", {"spec": {"template": {"metadata": metadata}}})
        return revision

    def update(self, plural: str, app: str) -> None:
        self.settle(app, len(self.pods(app)), revision=self.change(plural, app))

    def pods(self, app: str) -> dict[str, Json]:
        """Return the workload's pods, without those that have failed."""
        pods = self.cluster.pods().items()
        return {
            name: pod
            for name, pod in pods
            if pod["metadata"]["labels"]["app"] == app and pod["status"]["phase"] != "Failed"
        }

    def settle(self, app: str, count: int, *, revision: str = "", only: str = "") -> None:
        """Wait until exactly this many pods run, and all have the revision, or only the named pod has."""

        def is_settled() -> bool:
            pods = self.pods(app)
            return len(pods) == count and all(
                pod["status"]["phase"] == "Running"
                and "deletionTimestamp" not in pod["metadata"]
                and (not revision or only not in ("", name) or _revision(pod) == revision)
                for name, pod in pods.items()
            )

        self.wait(is_settled, f"{count} pods of {app}")
        self._wait_for_labels()

    def spread(self, app: str) -> tuple[int, int]:
        """Return the number of the workload's nodes, and of their zones."""
        hosts = {pod["spec"]["nodeName"] for pod in self.pods(app).values()}
        labels = [one["metadata"]["labels"] for one in self.nodes.nodes() if one["metadata"]["name"] in hosts]
        return len(hosts), len({one[ZONE] for one in labels if ZONE in one})

    def drain_fullest(self, app: str) -> None:
        count = len(self.pods(app))
        ((node, _),) = Counter(
            pod["spec"]["nodeName"] for _, pod in sorted(self.pods(app).items())
        ).most_common(1)
        self.run(f"kubectl drain {node} --pod-selector app={app}")
        self.settle(app, count)
        self.run(f"kubectl uncordon {node}")

    def _end(self, pod: str) -> None:
        with self.cluster.plane.scheduler_paused():
            super()._end(pod)
            self._wait_for_labels()

    def _wait_for_labels(self) -> None:
        if self.has_labels:
            self.nodes.wait_for_labels()


def _revision(pod: Json) -> str | None:
    return pod["metadata"].get("annotations", {}).get(REVISION)


@pytest.fixture
def life(gated: GatedCluster) -> Iterator[Life]:
    with emulated_nodes(gated, 6, resource=NVIDIA, policy=PolicyName.NONE, goal="pack") as nodes:
        yield Life(gated, nodes)
        assert not nodes.rejected


def _live(life: Life) -> dict[tuple[str, str], tuple[int, int]]:
    """Return each workload's nodes and zones after each step. The workloads are each other's neighbours."""
    api, found = life.cluster.api, {}
    # Pods that arrive together on an empty cluster find no node in use, and are not packed.
    job = life.start_job()
    life.scale_job(job, 2)
    services = {plural: life.start(2, plural) for plural in ("deployments", "statefulsets")}
    apps = services | {"jobs": job}

    def note(step: str) -> None:
        found.update({(kind, step): life.spread(app) for kind, app in apps.items()})

    note("start")
    life.nodes.fail(min(life.pods(job)))
    for plural, app in services.items():
        life.update(plural, app)
    life.settle(job, 2)
    note("update or retry")
    for plural, app in services.items():
        api.patch(f"{APPS}/{plural}/{app}", {"spec": {"replicas": 4}})
    life.scale_job(job, 4)
    for app in services.values():
        life.settle(app, 4)
    note("scale-up")
    for app in apps.values():
        life.drain_fullest(app)
    note("drain")
    life.cluster.clear()
    life.wait(lambda: not life.nodes.running, "the kubelets to end all pods")
    return found


def test_no_service_ends_on_fewer_nodes_than_its_twin(life: Life) -> None:
    with policies(life.cluster, "pack"):
        life.set_labels(on=True)
        packed = _live(life)
        life.set_labels(on=False)
    twin = _live(life)
    for key in sorted(packed, key=lambda key: key[0]):
        print(f"{', '.join(key)}: nodes and zones {packed[key]}, twin {twin[key]}")
    fewer = {key for key in packed if packed[key][0] < twin[key][0]}
    assert {kind for kind, _ in fewer} == {"jobs"}


def test_updates_keep_a_stateful_set_apart_and_single_pods_together(life: Life) -> None:
    api = life.cluster.api

    def updated(replicas: int, pod_spec: Json | None = None, **spec: object) -> tuple[int, int]:
        app = life.start(replicas, "statefulsets", pod_spec, **spec)
        life.update("statefulsets", app)
        first, *others = (pod["spec"]["nodeName"] for _, pod in sorted(life.pods(app).items()))
        assert first not in others
        found = life.spread(app)
        life.clear()
        return found

    with policies(life.cluster, "pack"):
        life.set_labels(on=True)
        singles = [life.start(1, "statefulsets") for _ in range(3)]
        life.update("statefulsets", singles[0])
        assert len({pod["spec"]["nodeName"] for pod in life.cluster.pods().values()}) == 1
        life.clear()

        assert updated(3) == (3, 3)
        own = {"maxSkew": 1, "topologyKey": ZONE, "whenUnsatisfiable": "DoNotSchedule"}
        own["labelSelector"] = {"matchExpressions": [{"key": "app", "operator": "Exists"}]}
        assert updated(3, {"topologySpreadConstraints": [own]}) == (3, 3)
        two_at_once = {"rollingUpdate": {"maxUnavailable": 2}}
        assert updated(4, podManagementPolicy="Parallel", updateStrategy=two_at_once)[0] == 4

        app = life.start(2, "statefulsets", updateStrategy={"type": "OnDelete"})
        revision = life.change("statefulsets", app)
        life.wait(
            lambda: api.get(f"{APPS}/statefulsets/{app}")["status"]["observedGeneration"] == 2, "the change"
        )
        for pod in (f"{app}-0", f"{app}-1"):
            life.run(f"kubectl delete pod {pod}")
            life.settle(app, 2, revision=revision, only=pod)
            assert life.spread(app)[0] == 2, pod
        life.clear()

        # Only pod 1 is updated, and then pod 0 has to move.
        app = life.start(2, "statefulsets", updateStrategy={"rollingUpdate": {"partition": 1}})
        life.settle(app, 2, revision=life.change("statefulsets", app), only=f"{app}-1")
        life.drain_fullest(app)
        assert life.spread(app)[0] == 2
        life.clear()

        # The zone with the fewest siblings has no other node. Then one node has no zone, and then none has.
        # Here the scheduler's own spreading can put two of the other pods on one node.
        for zones in (["a"] * 5 + ["b"], ["a"] * 4 + ["b", None], [None] * 6):
            for number, zone in enumerate(zones):
                api.patch(f"/api/v1/nodes/e{number}", {"metadata": {"labels": {ZONE: zone}}})
            updated(4)
