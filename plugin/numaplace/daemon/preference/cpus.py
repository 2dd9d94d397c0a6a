"""Where the requesting container's exclusive CPUs will come from, where that can be predicted."""

from __future__ import annotations

from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.model.pod import Pod
from numaplace.core.prediction.cpus import cpus_ahead
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.state import StateUnknown, cpu_state_of
from numaplace.core.state.snapshot import Snapshot
from numaplace.core.topology_manager.options import PolicyName


def predicted_cpu_mask(kubelet: KubeletModel, pod: Pod, container: str, *, snapshot: Snapshot) -> int:
    """Return the mask of NUMA nodes, 0 if not known: the pod, the kubelet's configuration, its CPUs' state.

    Under another Topology Manager policy than ``none`` the CPUs follow its affinity, and so do the offered
    devices.
    """
    if kubelet.policy is not PolicyName.NONE or not isinstance(kubelet.cpu, StaticCpuPolicy):
        return 0
    state = cpu_state_of(snapshot, kubelet.cpu)
    if isinstance(state, StateUnknown):
        return 0
    return cpus_ahead(kubelet.cpu, state, pod, container, topology=kubelet.topology)
