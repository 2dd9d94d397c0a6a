"""Each release, with its own chart and image and with running pods, is upgraded with unchanged values."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
import yaml
from cluster.anycluster import IMAGE_REPOSITORY as BUILT_REPOSITORY
from cluster.builds import built
from cluster.fresh import GPU_OPERATOR, IMAGE_REPOSITORY, RELAY, SRIOV_OPERATOR, Fresh, fresh_cluster
from cluster.large_node import ALL
from cluster.manual import wait_until_attached
from cluster.pod_stream import ADMITTED, PODS_AT_ONCE, stream_of_pods, wait_for_new_pod
from cluster.releases import RELEASES, released_chart, releases_since
from cluster.testsite import NodeSite
from harness.hardware import NVIDIA, SOURCES, VF
from harness.pods import Pod
from harness.waiters import until
from numaplace import __version__
from numaplace.adapters.host.host import parse_cpulist
from numaplace.core.model.names import MARKER
from numaplace.core.pinning.annotation import ANNOTATION

SAME_FILE, REUSED = "--values values.yaml", "--reuse-values"
FREE_GPUS = "free.nvidia.com.numaplace.io/gpu"
PACK_GPUS = "leftover.pack.nvidia.com.numaplace.io/gpu"
PODS = "/api/v1/namespaces/default/pods"
BOUND_MEMORY = {
    "nri": {"mode": "exclusive", "reservedCPUs": "0,8", "memory": True},
    "placement": {"scope": "pod"},
}
_BUNDLES = Path("/run/containerd/io.containerd.runtime.v2.task/k8s.io")

pytestmark = pytest.mark.timeout(900)

NO_MARKER = (
    "Pod was rejected: Allocate failed due to no healthy devices present; "
    f"cannot allocate unhealthy devices {MARKER}, which is unexpected"
)


@pytest.fixture(scope="module")
def fresh_session() -> Iterator[Fresh]:
    """Releases up to 0.11.0 cannot verify an intermediate CA without its root."""
    with fresh_cluster(built("scratch"), trusts_root=True) as cluster:
        yield cluster


def install(fresh: Fresh, release: str, config: dict[str, object], *, tag: str = "", **more: object) -> None:
    commit, version = RELEASES[release]
    image = f"{IMAGE_REPOSITORY}:{tag or version}"
    fresh.push(built(f"image_{commit}"), f"{BUILT_REPOSITORY}:{commit}", image)
    # On a busy machine, the default deadline may split a container over two NUMA nodes.
    config = {"deadline": "1s", **config} | ({} if "goal" in more else {"strategy": "least-allocated"})
    values = {
        "image": {"repository": IMAGE_REPOSITORY} | ({"tag": tag} if tag else {}),
        "config": config,
        **more,
    }
    (fresh.checkout / "values.yaml").write_text(yaml.safe_dump(values))
    chart = released_chart(release, fresh.checkout)
    fresh.shell(f"helm install numaplace {chart} -n numaplace --create-namespace {SAME_FILE}")
    wait_for_daemons(fresh, version)


def wait_for_daemons(fresh: Fresh, version: str) -> None:
    fresh.site.kubectl("rollout", "status", "ds/numaplace", limit_seconds=300)
    for node in fresh.site.nodes:
        until(lambda node=node: len(node.daemon_pods()) == 1, f"one daemon on {node.name}")
        assert node.execute("numaplace", "--version").split() == ["numaplace", version]


def upgrade(fresh: Fresh, flags: str, pods: list[str]) -> None:
    """Upgrade, and check that these pods keep their containers, devices and cpusets."""

    def holdings() -> list[object]:
        held = fresh.site.both.held()
        containers = {pod: fresh.container(pod) for pod in pods}
        return [
            (id_, held[pod], node.cpus(id_), node.memory_nodes(id_))
            for pod, (node, id_) in containers.items()
        ]

    before = holdings()
    fresh.shell(f"helm upgrade numaplace charts/numaplace -n numaplace {flags}")
    wait_for_daemons(fresh, __version__)
    fresh.wait_for_devices(VF, NVIDIA)
    fresh.shell(
        "kubectl -n numaplace get deployments -o name | xargs -rn1 kubectl -n numaplace rollout status"
    )
    fresh.shell("kubectl numaplace doctor --all-nodes")
    assert holdings() == before


def limits(count: int) -> dict[str, str | int]:
    return {VF: count, NVIDIA: count, "cpu": count, "memory": "64Mi"}


def spread(fresh: Fresh, node: NodeSite, running: str) -> list[str]:
    """Start two pods. Both belong on the other NUMA node only if the running pod's share counts."""
    (home,) = fresh.numa_nodes(running)
    pods = fresh.run(node, limits(1), limits(1))
    assert [fresh.numa_nodes(pod) for pod in pods] == [{1 - home}] * 2
    return pods


