"""Checks the machine's NUMA nodes, and how devices and hugepages are distributed over them."""

from collections.abc import Iterator

from numaplace.config.accept import accepted
from numaplace.config.schema import NriMode
from numaplace.core.model.device import Device
from numaplace.core.model.hugepages import missing_hugepages
from numaplace.core.model.located import locate, packable_gpus
from numaplace.core.model.names import ResourceName, Strategy
from numaplace.core.model.text import counted, listed, numbers
from numaplace.core.prediction.merge_cost import can_pin_memory
from numaplace.core.state.unpinned_memory import OVERCOMMIT_REMEDY, listed_holdings, overcommits
from numaplace.doctor.checks.balance import balance
from numaplace.doctor.checks.numa_limits import too_many_numa_nodes
from numaplace.doctor.facts import Facts
from numaplace.doctor.findings import Finding
from numaplace.doctor.hint_sources import hint_sources
from numaplace.doctor.vendors import how_to_exclude


def numa(facts: Facts) -> Iterator[Finding]:
    yield _nodes(facts)
    yield from too_many_numa_nodes(facts)
    for resource, fact in facts.scans.items():
        devices = fact.scan.devices
        yield from _without_node(facts, resource, devices)
        if len(facts.topology.nodes_with_cpus) > 1 and any(device.nodes for device in devices):
            yield _spread(facts, resource, devices)
    yield from _unpublished(facts)
    yield from _hugepages(facts)
    yield from _overcommits(facts)
    yield from balance(facts)


def _nodes(facts: Facts) -> Finding:
    topology, sysfs = facts.topology, facts.config.host.sysfs
    if not facts.numa_shown:
        return Finding.warning(
            "no-numa-nodes",
            "the kernel shows no NUMA nodes: the machine counts as one NUMA node",
            f"{sysfs}/devices/system/node has none",
            "in a container mount the host's /sys and set host.sysfs; on the host check for numa=off on "
            "the kernel's command line, and for node interleaving in the firmware",
        )
    shown = counted(len(topology.nodes), "NUMA node")
    own = {name: locate(name, fact.scan.devices) for name, fact in facts.scans.items()}
    if len(topology.nodes) == 1 and packable_gpus({**facts.positions.located, **own}):
        return Finding.ok(
            "one-numa-node",
            f"{shown}: no pod spans NUMA nodes, but the Helm value `goal: pack` keeps linked GPUs and whole "
            "nodes free for large pods",
            f"read from {sysfs}/devices/system/node",
        )
    if len(topology.nodes) == 1:
        return Finding.warning(
            "one-numa-node",
            f"{shown}: there is nothing to choose between",
            f"read from {sysfs}/devices/system/node",
            "if the machine has several sockets or dies, disable node interleaving, or enable sub-NUMA "
            "clustering (NPS, SNC), in the firmware",
        )
    bare = [node for node in topology.nodes if not topology.cpus.get(node)]
    return Finding.ok(
        "numa-nodes-found",
        f"{shown}: {numbers(topology.nodes)}",
        f"without CPUs: {numbers(bare)}" if bare else f"read from {sysfs}/devices/system/node",
    )


def _without_node(facts: Facts, resource: ResourceName, devices: tuple[Device, ...]) -> Iterator[Finding]:
    raw = facts.scans[resource].raw_numa
    groups: dict[str, list[str]] = {}
    for device in devices:
        if not device.nodes:
            groups.setdefault(raw.get(device.id, ""), []).append(device.id)
    known = numbers(facts.topology.nodes)
    for text, ids in groups.items():
        if not text:
            detail, advice = (
                "their file names no NUMA node of this machine",
                f"name one of {known} in the file",
            )
        elif text == "-1":
            if len(facts.topology.nodes) == 1:
                continue  # Such machines usually report none, and there is only one answer.
            detail = "numa_node in sysfs is -1: the firmware reports no NUMA node"
            advice = (
                "update the firmware (ACPI _PXM of the PCI root); where the slot is known, root may "
                "write its node: echo 1 > /sys/bus/pci/devices/<address>/numa_node. In a cloud's virtual "
                "machine, set host.topologyFile to its NCCL topology file"
            )
        else:
            detail = f"numa_node in sysfs is {text}; this machine has {known}"
            advice = (
                "check for a NUMA node that is offline or numa=off; in a container, host.sysfs must be the "
                "host's /sys"
            )
        yield Finding.warning(
            "devices-without-numa-node",
            f"{resource}: {len(ids)} of {len(devices)} devices have no NUMA node: they follow no goal",
            f"{detail}: {listed(ids)}",
            advice,
        )


