"""The restarts of device plugins that ``doctor`` and ``cleanup`` leave to the user."""

from __future__ import annotations

from collections import defaultdict

from kubectl_numaplace.console import indented
from kubectl_numaplace.decisions.plugins import VendorsByNode
from kubectl_numaplace.records.plugins import NVIDIA
from kubectl_numaplace.session import Session

FURTHER_STREAM = (
    "Until its restart, NVIDIA's plugin can have two connections from the kubelet, with which GPUs that "
    "fail together can stay allocatable."
)


def restart_commands(session: Session, plugins: VendorsByNode) -> str:
    """Return one indented command for all nodes with the same vendors."""
    nodes_by_vendors = defaultdict(list)
    for node, vendors in plugins.items():
        nodes_by_vendors[",".join(vendors)].append(node)
    return indented(
        session.command_line("numaplace", "restart-plugins", *nodes, "--vendor", vendors)
        for vendors, nodes in sorted(nodes_by_vendors.items())
    )


def has_nvidia(plugins: VendorsByNode) -> bool:
    return any(NVIDIA in vendors for vendors in plugins.values())


def advise_on_doubtful_plugins(session: Session, doubtful: VendorsByNode) -> None:
    if doubtful:
        session.console.warn(
            "these nodes list a resource without allocatable devices. If the devices are healthy, a killed "
            f"daemon may not have handed them back. To restore them:\n{restart_commands(session, doubtful)}"
        )
    if has_nvidia(doubtful):
        session.console.warn(
            "a restarted NVIDIA plugin forgets its failed GPUs, and offers them again. "
            "Check its log for XIDs first."
        )