@pytest.mark.parametrize("flags", [SAME_FILE, REUSED])
def test_0_1_0(fresh: Fresh, flags: str) -> None:
    """Its chart required no node label, and the nodes have none."""
    install(fresh, "0.1.0", {"resources": [{"name": name, **SOURCES[name]} for name in (VF, NVIDIA)]})
    fresh.wait_for_devices(VF, NVIDIA)
    running = [pod for node in fresh.site.nodes for pod in fresh.run(node, limits(2))]
    upgrade(fresh, flags, running)
    for node, pod in zip(fresh.site.nodes, running, strict=True):
        spread(fresh, node, pod)


@pytest.mark.parametrize(("flags", "mode"), [(SAME_FILE, "exclusive"), (REUSED, "follow")])
@pytest.mark.parametrize("release", ["0.1.1", "0.2.0"])
def test_with_own_vfs_relayed_gpus_and_nri(fresh: Fresh, release: str, flags: str, mode: str) -> None:
    nodes = fresh.site.nodes
    fresh.shell("kubectl label nodes --all numaplace.io/enabled=true")
    nri = {"mode": mode, "memory": True} | ({"reservedCPUs": "0,8"} if mode == "exclusive" else {})
    install(
        fresh,
        release,
        {"resources": [{"name": VF, **SOURCES[VF]}, {"name": NVIDIA, "relay": {}}], "nri": nri},
    )
    fresh.deploy(GPU_OPERATOR, host_directory=RELAY)
    running = [fresh.run(node, limits(2), {"cpu": "10m"}) for node in nodes]
    for node, (pinned, _) in zip(nodes, running, strict=True):
        large, container = fresh.container(pinned)
        bundle = large.space.socket(_BUNDLES / container / "config.json")
        assert ANNOTATION in json.loads(bundle.read_text())["annotations"]
        assert len(fresh.cpus(pinned)) == (2 if mode == "exclusive" else 8), node.name
        assert json.loads(large.space.outside(RELAY.parent / "relay.json").read_text())["version"] == 2

    upgrade(fresh, flags, [pod for pods in running for pod in pods])

    for node, (pinned, sharing) in zip(nodes, running, strict=True):
        # A plugin has been away only if relay.json named it.
        connected = next(one for one in node.daemon_log() if one["event"].startswith("connected to a vendor"))
        assert connected["away_seconds"] is not None
        table = fresh.shell(f"kubectl numaplace inspect {node.name}").out.partition("PINNED POD")[2]
        (cpus,) = re.findall(rf"^default/{pinned} +main +(\S+)", table, re.MULTILINE)
        assert parse_cpulist(cpus) == fresh.cpus(pinned)
        cpusets = [fresh.cpus(pod) for pod in (pinned, *spread(fresh, node, pinned))]
        if mode == "exclusive":
            assert [len(one) for one in cpusets] == [2, 1, 1]
            assert fresh.cpus(sharing) == ALL.difference(*cpusets)
            assert len(fresh.cpus(sharing)) == len(ALL) - 4
        else:
            assert [len(one) for one in (*cpusets, fresh.cpus(sharing))] == [8, 8, 8, 16]


