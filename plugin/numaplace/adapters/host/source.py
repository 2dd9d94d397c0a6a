"""Creates a device source from its configuration.

A *device source* finds one resource's devices on the host (``scan.Source``).
"""

from numaplace.adapters.host.declared.source import DeclaredSource
from numaplace.adapters.host.gpu.scan import GpuSource
from numaplace.adapters.host.roots import HostRoots
from numaplace.adapters.host.scan import Source
from numaplace.adapters.host.spec import DeclaredSpec, GpuSpec, SourceSpec, SriovSpec
from numaplace.adapters.host.sriov.scan import SriovSource
from numaplace.core.model.names import ResourceName


def make_source(spec: SourceSpec, *, resource: ResourceName, roots: HostRoots) -> Source:
    """Create the source that ``spec`` describes. It reads nothing until its first scan."""
    match spec:
        case SriovSpec():
            return SriovSource(spec, resource=resource, roots=roots)
        case GpuSpec():
            return GpuSource(spec, resource=resource, roots=roots)
        case DeclaredSpec():
            return DeclaredSource(spec, resource=resource, roots=roots)
