"""Derives from doctor's facts the resources for which the kubelet computes hints."""

from dataclasses import replace

from numaplace.adapters.kubelet.versions import minor_number
from numaplace.core.model.podresources import Allocatable
from numaplace.core.prediction.merge_cost import HintSources
from numaplace.core.state.view import NodeView
from numaplace.doctor.facts import Facts


def kubelets_view(facts: Facts) -> NodeView:
    """Return the node as the kubelet reports it, with the devices that numaplace is configured to serve."""
    reported = facts.pod_resources
    own = {name: {one.id: one for one in fact.scan.devices} for name, fact in facts.scans.items()}
    view = NodeView.of(facts.topology, reported.capacity or Allocatable(), reported.pods or (), devices=own)
    return replace(view, kubelet_minor=minor_number(facts.kubelet_version))


def hint_sources(facts: Facts) -> HintSources:
    """Also count the static managers of the kubelet's configuration, because the kubelet may be down."""
    sources, settings = HintSources.of(kubelets_view(facts)), facts.kubelet.settings
    if settings is not None and settings.cpu_policy == "static":
        sources = sources.with_exclusive_cpus(facts.topology)
    if settings is not None and settings.memory_policy == "Static":
        sources = sources.with_pinned_memory(facts.topology, facts.memory)
    return sources