@pytest.mark.parametrize("flags", [SAME_FILE, REUSED])
def test_0_3_0_with_a_goal_and_a_redirected_plugin(fresh: Fresh, flags: str) -> None:
    """The SR-IOV plugin is not redirected: only the new version attaches to it."""
    nodes, operators = fresh.site.nodes, (GPU_OPERATOR, SRIOV_OPERATOR)

    def redirected(node: NodeSite) -> bool:
        if str(RELAY) in str(fresh.host_paths(GPU_OPERATOR, node)):
            return True
        # The policy takes effect after a few seconds.
        fresh.shell(
            f"kubectl -n {GPU_OPERATOR.namespace} delete pods --field-selector spec.nodeName={node.name}"
        )
        return False

    def plugins() -> list[tuple[str, int]]:
        pods = [fresh.plugin_pod(operator, node) for operator in operators for node in nodes]
        return [
            (one["metadata"]["uid"], one["status"]["containerStatuses"][0]["restartCount"]) for one in pods
        ]

    def follows_the_goal() -> None:
        for node, pod in zip(nodes, running, strict=True):
            (home,) = fresh.numa_nodes(pod)
            (new,) = fresh.run(node, {NVIDIA: 1})
            assert fresh.numa_nodes(new) == {1 - home}
            fresh.shell(f"kubectl delete pod {new} --grace-period=1")

    fresh.shell("kubectl label nodes --all numaplace.io/enabled=true")
    install(fresh, "0.3.0", {}, goal="spread", relay={"vendors": ["nvidia"]})
    for operator in operators:
        fresh.deploy(operator)
    for node in nodes:
        until(lambda node=node: redirected(node), "the plugin to be redirected")
    fresh.wait_for_devices(NVIDIA)
    running = [pod for node in nodes for pod in fresh.run(node, {NVIDIA: 2})]
    before = plugins()

    upgrade(fresh, flags, running)

    wait_until_attached(fresh, *operators)
    follows_the_goal()
    until(lambda: all(FREE_GPUS in one for one in fresh.fit_labels()), "the fit labels")

    fresh.shell("helm rollback numaplace -n numaplace")
    wait_for_daemons(fresh, "0.3.0")
    fresh.shell("kubectl numaplace cleanup")
    assert not any(fresh.fit_labels())
    fresh.wait_for_devices(VF, NVIDIA)
    follows_the_goal()
    assert plugins() == before


@pytest.mark.parametrize("flags", [SAME_FILE, REUSED])
def test_0_4_0_with_pods_that_carry_its_affinity(fresh: Fresh, flags: str) -> None:
    api, node = fresh.site.api, fresh.site.nodes[0]

    def affinity(**spec: object) -> object:
        pod = Pod.of("probe", {NVIDIA: 1}).manifest()
        return api.create(f"{PODS}?dryRun=All", pod | {"spec": pod["spec"] | spec})["spec"].get("affinity")

    def labels() -> dict[str, str]:
        return fresh.fit_labels()[0]

    fresh.shell("kubectl label nodes --all numaplace.io/enabled=true")
    resources = [{"name": name, **SOURCES[name]} for name in (VF, NVIDIA)]
    install(fresh, "0.4.0", {"resources": resources}, goal="pack")
    fresh.wait_for_devices(VF, NVIDIA)
    pasted = until(affinity, "the old policy")
    running = fresh.run(node, {NVIDIA: 1, "cpu": 4})
    until(lambda: labels().get("leftover.nvidia.com.numaplace.io/gpu") == "3", "the pod to count")
    released = labels()

    upgrade(fresh, flags, running)

    until(lambda: PACK_GPUS in labels() and labels().items() > released.items(), "both sets", detail=labels)
    assert PACK_GPUS in str(affinity())
    assert affinity(affinity=pasted) == pasted
    pod = Pod.of("pasted", {NVIDIA: 1, "cpu": 1}).manifest()
    api.create(PODS, pod | {"spec": pod["spec"] | {"affinity": pasted}})
    # The scheduler alone would take the idle node.
    assert until(lambda: api.get(f"{PODS}/pasted")["spec"].get("nodeName"), "the binding") == node.name
    fresh.shell("kubectl delete pod pasted --grace-period=1")

    fresh.shell("helm rollback numaplace -n numaplace")
    wait_for_daemons(fresh, "0.4.0")
    until(lambda: labels() == released, "the old labels alone", detail=labels)
    assert affinity() == pasted


