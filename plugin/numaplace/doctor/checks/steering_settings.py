"""The settings that a strategy still needs under an aligning Topology Manager policy.

A policy is *aligning* if it is not ``none``. The kubelet then chooses the NUMA nodes, so the strategy can act
only through *steering*, which influences the kubelet's choice (``core.steering``).

The *gate* is a webhook that announces each pod to the daemon, so steering then needs no declared requests. It
is in use if ``gate.serviceAccount`` is set. With ``gate.marker``, the daemon serves a placeholder device,
through which it can steer containers that have no real devices.
"""

from __future__ import annotations

from numaplace.config.schema import ClusterMode, Config, SteeringMode
from numaplace.core.model.names import Strategy
from numaplace.core.topology_manager.options import PolicyName


def obstacle(config: Config, policy: str) -> str:
    """Return why the configuration rules out steering under this aligning policy, or an empty string."""
    steering = config.steering
    if steering.mode is SteeringMode.OFF:
        return "steering.mode is off"
    if config.gate.service_account:
        return "" if config.serves else "no resource is served, and gate.marker is false"
    if policy == PolicyName.BEST_EFFORT or (steering.requests and steering.trust_requests):
        return ""
    untrusted = "steering.trustRequests is false" if steering.requests else "steering.requests is empty"
    if policy == PolicyName.RESTRICTED:
        return untrusted
    if Strategy.LEAST_ALLOCATED not in config.strategies:
        return f"{untrusted}, and the goal pack needs all requests to be known"
    if not steering.requests and config.cluster.enabled is ClusterMode.OFF:
        return f"{untrusted}, and requests are learned only from the API server"
    return ""


def advice(config: Config, policy: str, *, file: str = "") -> str:
    """Return the missing settings as YAML to paste; empty if there are none.

    If ``policy`` is empty, the policy is unknown, and the advice suits every policy. If ``file`` is not
    empty, the advice also says to set ``kubelet.configFile`` to that path.
    """
    steering, keys, notes = config.steering, [], []
    gated = bool(config.gate.service_account)
    rejects = policy != PolicyName.BEST_EFFORT and not gated
    if file:
        notes.append("the chart mounts configFile, other containers need a volume")
    if not steering.requests and rejects:
        keys.append("requests: [{RESOURCE: 1, cpu: 4, memory: 8Gi}]")
        notes.append("requests has one entry for each size of container with devices")
    if not steering.trust_requests and rejects:
        keys.append("trustRequests: true")
        notes.append("with trustRequests, a pod of another size may be rejected")
    if steering.mode is not SteeringMode.ALWAYS and len(steering.requests) != 1 and not gated:
        keys.append("mode: always")
        notes.append("mode: always is for several sizes, and leaves less room for large pods")
    elif steering.mode is SteeringMode.OFF:
        keys.append("mode: auto")
    sections = [f"`kubelet: {{configFile: {file}}}`"] if file else []
    sections += [f"`steering: {{{', '.join(keys)}}}`"] if keys else []
    sections += ["`gate: {marker: true}`"] if gated and not config.serves else []
    if not sections:
        return ""
    if not gated and keys not in ([], ["mode: auto"]):
        notes.append("or set the chart's gate.enabled: true, which needs none of these steering keys")
    page = "docs/steering.md" if gated else "docs/older-clusters.md#steer-without-the-gate"
    return f"set {' and '.join(sections)} ({'; '.join([*notes, f'see {page}'])})"
