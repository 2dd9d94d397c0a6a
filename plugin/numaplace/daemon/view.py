"""Builds the daemon's ``NodeView``: a snapshot of the node's resources and their use, for reports."""

from collections.abc import Callable
from dataclasses import replace

from numaplace.adapters.kubelet.config.model import KnownKubelet
from numaplace.adapters.kubelet.config.read import KubeletSettings
from numaplace.core.explain.cause import KnownNode
from numaplace.core.managers.admission import Scope
from numaplace.core.managers.cpu.policy import CpuPolicy
from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.model.names import Strategy
from numaplace.core.prediction.model import KubeletModel, model_of
from numaplace.core.state.attribution import Specs
from numaplace.core.state.node_state import NodeState
from numaplace.core.state.view import AlignmentPolicy, NodeView
from numaplace.core.topology_manager.options import PolicyName, PolicyOptions
from numaplace.util.errors import OptionError


def node_view(
    state: NodeState, kubelet: KnownKubelet, *, cpu_policy: CpuPolicy | None, nri: NodeView | None
) -> NodeView | None:
    """Return the view, or ``None`` before the first PodResources List. Call it on the event loop.

    ``cpu_policy`` is the policy of the kubelet's CPU manager. ``nri`` has the CPUs and memory that numaplace
    has assigned through NRI, or is ``None`` if numaplace does not manage CPUs and memory.
    """
    view = NodeView.of_state(state)
    if view is None:
        return None
    if nri is not None:
        return view.with_nri(nri)
    static = cpu_policy if isinstance(cpu_policy, StaticCpuPolicy) else None
    minor = 0 if kubelet.settings is None else kubelet.settings.of_version(kubelet.version).minor
    return replace(view, policy=_kubelet_policy(kubelet), cpu_policy=static, kubelet_minor=minor)


def node_at_moment(
    view: NodeView | None, model: KubeletModel, specs: Specs
) -> Callable[[], KnownNode | None]:
    """Capture the node's current state, in order to explain later whether a pod fits.

    Call this function on the event loop. It returns a function that builds the ``KnownNode`` for
    ``explain_pod`` from the captured state. The returned function may run in a thread.
    """
    pods = dict(specs.pods)
    if view is None:
        return lambda: None
    return lambda: KnownNode.of(model_of(view) if view.nri else model, view, pods)


def _kubelet_policy(kubelet: KnownKubelet) -> AlignmentPolicy | None:
    settings = kubelet.settings
    if settings is None:
        return None
    try:
        policy = AlignmentPolicy(PolicyName(settings.policy), Scope(settings.scope))
        limit = int(settings.options.get("max-allowable-numa-nodes", policy.max_numa_nodes))
    except ValueError:
        return None
    return replace(policy, max_numa_nodes=limit, scoring=_scoring(settings.of_version(kubelet.version)))


def _scoring(settings: KubeletSettings) -> PolicyOptions | None:
    try:
        options = settings.policy_options()
    except OptionError:
        return None
    if options.strategy is Strategy.NONE:
        return None
    return PolicyOptions(strategy=options.strategy, weights=options.weights)
