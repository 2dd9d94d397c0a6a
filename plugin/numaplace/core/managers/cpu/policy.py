"""The CPU manager's policies by name. Follows kubelet ``cpu_manager.go`` and ``policy_none.go``."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Protocol

from numaplace.core.managers.admission import ResourcePolicy
from numaplace.core.managers.cpu.options import CpuPolicyOptions, check_cpu_options, parse_cpu_options
from numaplace.core.managers.cpu.state import CpuState
from numaplace.core.managers.cpu.static import NO_PREFERENCE, CpuHints, StaticCpuPolicy
from numaplace.core.managers.cpu.topology import CpuTopology
from numaplace.core.model.pod import Container, Pod, PodUid
from numaplace.core.topology_manager.hint import Hint
from numaplace.core.topology_manager.options import PolicyName
from numaplace.util.errors import InputError, OptionError

CPU_POLICIES = ("none", "static")
"""The values of ``cpuManagerPolicy``."""


class CpuPolicy(ResourcePolicy[CpuState], Protocol):
    """A CPU manager policy."""

    @property
    def allocatable(self) -> frozenset[int]:
        """The CPUs that can be assigned exclusively."""


@dataclass(frozen=True, slots=True)
class NoneCpuPolicy:
    """The policy ``none``, which assigns no exclusive CPUs and gives no topology hints."""

    @property
    def allocatable(self) -> frozenset[int]:
        return frozenset()

    def initial_state(self) -> CpuState:
        return CpuState()

    def container_hints(self, state: CpuState, pod: Pod, container: Container) -> CpuHints:
        return NO_PREFERENCE

    def pod_hints(self, state: CpuState, pod: Pod) -> CpuHints:
        return NO_PREFERENCE

    def allocate(self, state: CpuState, pod: Pod, container: Container, affinity: Hint) -> CpuState:
        return state

    def remove(self, state: CpuState, pod: PodUid, container: str) -> CpuState:
        return state


@dataclass(frozen=True, slots=True)
class CpuPolicyConfig:
    """The kubelet's configuration of the CPU manager, before it is parsed and validated.

    ``options`` is ``cpuManagerPolicyOptions``; ``alpha`` and ``beta`` are the feature gates that allow alpha
    and beta options. ``reserved_millicores`` is the node's reservation of ``cpu``, ``reserved_cpus`` is
    ``reservedSystemCPUs``. ``minor`` is the kubelet's minor version, 0 if it is not known.
    """

    options: Mapping[str, str] = frozendict()
    reserved_millicores: int = 0
    reserved_cpus: frozenset[int] = frozenset()
    topology_manager_policy: str = PolicyName.NONE
    alpha: bool = False
    beta: bool = True
    minor: int = 0

    def static_options(self, topology: CpuTopology) -> CpuPolicyOptions:
        """Return the options of the static policy on this machine; raises ``OptionError``."""
        options = parse_cpu_options(self.options, alpha=self.alpha, beta=self.beta, minor=self.minor)
        check_cpu_options(options, topology, topology_manager_policy=self.topology_manager_policy)
        return options


def cpu_policy_for(name: str, topology: CpuTopology, *, config: CpuPolicyConfig) -> CpuPolicy:
    """Return the policy of that name, checked against the machine (``NewManager``).

    Raises ``InputError``, or ``OptionError`` for an option. The message names the valid values.
    """
    if name not in CPU_POLICIES:
        raise InputError(f"invalid CPU Manager policy {name!r}: must be one of {', '.join(CPU_POLICIES)}")
    if name == "static":
        return StaticCpuPolicy.of(
            topology,
            config.static_options(topology),
            reserved_millicores=config.reserved_millicores,
            reserved_cpus=config.reserved_cpus,
        )
    if config.options:
        raise OptionError(
            f"the CPU Manager policy 'none' takes no options, given: {', '.join(sorted(config.options))}"
        )
    return NoneCpuPolicy()