def _unpublished(facts: Facts) -> Iterator[Finding]:
    """Find the GPUs and NICs that a vendor's plugin lists without NUMA nodes, as HAMi does by default."""
    configured = {resource.name: resource for resource in facts.config.resources}
    # The daemon may know the NUMA nodes of these devices although the kubelet does not. The daemon may have
    # read them from a file. Or it may publish the devices without NUMA nodes for the moment, to influence the
    # kubelet's choice (``core.steering``).
    samples = facts.daemon.values("numaplace_allocatable") if facts.daemon else ()
    known = {
        sample.labels.get("resource")
        for sample in samples
        if sample.value and sample.labels.get("numa_node", "").isdecimal()
    }
    for name, rule in facts.positions.without_numa_node.items():
        if name in known or accepted(facts.config.relay.exclude, name):
            continue
        own = configured.get(name)
        if own and (own.relay is None or own.exclude_topology or own.relay.numa_from == rule):
            continue
        if rule:
            advice = (
                f"set resources: [{{name: {name}, relay: {{numaFrom: {rule}}}}}], and relay the plugin "
                "(docs/relay.md)"
            )
        else:
            advice = (
                "in a virtual machine, set host.topologyFile; otherwise list the NUMA nodes for numaFrom: "
                "file (docs/configuration.md)"
            )
        yield Finding.warning(
            "devices-without-numa-node",
            f"{name}: its plugin publishes no NUMA nodes: the devices follow no goal, and no CPUs follow "
            "them",
            "the device ids can be mapped to NUMA nodes of this host"
            if rule
            else "the device ids cannot be mapped to NUMA nodes",
            f"{advice}. To leave the resource alone, {how_to_exclude(facts, name)}",
        )


def _hugepages(facts: Facts) -> Iterator[Finding]:
    if facts.config.strategies <= {Strategy.NONE} or _is_memory_pinned(facts):
        return
    exclusive = facts.config.nri.mode is NriMode.EXCLUSIVE
    for missing in missing_hugepages(facts.topology, facts.memory):
        pinned = hint_sources(facts).with_pinned_memory(facts.topology, facts.memory)
        advice = missing.advice(kubelet_can_pin=can_pin_memory(pinned, facts.policy), nri_exclusive=exclusive)
        yield Finding.warning("hugepages-missing", missing.summary, missing.detail, advice)


def _overcommits(facts: Facts) -> Iterator[Finding]:
    holdings = listed_holdings(facts.pod_resources.pods or (), {pod.key: pod for pod in facts.specs})
    for one in overcommits(facts.topology, facts.memory, holdings):
        yield Finding.warning("memory-overcommitted", one.summary, one.detail, OVERCOMMIT_REMEDY)


def _is_memory_pinned(facts: Facts) -> bool:
    """Return whether memory is assigned by NUMA node.

    ``nri.mode: follow`` does not count, because it binds memory only after the devices were chosen.
    """
    nri, capacity, settings = facts.config.nri, facts.pod_resources.capacity, facts.kubelet.settings
    if nri.mode is NriMode.EXCLUSIVE and nri.memory:
        return True
    if capacity is not None:
        return bool(capacity.memory)
    return settings is not None and settings.memory_policy == "Static"


def _spread(facts: Facts, resource: ResourceName, devices: tuple[Device, ...]) -> Finding:
    counts = dict.fromkeys(facts.topology.nodes, 0)
    for device in devices:
        for node in device.nodes:
            counts[node] = counts.get(node, 0) + 1
    bearing = [node for node, count in counts.items() if count]
    shown = ", ".join(f"NUMA {node}: {count}" for node, count in counts.items())
    if len(bearing) == 1:
        return Finding.warning(
            "devices-on-one-numa-node",
            f"{resource}: all devices are on NUMA node {bearing[0]}: a goal has nothing to choose",
            shown,
            "if more cards are in the machine, see the selectors and the findings of the devices check; "
            "create VFs on the PFs of the other NUMA nodes",
        )
    empty = [node for node, count in counts.items() if not count]
    without = f"; none on NUMA {numbers(empty)}" if empty else ""
    return Finding.ok("devices-spread", f"{resource}: devices on {len(bearing)} NUMA nodes{without}", shown)
