"""Recognizes the InfiniBand ports that manage the NVSwitches of an HGX B200 or B300 board.

These ports belong to a ConnectX-7 card on the board. They have a NIC's PCI ids and an active link, but reach
no network. According to NVIDIA's Fabric Manager User Guide, they are identified by the field ``SMDL=SW_MNG``
in the Vital Product Data (VPD). The field may be present on only two of the card's four functions, so one
match counts for the whole card.

The kernel lets root read the file ``vpd`` without any capability (``vpd_read`` in ``drivers/pci/vpd.c``). If
the file cannot be read, the port counts as a NIC.
"""

from __future__ import annotations

from pathlib import Path

from numaplace.adapters.host.files import exists, names_in, read_text
from numaplace.adapters.host.pci import PCI_DEVICES

_MELLANOX, _INFINIBAND = "0x15b3", "0x0207"
_MANAGEMENT_FIELD = b"SMDL=SW_MNG"
_MAX_VPD_BYTES = 1 << 15
_FUNCTIONS_PER_CARD = 8


class SwitchPorts:
    """Finds the management ports, and never raises.

    Each card is read only once, because its firmware serves the VPD slowly, four bytes at a time.
    """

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
        """Return whether this is a Mellanox InfiniBand PF.

        The VPD of any other device is never read, because that makes some firmware hang.
        """
        directory = f"{self._directory}/{address}"
        return (
            read_text(f"{directory}/class").startswith(_INFINIBAND)
            and read_text(f"{directory}/vendor") == _MELLANOX
            and not exists(f"{directory}/physfn")
        )

    def _has_management_field(self, address: str) -> bool:
        # Do not read through ``adapters.host.files``. That module records its reads, and each scan would then
        # repeat this slow read to check for changes.
        try:
            with (self._directory / address / "vpd").open("rb") as file:
                return _MANAGEMENT_FIELD in file.read(_MAX_VPD_BYTES)
        except OSError:
            return False
