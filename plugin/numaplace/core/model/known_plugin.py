"""The columns of the table of vendors (``core.model.vendors``)."""

from __future__ import annotations

from enum import StrEnum
from fnmatch import fnmatchcase
from typing import NamedTuple

from numaplace.core.model.names import ResourceName, Unit
from numaplace.core.model.pci import DeviceKind


class Choice(StrEnum):
    """How a plugin responds to GetPreferredAllocation. ``simulate.plugins`` has the models."""

    NONE = "none"
    """It has no preference, so the kubelet chooses at random."""
    LINKS = "links"
    """It takes the best-linked GPUs. Ties go to those that come first in the list of available devices."""
    ADDRESSES = "addresses"
    """It takes the nearest GPUs, and the lowest PCI addresses among equal ones."""
    CARDS = "cards"
    """It takes the first available shares that are on different cards."""
    OWN = "own"
    """It follows its own settings or scheduler."""


class IdFormat(NamedTuple):
    """A format of device ids. ``pattern`` matches the whole id, and its group, if any, names the card.

    ``sysfs_class`` is the directory of ``/sys/class`` in which the card's name links to its PCI function. Ids
    that contain a PCI address need none. ``may_have_bridges`` says that ``core.placement.bridges`` can learn
    the NVLink bridges of such devices by calling the plugin.
    """

    pattern: str
    unit: Unit
    sysfs_class: str = ""
    may_have_bridges: bool = False


class Redirection(NamedTuple):
    """How the chart makes a plugin register with the relay. ``name`` is its value in ``relay.vendors``.

    ``accept`` are the patterns of the plugin's usual resources. The plugin's pods have one of the
    ``pod_labels``, each a ``key=value`` or a bare key. ``by_hand`` tells the user how to redirect the plugin
    in a cluster without admission policies; ``doctor.vendors`` fills in its placeholders.
    """

    name: str
    accept: tuple[str, ...]
    pod_labels: tuple[str, ...]
    by_hand: str
    needs_policy: bool = False
    """Its operator undoes changes of the DaemonSet, so only a MutatingAdmissionPolicy redirects it."""


class KnownPlugin(NamedTuple):
    """One vendor's device plugin."""

    title: str
    """Its name within a sentence."""
    maker: str
    """Its name within a list of vendors."""
    resources: str
    """The pattern of the resources that it can serve. Other plugins are built on the same libraries."""
    socket: str = ""
    """The pattern of its socket's name for the resource ``{prefix}/{name}``.

    If the chart's ``goal`` is set, numaplace attaches to each plugin that has such a pattern.
    """
    kind: DeviceKind = DeviceKind.OTHER
    """The kind of all its devices; ``OTHER`` if the kind must be read from each device's PCI class."""
    own_resources: tuple[str, ...] = ()
    """Patterns of the names that the vendor has defined for these devices, the usual name first."""
    gpu_names: str = ""
    """A regular expression, also valid in CEL, for further names that probably stand for its GPUs."""
    tickets: str = ""
    """The pattern of those of its resources whose devices each give access to all cards (``Unit.TICKET``)."""
    ids: tuple[IdFormat, ...] = ()
    has_iommu_group_ids: bool = False
    choice: Choice = Choice.NONE
    pci_vendor: str = ""
    """The PCI vendor of the cards that it usually serves, for machines that are read from a file."""
    can_be_handed_back: bool = False
    """Whether numaplace can safely return the resource to this plugin after attaching (``core.attaching``).

    That needs a plugin whose source shows that it keeps working with a second ListAndWatch stream. Each new
    stream starts with the current list, each change reaches at least one stream as a whole list, and the
    plugin stops cleanly. Its socket also keeps its name across restarts, and it responds to
    GetPreferredAllocation even if its options do not offer that call.
    """
    races_on_streams: bool = False
    """Devices that fail together are sent on different streams, so the kubelet may keep some of them."""
    redirection: Redirection | None = None

    @property
    def vendor(self) -> str:
        """Its value in the chart's ``relay.vendors``; empty if the chart cannot redirect it."""
        return self.redirection.name if self.redirection else ""

    def may_serve(self, resource: ResourceName) -> bool:
        return fnmatchcase(resource, self.resources)

    def socket_for(self, resource: ResourceName) -> str:
        prefix, _, name = resource.partition("/")
        return self.socket.format(prefix=prefix, name=name)
