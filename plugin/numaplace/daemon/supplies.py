"""Builds each resource's ``Supply``, the origin of its devices: a vendor plugin, or a scan of the host."""

from collections.abc import Mapping

from numaplace.adapters.host.sriov.device_info import DeviceInfoFiles
from numaplace.config.schema import Config, HostConfig, ResourceConfig
from numaplace.core.model.names import ResourceName
from numaplace.daemon.reload_plan import new_resources, resource_settings_of
from numaplace.daemon.resources.context import ResourceContext, ResourceSettings
from numaplace.daemon.resources.host_supply import HostSupply
from numaplace.daemon.resources.sources import numa_lookup_of, source_of
from numaplace.daemon.resources.sriov_supply import SriovSupply
from numaplace.daemon.resources.supply import Supply
lazy from numaplace.daemon.features.relay.relay import Relay


def supplies_of(
    config: Config, context: ResourceContext, *, relay: Relay | None, before: Config | None = None
) -> Mapping[ResourceName, Supply]:
    """Return a supply for each resource that is new, or whose device source differs from ``before``.

    ``before`` is the configuration before a reload. Raises ``InputError`` for invalid selectors.
    """
    settings = resource_settings_of(config)
    return {
        one.name: _supply(one, config.host, context, settings[one.name], relay=relay)
        for one in new_resources(config, before=before)
    }


def _supply(
    resource: ResourceConfig,
    host: HostConfig,
    context: ResourceContext,
    settings: ResourceSettings,
    *,
    relay: Relay | None,
) -> Supply:
    if resource.relay is not None and relay is not None:
        return relay.supply(resource.name, numa_lookup_of(resource.relay, host))
    if resource.sriov is not None and host.device_info_directory is not None:
        files = DeviceInfoFiles(host.device_info_directory, resource=resource.name, sysfs=host.sysfs)
        return SriovSupply(resource.name, source_of(resource, host), context, settings, files=files)
    return HostSupply(resource.name, source_of(resource, host), context, settings)
