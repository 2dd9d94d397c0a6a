"""``numaplace kubelet-config``: prints the kubelet settings that this node must change, and checks them."""

from __future__ import annotations

import asyncio
import shlex
from argparse import ArgumentParser
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from numaplace.adapters.apiserver.credentials import NODE_NAME_ENV
from numaplace.adapters.kubelet.config.aligning import aligning, changes, reserved_bytes, with_thresholds
from numaplace.adapters.kubelet.config.distributions import Distribution, distribution_of, kubelet_root
from numaplace.adapters.kubelet.config.flags import FLAGS
from numaplace.adapters.kubelet.config.patch import HEADER, patched
from numaplace.adapters.kubelet.config.state_files import CPU_FILE, MEMORY_FILE
from numaplace.adapters.kubelet.config.validation import refusals
from numaplace.adapters.kubelet.config.values import Document
from numaplace.cli.console import Console, add_config_option, command_parser
from numaplace.cli.output.table import filled
from numaplace.cli.pod.manifest import manifest_text
from numaplace.cli.simulation.live import read_live_node
from numaplace.config.yamlfile.document import yaml_comment, yaml_text
from numaplace.core.model.prices import KUBELET_STEPS, SLOW_ADMISSIONS, STATIC_MEMORY_AT_BOOT
from numaplace.core.model.text import counted
from numaplace.doctor.running_config import read_host
from numaplace.simulate.live.change import (
    can_stall,
    machine_of,
    notes,
    rejections,
    start_failures,
    too_many_numa_nodes,
)
from numaplace.simulate.live.facts import LiveNode
from numaplace.util.errors import ScenarioError

_DRAIN = "--ignore-daemonsets --delete-emptydir-data --pod-selector app.kubernetes.io/name!=numaplace-gate"
_UNREADABLE = "Let the daemon read the kubelet's configz (docs/install.md#kubelet-settings-by-distribution)."
_LESS_ROOM = "Pods cannot request what is reserved."
_COMMENTS = {
    "topologyManagerPolicy: best-effort": "A pod that cannot be aligned starts split.",
    "topologyManagerPolicy: restricted": "A pod that cannot be aligned is rejected.",
    "topologyManagerPolicy: single-numa-node": "A pod that fits no single NUMA node is rejected.",
    "topologyManagerScope: pod": "The policy judges the sum of a pod's containers.",
    "cpuManagerPolicy: static": "Other containers lose the exclusive CPUs, even if they need fixed ones.",
    "memoryManagerPolicy: Static": "A pod can be OOM-killed although another NUMA node has free memory.",
    "systemReserved": _LESS_ROOM,
    "kubeReserved": _LESS_ROOM,
    "evictionHard": "Under Static, memory.available must be a size: the memory differs between boots.",
    "reservedMemory": "The sum must stay equal to systemReserved + kubeReserved + evictionHard's memory.",
}
"""The price of a value, or of any value of a key. docs/kubelet.md has them in full."""


def parser() -> ArgumentParser:
    command = command_parser(
        "kubelet-config",
        "Prints the kubelet settings that this node must change to align whole pods: the policy\n"
        "single-numa-node, the scope pod, both static managers, and reservations that suit them.\n"
        "Checks that the kubelet would start and admit the running pods, and prints the remaining\n"
        "steps. It changes nothing. Run it as root on the node, or in the daemon's pod.",
        epilog="exit code 1: the settings cannot be used; the reason is on standard error\n"
        "example: numaplace kubelet-config >90-numa.conf\n"
        "example: echo 'topologyManagerPolicy: restricted' | numaplace kubelet-config -f -",
    )
    command.add_argument(
        "-f",
        "--filename",
        metavar="FILE",
        type=Path,
        help="check the settings in FILE instead, merged into the node's; - is standard input",
    )
    add_config_option(command)
    command.set_defaults(socket=None, sysfs=None, daemon=None, kubelet_config=None)
    return command


def main(argv: Sequence[str], console: Console) -> int:
    arguments = parser().parse_args(argv)
    text = None if arguments.filename is None else manifest_text(arguments.filename)
    node, config = read_live_node(arguments, console)
    if text is None and len(node.view.topology.nodes) == 1:
        console.warn("This node needs no change: it has one NUMA node, so every pod is aligned.")
        return 0
    if not node.view.machine_memory:
        return _refuse(console, f"the memory of the NUMA nodes cannot be read in {config.host.sysfs}")
    facts = node.kubelet
    old = with_thresholds(facts.document, from_configz=facts.from_configz)
    node = replace(node, kubelet=replace(facts, document=old))
    host = asyncio.run(read_host(config, console.env))
    if why := facts.problem or ("" if facts.from_configz else _doubt_of_file(node, host.reserved_bytes)):
        return _refuse(console, f"the kubelet's settings are not known: {why}", [_UNREADABLE])
    distribution = distribution_of(config.host.procfs, os_image=host.os_image)
    has_tmpfiles = distribution is None or distribution.has_tmpfiles
    if text is None:
        new, remarks = aligning(old, machine_of(node), pin_memory=has_tmpfiles), list[str]()
    else:
        new, remarks = patched(old, text, source=str(arguments.filename))
    if distribution and not has_tmpfiles:
        remarks += _without_tmpfiles(distribution.name, new, is_derived=text is None)
    if not facts.from_configz:
        remarks.append(f"The node's settings are from {facts.source}. Other flags and files are not known.")
    for note in (*remarks, *notes(node, new)):
        console.warn(filled(f"note: {note}", indent="  "))
    if not (changed := changes(old, new)):
        console.warn("This node needs no change: its kubelet runs with these settings.")
        return 0
    if code := _judge(console, node, new=new, changed=changed):
        return code
    root = kubelet_root(config.kubelet.pod_resources_socket, distribution)
    steps = _steps(console.env.get(NODE_NAME_ENV) or "NODE", distribution, root, new=new, changed=changed)
    for number, (sentence, *commands) in enumerate(steps, 1):
        console.warn("\n     ".join((filled(f"{number}. {sentence}", indent="   "), *commands)))
    return 0