@pytest.mark.parametrize("flags", [SAME_FILE, REUSED])
@pytest.mark.parametrize("release", releases_since("0.5.0"))
def test_with_attached_plugins_and_an_older_kubelet(fresh: Fresh, release: str, flags: str) -> None:
    """The second node has the older kubelet. 0.5.0 does not attach there, and hands no resource back."""
    nodes, operators = fresh.site.nodes, (GPU_OPERATOR, SRIOV_OPERATOR)

    def wait_until_the_release_is_attached() -> None:
        for node in nodes[:1] if release == "0.5.0" else nodes:
            wait_until_attached(fresh, *operators, node=node)

    for operator in operators:
        fresh.deploy(operator)
    plugins = fresh.plugin_containers(*operators)
    fresh.shell("kubectl label nodes --all numaplace.io/enabled=true")
    # The checkout may report the same version, so the release's image gets another tag.
    install(fresh, release, {}, tag=f"released-{release}", goal="pack")
    wait_until_the_release_is_attached()
    running = [pod for node in nodes for pod in fresh.run(node, {NVIDIA: 1})]
    until(
        lambda: fresh.fit_labels()[0].get("leftover.nvidia.com.numaplace.io/gpu") == "3", "the pod to count"
    )
    released = fresh.fit_labels()[0]

    upgrade(fresh, f"{flags} --set image.tag={__version__}", running)

    until(lambda: fresh.fit_labels()[0].keys() >= released.keys(), "those labels", detail=fresh.fit_labels)
    for node, pod in zip(nodes, running, strict=True):
        wait_until_attached(fresh, *operators, node=node)
        (paired,) = fresh.run(node, {NVIDIA: 3, VF: 3})
        assert fresh.numa_nodes(paired) == fresh.numa_nodes(pod)

    fresh.shell("helm rollback numaplace -n numaplace")
    wait_for_daemons(fresh, release)
    fresh.wait_for_devices(NVIDIA, VF)
    wait_until_the_release_is_attached()
    for node in nodes:
        fresh.run(node, {NVIDIA: 1, VF: 1})
    assert fresh.plugin_containers(*operators) == plugins


def upgrade_and_roll_back(
    fresh: Fresh,
    release: str,
    config: dict[str, object],
    stream_limits: dict[str, str | int],
    check: Callable[[NodeSite], None],
    *,
    then_set: str = "",
) -> None:
    """Do both under a stream of pods on each node. ``check`` runs after the installation and each step.

    ``then_set`` is a value that a further step changes between the two.
    """
    nodes, operators = fresh.site.nodes, (GPU_OPERATOR, SRIOV_OPERATOR)
    for operator in operators:
        fresh.deploy(operator)
    plugins = fresh.plugin_containers(*operators)
    fresh.shell("kubectl label nodes --all numaplace.io/enabled=true")
    install(fresh, release, config, tag=f"released-{release}", goal="pack")
    for node in nodes:
        wait_until_attached(fresh, *operators, node=node)
        check(node)
    to_checkout = f"upgrade numaplace charts/numaplace {SAME_FILE} --set image.tag={__version__}"
    steps = (
        (to_checkout, __version__),
        *([(f"{to_checkout} --set {then_set}", __version__)] if then_set else []),
        ("rollback numaplace 1", release),
    )

    with ExitStack() as stack:
        streams = [stack.enter_context(stream_of_pods(fresh, node, stream_limits)) for node in nodes]
        for command, version in steps:
            assert {outcome for outcomes in streams for outcome in outcomes} <= {ADMITTED}
            fresh.shell(f"helm {command} -n numaplace")
            wait_for_daemons(fresh, version)
            for node, outcomes in zip(nodes, streams, strict=True):
                wait_until_attached(fresh, *operators, node=node)
                wait_for_new_pod(outcomes)
                check(node)

    newer, older = map(Counter, streams)
    print(f"pods on the newer kubelet: {dict(newer)}; on the older: {dict(older)}")
    if MARKER in stream_limits and release == "0.10.0":
        # In the rollback, that release allows pods before the old daemon's exit has disconnected it.
        assert older.pop(NO_MARKER, 0) <= PODS_AT_ONCE
    assert set(newer) == set(older) == {ADMITTED}
    assert fresh.plugin_containers(*operators) == plugins


@pytest.mark.parametrize("release", releases_since("0.6.0"))
def test_no_pod_of_a_stream_fails_in_the_upgrade_or_the_rollback(fresh: Fresh, release: str) -> None:
    upgrade_and_roll_back(fresh, release, {}, {NVIDIA: 1, VF: 1}, check=lambda _: None)


