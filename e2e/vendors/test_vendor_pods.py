"""All vendors at once: the kubelet has their devices, and a pod gets what its vendor gives, unchanged."""

import fnmatch
import itertools
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness import podresources
from harness.backend import Tools
from harness.cri import CreatedContainer
from harness.flows import run_one_by_one
from harness.logs import LogKeeper
from harness.pods import Pod, unique
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from vendors.plugins import ALL, SMARTER, SQUAT, Installed, VendorPlugin
from vendors.site import VendorSite, vendor_site


@pytest.fixture(scope="module", params=["direct", "relayed", "attached"])
def site(
    request: pytest.FixtureRequest,
    tools: Tools,
    scratch: Path,
    logs: LogKeeper,
    installed: Installed,
    present: tuple[VendorPlugin, ...],
) -> Iterator[VendorSite]:
    way = {name: request.param == name for name in ("relayed", "attached")}
    named = {
        one.resource: {"socket": one.socket} for one in (SQUAT, SMARTER) if one in present and way["attached"]
    }
    with vendor_site(tools, scratch, installed=installed, logs=logs, resources=named, **way) as site:
        for plugin in present:
            site.run(plugin)
        site.wait_full()
        if way["attached"]:
            site.wait_attached()
        yield site


@pytest.fixture(autouse=True)
def no_pods_left(site: VendorSite) -> Iterator[None]:
    yield
    site.node.clear()


def test_the_kubelet_has_all_devices_on_their_numa_nodes(site: VendorSite) -> None:
    shown = podresources.shown_devices(site.node.kubelet.pod_resources_socket)
    assert {resource: len(shown[resource]) for resource in site.full} == site.full
    for plugin in site.plugins.values():
        # The other two do not know where their devices are.
        if truth := site.hardware.devices.get(plugin.resource):
            assert shown[plugin.resource] == {id_: {node} for id_, node in truth.items()}


def test_numaplace_says_who_serves_what(site: VendorSite) -> None:
    if site.daemon is None:
        pytest.skip("there is no numaplace")
    page = site.daemon.page("/relay")
    serving = {one["resource"]: one["devices"] for one in page["resources"] if one["state"] == "serving"}
    assert serving == site.full
    assert page["parked"] == []
    sockets = {plugin.resource: plugin.socket for plugin in site.plugins.values()}
    for one in page["resources"]:
        assert fnmatch.fnmatch(one["endpoint"], sockets[one["resource"]])


@pytest.mark.parametrize("count", [1, 2])
@pytest.mark.parametrize("plugin", ALL, ids=lambda plugin: plugin.name)
def test_a_pod_gets_what_the_vendor_gives(site: VendorSite, plugin: VendorPlugin, count: int) -> None:
    if plugin.name not in site.plugins:
        pytest.skip(f"{plugin.name} is not built")
    pod = Pod.of(unique("given"), {plugin.resource: count})
    run_one_by_one(site.node, [pod])
    ids = site.held(pod, plugin.resource)
    assert len(ids) == count
    # The kubelet names them in any order, which some vendors keep in what they give.
    answers = [site.asked_directly(plugin, order) for order in itertools.permutations(ids)]
    assert any(is_given(site.given(pod), answer) for answer in answers), (site.given(pod), answers)


def test_one_container_with_devices_of_all_vendors(site: VendorSite) -> None:
    pod = Pod.of(unique("all"), {plugin.resource: 1 for plugin in site.plugins.values()})
    run_one_by_one(site.node, [pod])
    for plugin in site.plugins.values():
        answer = site.asked_directly(plugin, list(site.held(pod, plugin.resource)))
        assert has_all_of(site.given(pod), answer), (plugin.name, site.given(pod), answer)


def test_every_device_of_every_vendor_is_used(site: VendorSite) -> None:
    pods = {
        plugin: [Pod.of(unique("fill"), {plugin.resource: 1}) for _ in range(plugin.devices)]
        for plugin in site.plugins.values()
    }
    run_one_by_one(site.node, [pod for group in pods.values() for pod in group])
    for plugin, group in pods.items():
        assert len(frozenset.union(*(site.held(pod, plugin.resource) for pod in group))) == plugin.devices


def is_given(given: CreatedContainer, answer: pb.ContainerAllocateResponse) -> bool:
    """Whether the container has what the vendor's answer says, and no other devices."""
    return (
        has_all_of(given, answer)
        and set(given.device_nodes) == nodes(answer)
        and given.cdi_devices == tuple(one.name for one in answer.cdi_devices)
    )


def has_all_of(given: CreatedContainer, answer: pb.ContainerAllocateResponse) -> bool:
    return (
        dict(answer.envs).items() <= given.env.items()
        and dict(answer.annotations).items() <= given.annotations.items()
        and nodes(answer) <= set(given.device_nodes)
        and {(one.host_path, one.container_path, one.read_only) for one in answer.mounts} <= set(given.mounts)
        and {one.name for one in answer.cdi_devices} <= set(given.cdi_devices)
    )


def nodes(answer: pb.ContainerAllocateResponse) -> set[tuple[str, str, str]]:
    return {(one.host_path, one.container_path, one.permissions) for one in answer.devices}
