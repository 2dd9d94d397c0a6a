"""The device source ``sriov``, which scans the PCI bus for VFs and whole network cards."""

from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from numaplace.adapters.host.files import collecting_read_errors, existing_directories
from numaplace.adapters.host.host_routes import default_route_carriers, may_carry_routes
from numaplace.adapters.host.numa import NumaCheck
from numaplace.adapters.host.pci import PciBus, PciFunction
from numaplace.adapters.host.places import PciPlaces
from numaplace.adapters.host.roots import HostRoots
from numaplace.adapters.host.scan import LeftOut, Scan
from numaplace.adapters.host.sriov.edits import edits_of, missing_vhost_nodes
from numaplace.adapters.host.sriov.function import NetworkFunction, PhysicalFunction, read_pf
from numaplace.adapters.host.sriov.selectors import NOT_REQUESTED, Selection
from numaplace.adapters.host.sriov.spec import SriovSpec
from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.model.pci import DeviceKind, PciPath

NETWORK_CLASS = "02"
ROUTES_UNKNOWN = "the host's routes cannot be read, and it may carry the default route"


class SriovSource:
    """Offers the network functions that a ``SriovSpec`` selects.

    A device's id is its PCI address, and its ``group`` is the address of its PF.

    The source offers VFs and, if ``Selection`` allows it, whole cards that have no VFs. Inside a virtual
    machine, a VF that was passed through looks like a whole card. A function that carries the host's default
    route is never offered.

    Between scans, the source remembers the names of each PF's network devices (see ``read_pf``), and which
    PFs have had VFs.
    """

    def __init__(self, spec: SriovSpec, *, resource: ResourceName, roots: HostRoots) -> None:
        self._spec = spec
        self._selection = Selection(spec)
        self._resource = resource
        self._roots = roots
        self._bus = PciBus(roots.sysfs)
        self._places = PciPlaces(roots)
        self._pfs: Mapping[str, PhysicalFunction] = {}
        self._had_vfs: set[str] = set()
        self._uplinks: Mapping[str, str] | None = None
        self._routes_error = ""

    @property
    def watch_paths(self) -> tuple[Path, ...]:
        return existing_directories(self._bus.directory, self._roots.devfs / "vfio")

    def scan(self) -> Scan:
        if not self._bus.readable:
            path = self._bus.directory
            return Scan(
                failed=True, warnings=(f"{path}: not a readable directory; SR-IOV devices are unknown",)
            )
        functions = tuple(self._bus.functions(classes=(NETWORK_CLASS,), all_vfs=True))
        self._pfs = self._read_pfs(functions)
        self._had_vfs.update(function.address for function in functions if function.numvfs)
        with collecting_read_errors() as errors:
            self._uplinks = default_route_carriers(self._roots)
        # Even if the host's /proc/1/net is mounted, its routing tables can be unreadable, as under SELinux.
        self._routes_error = next(iter(errors), "")
        numa = NumaCheck(self._roots.sysfs)
        self._places.refresh()
        paths = {address: self._places.path_of(address) for address in self._pfs}
        cards = {
            function.address: NetworkFunction(function, self._pfs[function.physfn or function.address])
            for function in functions
            if function.pci_class.startswith(NETWORK_CLASS)
        }
        self._selection.update(cards.values())
        results = [
            self._offer_or_leave_out(card, numa, paths)
            if (card := cards.get(function.address))
            else LeftOut(function.address, f"a VF of PCI class {function.pci_class}, not of a network card")
            for function in functions
        ]
        devices = tuple(found for found in results if isinstance(found, Device))
        return Scan(
            devices=devices,
            left_out=tuple(found for found in results if isinstance(found, LeftOut)),
            warnings=(
                *self._warnings(),
                *self._unrequested_pfs([cards[device.id] for device in devices]),
                *numa.warnings,
                *self._places.problems,
            ),
        )

    def _read_pfs(self, functions: tuple[PciFunction, ...]) -> dict[str, PhysicalFunction]:
        """Read each PF once. A function that is not a VF counts as its own PF."""
        addresses = {
            function.physfn or function.address
            for function in functions
            if function.pci_class.startswith(NETWORK_CLASS)
        }
        return {
            address: read_pf(f"{self._bus.directory}/{address}", remembered=self._pfs.get(address))
            for address in sorted(addresses)
        }

    def _offer_or_leave_out(
        self, card: NetworkFunction, numa: NumaCheck, paths: Mapping[str, PciPath]
    ) -> Device | LeftOut:
        function = card.function
        if function.numvfs:
            return LeftOut(function.address, f"a PF with {function.numvfs} VFs: only they are offered")
        if function.address in self._had_vfs:
            # To change the number of VFs, an administrator must first set it to 0. A pod that requests a VF
            # at that moment must not get the whole card.
            return LeftOut(
                function.address, "a PF whose VFs were removed: restart numaplace to offer it whole"
            )
        if not function.driver:
            return LeftOut(card.address, "no driver is bound", transient=True)
        selectors = self._selection.selected_by(card)
        if selectors == NOT_REQUESTED:
            # The text of NOT_REQUESTED advises setting wholeCards. That would not help if the host needs the
            # card, so give that reason instead.
            return LeftOut(card.address, self._needed_by_host(card) or NOT_REQUESTED)
        if isinstance(selectors, str):
            # The mismatch may be transient. While the PF's network device is in a pod's network namespace,
            # the host cannot see the name of that device.
            return LeftOut(card.address, selectors, transient=card.function.is_vf and not card.pf.names)
        if reason := self._needed_by_host(card):
            return LeftOut(card.address, reason)
        edits = edits_of(card, selectors, resource=self._resource, devfs=self._roots.devfs)
        if isinstance(edits, str):
            return LeftOut(card.address, edits, transient=True)
        return Device(
            id=DeviceId(card.address),
            nodes=numa.nodes(card.address, (self._places.node_of(card.address, function.numa_node),)),
            group=card.pf.address,
            edits=edits,
            pci_path=paths[card.pf.address],
            kind=DeviceKind.NIC,
        )

    def _needed_by_host(self, card: NetworkFunction) -> str:
        """Return why the host needs the card for its own network, or "" if it does not."""
        if self._routes_error:
            is_up = any(may_carry_routes(name, self._roots) for name in card.read_names())
            return ROUTES_UNKNOWN if is_up else ""
        if self._uplinks is None:
            # The routes are not visible. Offer VFs nevertheless, because they are created for pods.
            return (
                "" if card.function.is_vf else f"{ROUTES_UNKNOWN}: mount /proc/1/net, or with SELinux /proc"
            )
        for name in card.read_names():
            if device := self._uplinks.get(name):
                through = "" if device == name else f" (through {device})"
                return f"{name} carries the host's default route{through}"
        return ""

    def _unrequested_pfs(self, offered: Iterable[NetworkFunction]) -> Iterator[str]:
        """Warn of PFs that are offered as whole cards without an explicit request, such as ``wholeCards``.

        Their VFs may simply not have been created yet.
        """
        for card in offered:
            selectors = self._selection.selected_by(card) if card.function.is_pf else ""
            if not isinstance(selectors, str) and not selectors.requests_cards:
                yield (
                    f"{card.address} has no VFs and is offered as a whole card: set sriov.wholeCards to true "
                    "if that is intended, or to false to offer only VFs"
                )

    def _warnings(self) -> tuple[str, ...]:
        present = {*pf.names for pf in self._pfs.values()}
        known = ", ".join(sorted(present)) or "none"
        wanted = [entry.name for one in self._spec.selectors for entry in one.pf_names]
        absent = [name for name in wanted if name not in present]
        warnings = [
            f"sriov.pfNames: {name} is not a PF of this host (PFs: {known})" for name in dict.fromkeys(absent)
        ]
        vhost_net = any(one.vhost_net for one in self._spec.selectors)
        if vhost_net and (missing := missing_vhost_nodes(self._roots.devfs)):
            warnings.append(
                f"sriov.vhostNet: {', '.join(missing)} is missing on the host; containers get no vhost nodes"
            )
        if self._routes_error:
            warnings.append(
                f"{self._routes_error}; network devices that are up are not offered, because they may carry "
                "the default route. With SELinux, set the chart's seLinuxOptions.type to spc_t"
            )
        return tuple(warnings)
