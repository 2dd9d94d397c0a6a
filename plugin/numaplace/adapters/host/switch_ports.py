"""Recognizes the InfiniBand ports that manage the NVSwitches of an HGX B200 or B300 board.

These ports belong to a ConnectX-7 card on the board. They have a NIC's PCI ids and an active link, but reach
no network. According to NVIDIA's Fabric Manager User Guide, they are identified by the field ``SMDL=SW_MNG``
in the Vital Product Data (VPD). The field may be present on only two of the card's four functions, so one
match counts for the whole card. If the VPD cannot be read, the port counts as a NIC.
"""

from pathlib import Path

from numaplace.adapters.host.files import exists, names_in, read_text
from numaplace.adapters.host.pci import PCI_DEVICES
from numaplace.adapters.host.vpd import MELLANOX, read_vpd

_INFINIBAND = "0x0207"
_MANAGEMENT_FIELD = b"SMDL=SW_MNG"
_FUNCTIONS_PER_CARD = 8


class SwitchPorts:
    """Finds the management ports, and never raises. Each card's VPD is read only once."""

    def __init__(self, sysfs: Path) -> None:
        self._directory = sysfs / PCI_DEVICES
        self._by_card: dict[str, bool] = {}

    def read_ahead(self) -> None:
        for address in names_in(self._directory):
            self.manages_switches(address)

    def manages_switches(self, address: str) -> bool:
        if not self._is_infiniband_pf(address):
            return False
        card = address.rpartition(".")[0]
        if card not in self._by_card:
            functions = (f"{card}.{number}" for number in range(_FUNCTIONS_PER_CARD))
            self._by_card[card] = any(
                map(self._has_management_field, filter(self._is_infiniband_pf, functions))
            )
        return self._by_card[card]

    def _is_infiniband_pf(self, address: str) -> bool:
        """Return whether this is a Mellanox InfiniBand PF."""
        directory = f"{self._directory}/{address}"
        return (
            read_text(f"{directory}/class").startswith(_INFINIBAND)
            and read_text(f"{directory}/vendor") == MELLANOX
            and not exists(f"{directory}/physfn")
        )

    def _has_management_field(self, address: str) -> bool:
        return _MANAGEMENT_FIELD in read_vpd(self._directory / address)