@pytest.mark.parametrize("release", releases_since("0.10.0"))
def test_pods_with_a_limit_of_0_for_the_marker_stay_opted_out(fresh: Fresh, release: str) -> None:
    """The kubelet rejects such a pod whenever the marker has no healthy device."""
    opted_out = {VF: 1, MARKER: 0}

    def is_injected() -> bool:
        stored = fresh.site.api.create(f"{PODS}?dryRun=All", Pod.of("probe", {VF: 1}).manifest())
        return MARKER in stored["spec"]["containers"][0]["resources"]["limits"]

    def add_two_pods(node: NodeSite) -> None:
        until(lambda: is_injected() and node.allocatable().get(MARKER), "new pods to get the marker")
        pods = fresh.run(node, opted_out, {VF: 1})
        assert [set(node.held()[pod]["main"].devices) for pod in pods] == [{VF}, {VF, MARKER}]

    fresh.shell("kubectl label namespace default numaplace.io/inject-marker=true")
    with ExitStack() as stack:
        for node in fresh.site.nodes:
            stack.enter_context(node.kubelet_with({"topologyManagerPolicy": "single-numa-node"}))
        upgrade_and_roll_back(fresh, release, {}, opted_out, add_two_pods)


def binding(fresh: Fresh, pod: str) -> tuple[str, frozenset[int], str]:
    """Return the id, the CPUs and the ``cpuset.mems`` of a pod's container."""
    large, container = fresh.container(pod)
    return container, large.cpus(container), large.memory_nodes(container)


@pytest.mark.parametrize("release", ["0.10.0"])
def test_the_change_to_prefer_unbinds_memory_and_can_be_rolled_back(fresh: Fresh, release: str) -> None:
    """Each step adds a pod. The third step sets ``prefer``, and the rollback restores ``true``."""
    pinned = {node.name: {} for node in fresh.site.nodes}

    def add_a_pod(node: NodeSite) -> None:
        expected = pinned[node.name]
        prefers = len(expected) == 2
        if prefers:
            expected |= {pod: (container, cpus, "0-1") for pod, (container, cpus, _) in expected.items()}

        def bindings() -> dict[str, object]:
            return {pod: binding(fresh, pod) for pod in expected}

        until(lambda: bindings() == expected, str(expected), limit_seconds=180, detail=bindings)
        (pod,) = fresh.run(node, limits(1))
        (home,) = fresh.numa_nodes(pod)
        _, cpus, memory = expected[pod] = binding(fresh, pod)
        assert (len(cpus), memory) == (1, "" if prefers else str(home))
        assert bindings() == expected

    stream = {VF: 1, "cpu": 1, "memory": "64Mi"}
    upgrade_and_roll_back(
        fresh, release, BOUND_MEMORY, stream, add_a_pod, then_set="config.nri.memory=prefer"
    )
    assert [len({cpus for _, cpus, _ in pods.values()}) for pods in pinned.values()] == [4, 4]


@pytest.mark.parametrize("release", releases_since("0.9.0"))
def test_cpus_and_memory_stay_bound_beside_a_stream(fresh: Fresh, release: str) -> None:
    """Each version adds a pod, and must leave the pods of the other versions as they are."""
    pinned = {node.name: {} for node in fresh.site.nodes}

    def add_a_pod(node: NodeSite) -> None:
        (pod,) = fresh.run(node, limits(1))
        (home,) = fresh.numa_nodes(pod)
        _, cpus, memory = pinned[node.name][pod] = binding(fresh, pod)
        assert (len(cpus), memory) == (1, str(home))
        assert {one: binding(fresh, one) for one in pinned[node.name]} == pinned[node.name]

    upgrade_and_roll_back(fresh, release, BOUND_MEMORY, limits(1), add_a_pod)

    for node in fresh.site.nodes:
        exclusive = frozenset().union(*(cpus for _, cpus, _ in pinned[node.name].values()))
        (sharing,) = fresh.run(node, {"cpu": "10m"})
        assert len(exclusive) == 3
        until(
            lambda sharing=sharing, exclusive=exclusive: fresh.cpus(sharing) == ALL - exclusive,
            "the stream's CPUs to be shared again",
        )
