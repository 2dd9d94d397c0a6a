"""A vendor's GPUs are chosen once for a container, although its NICs are requested first."""

from numaplace.core.model.device import Device
from numaplace.core.model.names import Chooser
from numaplace.core.model.pod import Container, Pod
from numaplace.core.model.podresources import Allocatable
from numaplace.core.model.topology import NumaTopology
from numaplace.core.placement.call import DeviceRequest, NodeFacts, Resource
from numaplace.core.placement.decide import decide
from numaplace.core.placement.index import index_devices
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.state.requester import Requester
from numaplace.core.state.view import NodeView

GPU, COMPUTE, STORAGE = "example.com/gpu", "example.com/compute", "example.com/storage"
IDS = {COMPUTE: "0a 0b 1a", STORAGE: "0a 0b", GPU: "0a 0b 0c 1a 1b"}
LIMITS = {COMPUTE: 1, STORAGE: 1, GPU: 2}


def test_a_resource_of_one_numa_node_does_not_undo_the_choice():
    """The Topology Manager has chosen NUMA node 0, which the offer of storage VFs does not reveal."""
    devices = {name: {id_: Device(id_, (int(id_[0]),)) for id_ in ids.split()} for name, ids in IDS.items()}
    view = NodeView.of(NumaTopology((0, 1), {}), Allocatable(), devices=devices)
    settings = PlacementSettings(chooser=Chooser.VENDOR)
    resources = {name: Resource(index_devices(devices[name].values()), settings, name == GPU) for name in IDS}
    node = NodeFacts(view.topology, view.snapshot, {}, resources, lambda _: {})
    pod = Pod("uid", "default", "p", (Container("main", LIMITS, LIMITS),))
    pending, saved, offers = dict(LIMITS), None, []
    for name in IDS:
        offered, size = frozenset(id_ for id_ in devices[name] if id_[0] == "0"), pending.pop(name)
        requester = Requester(pod=pod, container="main", pending=dict(pending), requested=frozenset(LIMITS))
        steps = decide(DeviceRequest(name, offered, (), size, requester), node, saved)
        try:
            offers.append(sorted(next(steps).available))
            steps.send(offers[-1][-2:])
        except StopIteration as done:
            saved = done.value.saved
    assert offers == [["0a", "0b", "0c"]]
