"""Retries Jobs that take a whole node: ``python -m study.broken_ports``. See docs/internals/results.md."""

import random
import sys
from collections.abc import Collection, Iterator, Mapping, Sequence
from concurrent.futures import ProcessPoolExecutor
from statistics import fmean

from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId, ResourceName, Strategy
from numaplace.core.model.observation import Observation
from numaplace.core.model.pci import DeviceKind
from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.model.podresources import Allocatable, ContainerUse, DeviceBlock, PodUse
from numaplace.core.model.topology import NumaTopology
from numaplace.core.placement.call import DeviceRequest, NodeFacts, Resource
from numaplace.core.placement.decide import decide
from numaplace.core.placement.index import index_devices
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.state.node_state import NodeState
from numaplace.core.state.requester import Requester

from study.__main__ import print_table, table_parser
from study.broken import RETRIES
from study.broken_shares import Arm
from study.stats import estimate

SEEDS, JOBS = 10, 30
PORTS, VFS_PER_PORT = 8, 8
GPU, VF = ResourceName("example.com/gpu"), ResourceName("example.com/vf")


def _device(id_: str, switch: int, kind: DeviceKind) -> Device:
    bus = f"0000:{switch + 1}"
    slot = 4 if kind is DeviceKind.NIC else 3
    path = f"pci{bus}0", f"{bus}0:01.0", f"{bus}1:00.0", f"{bus}2:0{slot}.0", f"{bus}{slot}:00.0"
    return Device(DeviceId(id_), (2 * switch // PORTS,), kind=kind, pci_path=path)


_GPUS = [_device(f"gpu-{port}", port, DeviceKind.GPU) for port in range(PORTS)]
_PORT_OF: Mapping[DeviceId, int] = {
    DeviceId(f"vf-{port}-{n}"): port for port in range(PORTS) for n in range(VFS_PER_PORT)
}
_VFS = [_device(id_, port, DeviceKind.NIC) for id_, port in _PORT_OF.items()]
_EMPTY = NodeState(NumaTopology((0, 1))).with_devices(GPU, _GPUS).with_devices(VF, _VFS)
_SERVED = {VF: Resource(index_devices(_VFS), PlacementSettings(strategy=Strategy.MOST_ALLOCATED))}


def _attempts(arm: Arm, chance: random.Random) -> Iterator[set[int]]:
    """Yield the ports of each attempt of a Job, as long as its attempts fail. All return to one node."""
    state = _EMPTY.observed(Observation((), Allocatable(), 0.0))
    for attempt in range(RETRIES + 1):
        pod, now = Pod(PodUid(str(attempt)), "", str(attempt), (), controller="Job/train"), attempt + 1.0
        ids = chance.sample(list(_PORT_OF), PORTS) if arm is Arm.PLUGIN else _decide(state, pod)
        yield {_PORT_OF[one] for one in ids}
        use = PodUse(*pod.key, (ContainerUse("main", (DeviceBlock(VF, tuple(ids)),)),))
        state = state.observed(Observation((use,), Allocatable(), now))
        failed = arm is Arm.NUMAPLACE
        state = state.pod_ended(pod.key, failed=failed, requested=(), workload=pod.workload, now_seconds=now)
        state = state.observed(Observation((), Allocatable(), now + 0.5))


def _decide(state: NodeState, pod: Pod) -> Sequence[DeviceId]:
    requester = Requester(pod=pod, allocated={GPU: frozenset(one.id for one in _GPUS)}, allocated_mask=0b11)
    facts = NodeFacts(state.topology, state.snapshot(), state.located, _SERVED, state.ledger.freed_at)
    try:
        next(decide(DeviceRequest(VF, frozenset(_PORT_OF), (), PORTS, requester), facts))
    except StopIteration as done:
        ids: Sequence[DeviceId] = done.value.placement.ids
    return ids


def _failed_pods(attempts: Iterator[set[int]], broken: Collection[int]) -> int:
    return next((count for count, ports in enumerate(attempts) if ports.isdisjoint(broken)), RETRIES + 1)


def play(arm: Arm, *, seed: int, jobs: int) -> tuple[float, ...]:
    """Return the figures of one row, for one seed."""
    chance = random.Random(seed)  # noqa: S311 - repeatable
    one, two = (
        [_failed_pods(_attempts(arm, chance), chance.sample(range(PORTS), broken)) for _ in range(jobs)]
        for broken in (1, 2)
    )
    third = [len(list(_attempts(arm, chance))[2]) for _ in range(jobs)]
    return fmean(one), *(100 * fmean(n > RETRIES for n in counts) for counts in (one, two)), fmean(third)


def table(*, seeds: int, jobs: int, processes: int) -> Iterator[Sequence[str]]:
    """Yield the cells of a Markdown table: means with their confidence intervals."""
    yield ("", "A broken port: failed pods", "Lost Jobs", "Two: lost Jobs", "Ports after two crashes")
    yield ("---", *["---:"] * 4)
    with ProcessPoolExecutor(processes) as pool:
        for arm in Arm:
            runs = [pool.submit(play, arm, seed=seed, jobs=jobs) for seed in range(seeds)]
            means = map(estimate, zip(*(run.result() for run in runs), strict=True))
            yield (arm, *(f"{one.mean:.1f} ±{one.half_width:.1f}" for one in means))


def main(argv: Sequence[str] | None = None) -> int:
    parser = table_parser("python -m study.broken_ports", __doc__, seeds=SEEDS, jobs=JOBS)
    arguments = parser.parse_args(argv)
    print_table(table(seeds=arguments.seeds, jobs=arguments.jobs, processes=arguments.processes))
    return 0


if __name__ == "__main__":
    sys.exit(main())
