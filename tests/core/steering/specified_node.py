"""A machine of ported managers whose pods have init containers, and specs that the daemon would know."""

from collections import Counter
from dataclasses import replace

from numaplace.core.managers.memory.reuse import NOTHING_REUSABLE
from numaplace.core.model.names import CPU, MEMORY, Strategy
from numaplace.core.model.pod import Container, ContainerKind, Pod, PodUid
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.state.attribution import Specs
from numaplace.core.steering.known_state import known_state
from numaplace.core.steering.turn import plan_turn
from steering_machine import GIB, GPU, Hardware, Machine, per_node

HARDWARE = Hardware(2, (8, 8), (16, 16), {GPU: per_node(4, 4)})
PACK, SPREAD = (
    PlacementSettings(strategy=one) for one in (Strategy.MOST_ALLOCATED, Strategy.LEAST_ALLOCATED)
)


def pod(name, *apps, init=()):
    """Each container is (CPUs, GiB, GPUs)."""

    def boxes(sizes, kind):
        for number, (cpus, gib, gpus) in enumerate(sizes):
            amounts = {CPU: int(1000 * cpus), MEMORY: gib * GIB} | ({GPU: gpus} if gpus else {})
            yield Container(f"{kind.name}{number}", amounts, amounts, kind)

    containers = tuple(boxes(apps, ContainerKind.APP)), tuple(boxes(init, ContainerKind.INIT))
    return Pod(PodUid(name), "default", name, *containers, created_seconds=100)


class Node(Machine):
    """A machine whose pods have specs, and whose kubelet can restart."""

    def __init__(self, hardware=HARDWARE):
        super().__init__(hardware)
        self.model, self.initialized, self.started = hardware.steering_node(), set(), 0

    def run(self, new, *, withheld=None, start=True):
        self.publish(withheld or {})
        outcome = self.kubelet.admit(new)
        self.publish({})
        if outcome.admitted and start:
            self.kubelet.start(new)
            self.initialized.add(new.key)
        return outcome

    def restart(self):
        self.started = 200
        self.memory.state = replace(self.memory.state, reusable=NOTHING_REUSABLE)
        for running in list(self.kubelet.pods.values()):
            self.kubelet.admit(running)

    def specs(self):
        return Specs({one.key: one for one in self.kubelet.pods.values()}, self.initialized)

    def known(self, unlisted=None):
        specs = self.specs()
        return known_state(
            self.model, self.snapshot(), specs=specs, unlisted=unlisted or {}, started_seconds=self.started
        )

    def turn(self, new, settings=PACK):
        return plan_turn(self.model, self.known(), new, settings=settings)

    def free(self, state=None):
        """Return the free CPUs, GiB and GPUs of each NUMA node: in ``state``, or else in the managers."""
        cpu, memory = (state.cpu, state.memory) if state else (self.cpu.state, self.memory.state)
        gpus = Counter(self.tables[GPU][one].mask for one in self.devices.free(GPU))
        gpus = {group.mask: group.free for group in state.devices[GPU]} if state else gpus
        return [
            (
                len(cpu.default & cpus) - 1,
                memory.machine.nodes[numa].table(MEMORY).free // GIB,
                gpus[1 << numa],
            )
            for numa, cpus in self.topology.cpus.items()
        ]
