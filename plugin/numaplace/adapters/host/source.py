"""The table of device sources, and the function that creates a source from its configuration.

A *device source* finds one resource's devices on the host (``scan.Source``).
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from numaplace.adapters.host.declared.source import DeclaredSource
from numaplace.adapters.host.gpu.scan import GpuSource
from numaplace.adapters.host.roots import HostRoots
from numaplace.adapters.host.scan import LeftOut, Scan, Source
from numaplace.adapters.host.spec import DeclaredSpec, GpuSpec, SourceSpec, SriovSpec
from numaplace.adapters.host.sriov.scan import SriovSource
from numaplace.core.model.names import ResourceName

__all__ = ["SOURCES", "LeftOut", "Scan", "Source", "SourceKind", "make_source"]


@dataclass(frozen=True, slots=True)
class SourceKind:
    """A kind of source: the type of its configuration, and ``make(spec, resource=..., roots=...)``."""

    spec: type[SourceSpec]
    make: Callable[..., Source]


SOURCES: Mapping[str, SourceKind] = {
    "sriov": SourceKind(SriovSpec, SriovSource),
    "gpu": SourceKind(GpuSpec, GpuSource),
    "declared": SourceKind(DeclaredSpec, DeclaredSource),
}
"""The kinds of source, by their key in the configuration file."""


def make_source(spec: SourceSpec, *, resource: ResourceName, roots: HostRoots) -> Source:
    """Create the source that ``spec`` describes. It reads nothing until its first scan."""
    kind = next(kind for kind in SOURCES.values() if kind.spec is type(spec))
    return kind.make(spec, resource=resource, roots=roots)