def _without_tmpfiles(system: str, new: Document, *, is_derived: bool) -> Iterator[str]:
    risk = (
        f"{system} cannot delete {MEMORY_FILE} at each boot, so with memoryManagerPolicy: Static, "
        f"the kubelet may not start after a reboot ({STATIC_MEMORY_AT_BOOT})."
    )
    if _pins_memory(new):
        yield f"{risk} Set it to None."
    elif is_derived:
        yield f"These settings align only CPUs and devices. {risk}"


def _pins_memory(document: Document) -> bool:
    return document.get("memoryManagerPolicy") == "Static"


def _doubt_of_file(node: LiveNode, real_bytes: int | None) -> str:
    """Return why the file cannot have all settings of the running kubelet; empty if it may.

    ``real_bytes`` is the memory that the kubelet reserves according to its Node.
    """
    facts, machine = node.kubelet, machine_of(node)
    if facts.partial:
        return f"{facts.source} has only a part of them"
    if invalid := next(refusals(facts.document, minor=machine.minor), None):
        return f"no kubelet runs with {facts.source}: {invalid.key}: {invalid.text}"
    stated = reserved_bytes(facts.document, machine)
    if real_bytes in (None, stated):
        return ""
    differs = f"{facts.source} reserves {stated} bytes and the Node {real_bytes}"
    return f"{differs}, so flags or drop-in files override it"


def _judge(console: Console, node: LiveNode, *, new: Document, changed: Document) -> int:
    """Print the changed keys, unless they harm the kubelet. Then name any rejected pods."""
    if reason := too_many_numa_nodes(node, new):
        return _refuse(console, reason)
    if failures := start_failures(node, new):
        return _refuse(console, "the kubelet would not start with these settings:", failures)
    try:
        rejected = list(rejections(node, new))
    except ScenarioError as error:
        return _refuse(console, "these settings do not suit this node:", error.problems)
    # If it can stall already, doctor says so, and another change must remain possible.
    if stalls := can_stall(node, new) and not can_stall(node, node.kubelet.document):
        _refuse(console, f"the kubelet would start, but one pod could stall it ({SLOW_ADMISSIONS})")
    else:
        console.say(_yaml(changed))
        console.flush()
    pods = counted(len(node.view.pods), "running pod")
    if rejected:
        _refuse(console, f"the kubelet would start, but reject {len(rejected)} of {pods}:", rejected)
        console.warn(f"Resize these pods, or move them to another node ({KUBELET_STEPS}#rejected-pods).")
    if rejected or stalls:
        return 1
    console.warn(f"The kubelet would start with these settings, and admit {pods}. To apply them:")
    return 0


def _refuse(console: Console, reason: str, details: Iterable[str] = ()) -> int:
    console.warn("\n  ".join((f"numaplace: {reason}", *details)))
    return 1


def _yaml(changed: Document) -> str:
    parts = [yaml_text(HEADER)]
    for key, value in changed.items():
        price = _COMMENTS.get(f"{key}: {value}") or _COMMENTS.get(key, "")
        parts.append(yaml_comment(price) + yaml_text({key: value}))
    return "".join(parts).rstrip("\n")


def _steps(
    name: str, distribution: Distribution | None, root: Path, *, new: Document, changed: Document
) -> Iterator[tuple[str, ...]]:
    """Yield each step as a sentence and its commands. ``root`` is the kubelet's root directory."""
    yield "Drain the node:", f"kubectl drain {name} {_DRAIN}"
    place = f" On {distribution.name}: {distribution.change}." if distribution else ""
    flags = ", ".join(f"--{flag}" for flag, key in FLAGS.items() if key in changed) or "for these keys"
    yield (
        "Stop the kubelet, and add the settings where an upgrade keeps them "
        f"({KUBELET_STEPS}#where-settings-last).{place} Flags override files, so remove or adapt any of "
        f"the kubelet's flags {flags}.",
    )
    files = shlex.join(str(root / file) for file in (CPU_FILE, MEMORY_FILE))
    yield "On the node, delete the state files, or the kubelet does not start:", f"rm -f {files}"
    if _pins_memory(new) and (distribution is None or distribution.has_tmpfiles):
        yield (
            "Let each boot delete the memory manager's state. Where that is impossible, "
            f"leave out memoryManagerPolicy ({STATIC_MEMORY_AT_BOOT}):",
            f"echo {shlex.quote(f'r! {root / MEMORY_FILE}')} >/etc/tmpfiles.d/kubelet-memory.conf",
        )
    yield (
        "Start the kubelet. When doctor finds no problem, uncordon the node:",
        f"kubectl numaplace doctor {name}",
        f"kubectl uncordon {name}",
    )
