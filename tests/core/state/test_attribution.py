"""Who asks for what, by List and specs; the specs come as the API server writes them."""

import json
import re

import pytest
from core.state.lists import first
from core.state.stateio import cases
from numaplace.adapters.apiserver.objects import POD
from numaplace.adapters.apiserver.pods import PodStore
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.podresources import Allocatable, ContainerUse, DeviceBlock, PodUse
from numaplace.core.model.topology import NumaTopology
from numaplace.core.state.admission import AdmissionLog
from numaplace.core.state.attribution import attribute, attributed_container
from numaplace.core.state.snapshot import build_snapshot

TOPOLOGY = NumaTopology((0, 1), {0: frozenset({0}), 1: frozenset({1})})
NATIVE = re.compile(r"cpu|memory|hugepages-.*|ephemeral-storage")


def full(name):
    return name if NATIVE.fullmatch(name) else f"example.com/{name}"


def listed(name, containers):
    def use(index, held):
        blocks = tuple(DeviceBlock(full(one[:-1]), (one,), (int(one[-1]),)) for one in held if one != "cpu")
        return ContainerUse(f"c{index}", blocks, frozenset({0}) if "cpu" in held else frozenset())

    return PodUse("ns", name, tuple(use(index, held) for index, held in enumerate(containers)))


def specs_of(case):
    def container(key, limits):
        kind, _, name = key.rpartition("/")
        found = {"name": name, "resources": {"limits": {full(one): str(n) for one, n in limits.items()}}}
        return kind, found | ({"restartPolicy": "Always"} if kind == "side" else {})

    items = []
    for name, containers in case["specs"].items():
        made = [container(key, limits) for key, limits in containers.items()]
        spec = {
            "containers": [c for kind, c in made if not kind],
            "initContainers": [c for k, c in made if k],
        }
        phase = "Failed" if name in case.get("ended", ()) else "Pending"
        items.append(
            {"metadata": {"namespace": "ns", "name": name}, "spec": spec, "status": {"phase": phase}}
        )
    store = PodStore()
    store.replace(POD.read_page(json.dumps({"metadata": {}, "items": items}).encode()).items)
    return store.specs


@pytest.mark.parametrize("key", ["c0", "side/c0"])
@pytest.mark.parametrize(
    ("held", "container", "rest"),
    [([[], []], "c0", {"gpu"}), ([["gpu1"], []], "c0", set()), ([["gpu1", "vf1"], []], "c1", {"fpga"})],
)
def test_of_two_containers_with_one_amount_the_earlier_calls_first(key, held, container, rest):
    specs = specs_of({"specs": {"p": {key: {"gpu": 1, "vf": 1}, "c1": {"fpga": 1, "vf": 1}}}})
    admission = AdmissionLog().admission_for(first((listed("p", held),)).entries, full("vf"))
    found = attribute(admission, full("vf"), 1, specs=specs)
    assert (found.container, set(found.pending)) == (container, set(map(full, rest)))


@pytest.mark.parametrize("case", cases("attribution.yaml"), ids=lambda case: case["id"])
def test_who_asks_for_what(case):
    pods = tuple(listed(name, containers) for name, containers in case["list"].items())
    resource, size = full(case["ask"][0]), case["ask"][1]
    found = attribute(
        AdmissionLog().admission_for(first(pods).entries, resource), resource, size, specs=specs_of(case)
    )
    assert (found.admission.pod.name if found.admission.pod else None) == case["is"]
    if "of" in case:
        assert [name for _, name in found.admission.candidates] == case["of"]
    if "container" in case:
        assert found.container == case["container"]
    wanted = case.get("request")
    assert found.request == (wanted and {full(name): amount for name, amount in wanted.items()})
    if "rest" in case:
        assert found.pending == {full(name): amount for name, amount in case["rest"].items()}
    if "held" in case:
        snapshot = build_snapshot(
            topology=TOPOLOGY, allocatable=Allocatable(), pods=pods, devices={}, taken_at_seconds=0
        )
        assert list(nodes_of(snapshot.container_mask(attributed_container(found)))) == case["held"]
