"""Ended pods in the List of a kubelet before 1.34."""

import pytest
from numaplace.core.model.podresources import ContainerUse, DeviceBlock, MemoryBlock, PodUse
from numaplace.core.state.ended_pods import EndedPods, Phases

JOB = ("default", "job")
UNKNOWN, ENDED, ACTIVE = Phases(), Phases(ended={JOB: "first"}), Phases(active={JOB})


def pod(name, *, gpu="", cpus=(), memory=0):
    devices = (DeviceBlock("example.com/gpu", (gpu,)),) if gpu else ()
    blocks = (MemoryBlock("memory", memory, (0,)),) if memory else ()
    return PodUse("default", name, (ContainerUse("main", devices, frozenset(cpus), blocks),))


RUNS, STALE = pod("job", gpu="g0", cpus=(1, 2), memory=8), pod("job", cpus=(1, 2), memory=8)
RECONCILED, EMPTY, SUCCESSOR = pod("job", memory=8), pod("job"), pod("job", gpu="g1")
NEW, ADMITTED = pod("next"), pod("next", cpus=(3,))

HISTORIES = {
    "reported": [([RUNS], ACTIVE, [RUNS]), ([RUNS], ENDED, []), ([STALE, NEW], ENDED, [NEW])],
    "reported before it is listed": [([], ENDED, []), ([EMPTY], ENDED, [])],
    "deleted, and the kubelet is behind": [([STALE], ENDED, []), ([RECONCILED, NEW], UNKNOWN, [NEW])],
    "a successor is reported": [([EMPTY], ENDED, []), ([EMPTY], ACTIVE, [EMPTY])],
    "a successor ends too": [([STALE], ENDED, []), ([RUNS], Phases(ended={JOB: "second"}), [])],
    "an outdated report, same List entry": [([EMPTY], ENDED, []), *[([SUCCESSOR], ENDED, [SUCCESSOR])] * 2],
    "an outdated report, new List entry": [([STALE], ENDED, []), ([], ENDED, []), ([RUNS], ENDED, [RUNS])],
    "devices are gone": [
        ([RUNS], UNKNOWN, [RUNS]),
        ([STALE], UNKNOWN, [EMPTY]),
        ([RECONCILED, NEW], UNKNOWN, [EMPTY, NEW]),
        ([SUCCESSOR], UNKNOWN, [SUCCESSOR]),
    ],
    "devices are gone after an admission": [
        ([RUNS], UNKNOWN, [RUNS]),
        ([STALE, ADMITTED], UNKNOWN, [EMPTY, ADMITTED]),
    ],
    "a successor without devices outlasts an admission": [
        ([RUNS], UNKNOWN, [RUNS]),
        ([STALE], UNKNOWN, [EMPTY]),
        ([STALE, ADMITTED], UNKNOWN, [STALE, ADMITTED]),
    ],
    "it never had devices": [([STALE], UNKNOWN, [STALE]), ([RECONCILED], UNKNOWN, [RECONCILED])],
}


@pytest.mark.parametrize("history", HISTORIES.values(), ids=HISTORIES)
def test_only_active_pods_count(history):
    ended = EndedPods()
    for listed, phases, active in history:
        ended = ended.after_list(tuple(listed), phases)
        assert list(ended.active) == active
