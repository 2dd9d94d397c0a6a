"""Checks whether another plugin serves one of numaplace's resources.

The kubelet calls only one plugin for each resource.

These are the signs of another plugin, from strongest to weakest:

- The kubelet reports allocatable devices although no numaplace daemon serves the resource.
- The kubelet reports devices that numaplace's own scan does not find.
- A socket has the name that a known plugin uses for the resource.

Device ids alone prove nothing, because every plugin names VFs by PCI address and NVIDIA's GPUs by UUID.
"""

from collections.abc import Iterator, Sequence

from numaplace.adapters.host.hardware_ids import cards_of_shares
from numaplace.adapters.kubelet.constants import KUBELET_SOCKET
from numaplace.adapters.kubelet.sockets import socket_prefix
from numaplace.config.accept import accepted
from numaplace.config.schema import ResourceConfig
from numaplace.core.model.known_plugin import KnownPlugin
from numaplace.core.model.names import ResourceName
from numaplace.core.model.text import listed
from numaplace.core.model.vendors import plugin_at
from numaplace.doctor.checks.offered_devices import allocatable_ids, held_ids
from numaplace.doctor.facts import Facts, SocketFact
from numaplace.doctor.findings import Finding
from numaplace.doctor.vendors import change_for

_OWN_PREFIX = "numaplace-"
_ADVICE = (
    "stop the other plugin on this node (remove its DaemonSet from it, or disable the operator's device "
    "plugin), or give numaplace another resource name; the kubelet calls only one of the "
    "two, and its choice may change. If numaplace starts second, it waits until the other plugin exits"
)


def other_plugins(facts: Facts) -> Iterator[Finding]:
    for resource in (one.name for one in facts.config.resources if not _may_attach(facts, one)):
        ours = facts.directory.listeners(socket_prefix(resource))
        yield from _duplicate_daemons(resource, ours)
        yield from _by_socket_name(facts, resource)
        yield from _by_devices(facts, resource, serving=bool(ours))
    yield from _leftovers(facts)
    yield _others(facts)


def _may_attach(facts: Facts, resource: ResourceConfig) -> bool:
    """Return whether numaplace is configured to attach to the vendor's plugin of this resource.

    To *attach* is to register the same resource after the plugin, and to forward the kubelet's calls to the
    plugin (``core.attaching``). Both are then meant to register, so there is no conflict. The check ``relay``
    reports on such resources.
    """
    relay = facts.config.relay
    return relay.attach and resource.relay is not None and not accepted(relay.exclude, resource.name)


def _duplicate_daemons(resource: ResourceName, ours: Sequence[SocketFact]) -> Iterator[Finding]:
    if len(ours) > 1:
        yield Finding.warning(
            "duplicate-daemon",
            f"{resource}: {len(ours)} sockets of numaplace have a listener: it may run twice on this node",
            ", ".join(one.path.name for one in ours),
            "stop one of the daemons: a service and a DaemonSet, or two releases of the chart. For a moment "
            "after a registration two sockets are normal: run doctor again",
        )


def _by_socket_name(facts: Facts, resource: ResourceName) -> Iterator[Finding]:
    status = facts.daemon.relay if facts.daemon is not None else None
    relayed = {one.endpoint for one in status.resources if one.resource == resource} if status else set()
    for socket in (*facts.directory.sockets, *facts.registry.sockets):
        owner = plugin_at(socket.path.name, resource)
        # The environment variable KUBELET_SOCKET can make NVIDIA's plugin register with numaplace. The
        # plugin's own socket then stays in the kubelet's directory, but is no conflict.
        if owner and socket.listening and socket.path.name not in relayed:
            yield Finding.problem(
                "socket-conflict",
                f"{resource}: another plugin seems to serve it: {owner.title}",
                f"{_listener(socket)} listens on {socket.path}, the name that this plugin uses",
                _advice(facts, resource, owner),
            )


def _advice(facts: Facts, resource: ResourceName, owner: KnownPlugin | None = None) -> str:
    relayed = any(one.name == resource and one.relay is not None for one in facts.config.resources)
    return change_for(owner, facts) if relayed else _ADVICE


def _by_devices(facts: Facts, resource: ResourceName, *, serving: bool) -> Iterator[Finding]:
    known = allocatable_ids(facts).get(resource, set())
    if known and not serving and facts.directory.sockets:
        yield Finding.problem(
            "resource-conflict",
            f"{resource}: another plugin serves it: the kubelet has healthy devices, although numaplace "
            "does not serve it",
            listed(sorted(known)),
            _advice(facts, resource),
        )
        return
    fact = facts.scans.get(resource)
    if fact is None or fact.scan.failed:
        return
    found = {device.id for device in fact.scan.devices}
    unseen = known - found
    free = unseen - held_ids(facts).get(resource, set())
    # Pods may still hold the time slices of a former plugin. These exist as long as their cards do.
    gone = unseen - {share for share, card in cards_of_shares(unseen).items() if card in found}
    if free:
        yield Finding.problem(
            "unknown-devices",
            f"{resource}: the kubelet has devices that numaplace does not find: another plugin serves the "
            "resource, or the daemon runs with another configuration",
            listed(sorted(free)),
            _ADVICE,
        )
    elif gone:
        yield Finding.warning(
            "allocated-devices-missing",
            f"{resource}: pods hold devices that no longer exist",
            listed(sorted(gone)),
            "numaplace keeps a device published while a pod holds it; find out why it disappeared (VFs that "
            "were created again, a card that fell off the bus)",
        )


def _leftovers(facts: Facts) -> Iterator[Finding]:
    dead = [
        one.path.name
        for one in facts.directory.sockets
        if one.error and one.path.name.startswith(_OWN_PREFIX)
    ]
    if dead:
        yield Finding.ok(
            "stale-sockets",
            "stale sockets of a killed daemon remain; the next start removes them",
            listed(dead),
        )


def _others(facts: Facts) -> Finding:
    others = [
        one
        for one in (*facts.directory.sockets, *facts.registry.sockets)
        if one.path.name != KUBELET_SOCKET and not one.path.name.startswith(_OWN_PREFIX)
    ]
    if not others:
        return Finding.ok(
            "no-other-sockets", "no other plugin has a socket here", f"scanned {facts.directory.path}"
        )
    shown = (f"{one.path.name} ({_listener(one) if one.listening else 'no listener'})" for one in others)
    return Finding.ok(
        "other-sockets-found", f"sockets of other plugins: {listed(shown)}", f"scanned {facts.directory.path}"
    )


def _listener(socket: SocketFact) -> str:
    return socket.process or "a process of another PID namespace"
