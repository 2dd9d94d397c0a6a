"""The reasons for which the CPU manager cannot allocate a container's CPUs."""

from enum import StrEnum

from numaplace.util.errors import AllocationError


class CpuRefusal(StrEnum):
    """``AllocationError.reason`` of the CPU manager.

    ``SMT_ALIGNMENT`` appears unchanged in the pod's status. For any other reason, the status shows
    ``UnexpectedAdmissionError``. From kubelet 1.38, a lack of CPUs is shown as ``OutOfcpu`` instead.
    ``ENDLESS`` stands for an infinite loop in the real kubelet, which then admits no more pods.
    """

    SMT_ALIGNMENT = "SMTAlignmentError"
    TOO_FEW_CPUS = "too-few-cpus"
    NOT_FOUND = "cpus-not-found"
    MISCOUNTED = "cpus-miscounted"
    ENDLESS = "endless-distribution"


def too_few(wanted: int, available: int) -> AllocationError:
    return AllocationError(
        f"{wanted} CPUs are needed, {available} are available", reason=CpuRefusal.TOO_FEW_CPUS
    )


def endless(remainder: int) -> AllocationError:
    return AllocationError(
        f"the kubelet would never finish distributing CPUs: {remainder} are left, no NUMA node takes them",
        reason=CpuRefusal.ENDLESS,
    )
