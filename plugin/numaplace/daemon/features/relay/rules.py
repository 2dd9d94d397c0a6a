"""The relay's part of the configuration: where plugins register, and which resources they may supply.

The *relay* forwards the kubelet's calls to vendor plugins. ``daemon.features.relay`` defines *redirected* and
*attached* plugins.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from numaplace.adapters.kubelet.constants import REGISTRY_DIRECTORY
from numaplace.config.accept import accepted
from numaplace.core.model.names import MARKER, ResourceName, is_extended_resource

NOT_CONFIGURED = "not in the configuration: neither a resource with `relay: {}` nor matched by `relay.accept`"


@dataclass(frozen=True, slots=True)
class RelayRules:
    """The relay's settings.

    - ``directory`` is mounted into redirected plugins in place of the kubelet's directory. A redirected
      plugin can also keep its socket in ``kubelet_directory``. It then registers at a socket that numaplace
      serves in a subdirectory of ``kubelet_directory``.
    - ``listens`` says whether plugins can register with numaplace. Attaching alone does not need that.
    - ``named`` are the resources that are configured with ``relay: {}``.
    - ``accept`` has name patterns for further resources that plugins may register with numaplace.
    - ``served`` are the resources that numaplace serves itself, without a vendor plugin.
    - ``attach`` enables attaching to plugins that have registered with the kubelet, except for resources that
      match ``exclude``.
    - ``sockets`` has the socket name patterns that the user has configured for attaching.
    - ``own_topology`` are the resources whose NUMA nodes the configuration changes.
    """

    directory: Path
    kubelet_directory: Path
    procfs: Path
    listens: bool
    named: frozenset[ResourceName] = frozenset()
    accept: tuple[str, ...] = ()
    served: frozenset[ResourceName] = frozenset()
    attach: bool = False
    exclude: tuple[str, ...] = ()
    sockets: Mapping[ResourceName, str] = frozendict()
    own_topology: frozenset[ResourceName] = frozenset()

    @property
    def kubelet_registry(self) -> Path:
        return self.kubelet_directory.parent / REGISTRY_DIRECTORY

    def attaches(self, name: ResourceName) -> bool:
        """Return whether numaplace may attach to a plugin that has registered the name with the kubelet."""
        others = name != MARKER and name not in self.served and is_extended_resource(name)
        return self.attach and others and not accepted(self.exclude, name)

    def refusal(self, name: ResourceName) -> str:
        """Return why plugins may not supply the resource, or an empty string if they may."""
        if name in self.named:
            return ""
        if not is_extended_resource(name):
            return "the kubelet does not accept this resource name"
        if name in self.served:
            return "numaplace serves this resource itself: its configuration gives it another source"
        if accepted(self.accept, name) or self.attaches(name):
            return ""
        return NOT_CONFIGURED
