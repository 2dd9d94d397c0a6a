"""The selectors of an SR-IOV resource, as they were read from the configuration."""

from dataclasses import dataclass

from numaplace.config.yamlfile.names import PfSelector


@dataclass(frozen=True, slots=True)
class SriovSelectors:
    """One set of selectors, which decides whether a PCI function belongs to the resource.

    An empty field matches every function. A field with entries matches if the function matches any of them.
    The function is selected if all fields match.

    Hexadecimal fields are converted to lower case. ``rdma`` selects only functions with an RDMA device, and
    gives containers its device nodes. ``vhost_net`` gives containers ``/dev/vhost-net`` and ``/dev/net/tun``.
    ``whole_cards`` says whether functions that are not VFs are offered. If it is ``None``, the answer depends
    on the other selectors (see ``adapters.host.sriov.selectors.Selection``).
    """

    pf_names: tuple[PfSelector, ...] = ()
    root_devices: tuple[PfSelector, ...] = ()
    vendors: tuple[str, ...] = ()
    devices: tuple[str, ...] = ()
    drivers: tuple[str, ...] = ()
    pci_addresses: tuple[str, ...] = ()
    acpi_indexes: tuple[str, ...] = ()
    link_types: tuple[str, ...] = ()
    rdma: bool = False
    vhost_net: bool = False
    whole_cards: bool | None = None

    def __post_init__(self) -> None:
        for field in ("vendors", "devices", "pci_addresses"):
            object.__setattr__(self, field, tuple(text.lower() for text in getattr(self, field)))

    @property
    def names_cards(self) -> bool:
        """Whether the set can select functions that are not VFs. A set without any selector cannot."""
        return self != SriovSelectors(rdma=self.rdma, vhost_net=self.vhost_net)

    @property
    def requests_cards(self) -> bool:
        """Whether whole cards are requested explicitly: by ``whole_cards``, or by their address or slot."""
        return bool(self.pci_addresses or self.acpi_indexes) if self.whole_cards is None else self.whole_cards


@dataclass(frozen=True, slots=True)
class SriovSpec:
    """The sets of selectors of one resource. A PCI function is offered if any set selects it.

    If several sets select the function, ``rdma`` and ``vhost_net`` are taken from the first of them.
    """

    selectors: tuple[SriovSelectors, ...] = (SriovSelectors(),)
