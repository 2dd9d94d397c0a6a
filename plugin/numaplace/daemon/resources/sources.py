"""Builds the device source of a configured resource.

A *device source* finds the resource's devices on the host (``adapters.host.scan``). The conversion is here
because ``config`` and ``adapters.host`` do not import each other.
"""

import msgspec

from numaplace.adapters.host.roots import HostRoots
from numaplace.adapters.host.scan import Source
from numaplace.adapters.host.source import make_source
from numaplace.adapters.host.spec import (
    DeclaredSpec,
    GpuSpec,
    NumaFromSpec,
    SourceSpec,
    SriovSelectors,
    SriovSpec,
)
from numaplace.adapters.host.vendor_numa import NumaLookup, make_numa_lookup, topology_file_lookup
from numaplace.config.schema import HostConfig, RelayConfig, ResourceConfig
from numaplace.util.errors import InputError


def roots_of(host: HostConfig) -> HostRoots:
    return HostRoots(sysfs=host.sysfs, devfs=host.devfs, procfs=host.procfs, topology_file=host.topology_file)


def source_of(resource: ResourceConfig, host: HostConfig) -> Source:
    """Return the source of a configured resource; ``InputError`` if its selectors are wrong."""
    return make_source(_spec_of(resource), resource=resource.name, roots=roots_of(host))


def check_source(resource: ResourceConfig, host: HostConfig) -> None:
    """Raise ``InputError`` if the configuration of the resource's device source is invalid."""
    if resource.relay is not None:
        numa_lookup_of(resource.relay, host)
    else:
        source_of(resource, host)


def numa_lookup_of(relay: RelayConfig, host: HostConfig) -> NumaLookup | None:
    """Return a lookup that finds a device's NUMA nodes if its vendor plugin does not report them.

    The result is ``None`` if no lookup is configured.
    """
    if relay.numa_from is None:
        return None if host.topology_file is None else topology_file_lookup(roots_of(host))
    return make_numa_lookup(NumaFromSpec(relay.numa_from.value, relay.numa_file), roots_of(host))


def _spec_of(resource: ResourceConfig) -> SourceSpec:
    if resource.sriov is not None:
        return SriovSpec(tuple(SriovSelectors(**msgspec.structs.asdict(one)) for one in resource.sriov))
    if resource.gpu is not None:
        return GpuSpec(vendor=resource.gpu.vendor.value)
    if resource.declared is not None:
        return DeclaredSpec(file=resource.declared.file)
    raise InputError(f"resources: {resource.name}: has no device source of this version")
