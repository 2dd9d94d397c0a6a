"""Predicts from which NUMA nodes the kubelet's static CPU manager will take a container's exclusive CPUs.

The kubelet allocates the CPUs after the devices. So numaplace must predict the CPUs to choose devices near
them.
"""

from __future__ import annotations

from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.model.pod import Pod
from numaplace.core.prediction.cpus import cpus_ahead
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.state import StateUnknown, cpu_state_of
from numaplace.core.state.snapshot import Snapshot
from numaplace.core.topology_manager.options import PolicyName


def predicted_cpu_mask(kubelet: KubeletModel, pod: Pod, container: str, *, snapshot: Snapshot) -> int:
    """Return the NUMA nodes as a bit mask; 0 if the kubelet's configuration or its CPUs' state is not known.

    The result is also 0 under any Topology Manager policy other than ``none``. The kubelet then aligns the
    CPUs and the available devices itself.
    """
    if kubelet.policy is not PolicyName.NONE or not isinstance(kubelet.cpu, StaticCpuPolicy):
        return 0
    state = cpu_state_of(snapshot, kubelet.cpu)
    if isinstance(state, StateUnknown):
        return 0
    return cpus_ahead(kubelet.cpu, state, pod, container, topology=kubelet.topology)
