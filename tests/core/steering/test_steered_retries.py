"""Steering leads a retry away from a failed VF's port, and spreads the other pods of a burst."""

from dataclasses import replace

from numaplace.core.model.device import Device
from numaplace.core.model.pci import DeviceKind
from numaplace.core.model.topology import NumaTopology
from numaplace.core.prediction.request import Request
from numaplace.core.state.attribution import NO_SPECS
from numaplace.core.state.node_state import NodeState
from numaplace.core.steering.known_state import known_state
from numaplace.core.steering.turn import plan_turn
from specified_node import SPREAD
from steering_machine import VF, Hardware, Machine, as_pod, per_node


def pod_of(job, number):
    return replace(as_pod(f"{job}-{number}", Request.of({VF: 1})), controller=f"Job/{job}")


def burst(*jobs):
    """Return the NUMA nodes that are planned for these Jobs' pods, after "train" has failed on NUMA 0."""
    ports = [Device(f"vf{n}", (n // 8,), kind=DeviceKind.NIC, group=f"port{n // 8}") for n in range(16)]
    failed, first = NodeState(NumaTopology((0, 1))).with_devices(VF, ports), pod_of("train", "first")
    failed = failed.granted(VF, ["vf0"], now_seconds=0)
    failed = failed.pod_ended(first.key, failed=True, requested=[VF], workload=first.workload, now_seconds=1)
    doubts = failed.failed_pods.doubts(failed.located, failed.devices, in_use=lambda _: frozenset())
    machine, masks = Machine(Hardware(2, (), (), {VF: per_node(8, 8)})), []
    node = machine.hardware.steering_node()
    state = known_state(node, replace(machine.snapshot(), doubts=doubts), specs=NO_SPECS, unlisted={})
    for number, job in enumerate(jobs):
        turn = plan_turn(node, state, pod_of(job, number), settings=SPREAD)
        state = turn.after
        masks.append(turn.mask)
    return [mask.bit_length() - 1 for mask in masks]


def test_only_the_first_pod_of_a_burst_avoids_the_port():
    assert burst(*["service"] * 6) == [1, 0, 0, 1, 0, 1]


def test_the_retry_avoids_it_wherever_it_stands_in_the_burst():
    assert burst("service", "train", "train") == [1, 1, 0]
