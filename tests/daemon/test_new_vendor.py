"""An invented vendor is added by one row of the table, as docs/internals/architecture.md describes."""

from dataclasses import replace

import pytest
import servers
from daemon_site import until
from expected_variables import ours
from numaplace.core.model import vendors
from numaplace.core.model.device import Device
from numaplace.core.model.known_plugin import IdFormat, KnownPlugin, Redirection
from numaplace.core.model.names import Unit
from numaplace.core.model.pci import DeviceKind
from numaplace.core.scheduling.labels import fit_labels
from numaplace.core.scheduling.request import by_importance
from personas import SRIOV
from vendor_server import vendor_server

from hack import vendors as chart

ROW = KnownPlugin(
    "Zeta's device plugin",
    "Zeta",
    resources="zeta.example/*",
    socket="zeta-{name}.sock",
    kind=DeviceKind.GPU,
    own_resources=("zeta.example/quark",),
    gpu_names="/quark",
    ids=(IdFormat(r"(quark\d+)@[a-z]", Unit.TIME_SLICE, sysfs_class="zeta"),),
    redirection=Redirection("zeta", ("zeta.example/*",), ("app=zeta-plugin",), by_hand="{volume}"),
)
QUARK, VF = "zeta.example/quark", SRIOV.resource
ZETA = replace(SRIOV, name="zeta", resource=QUARK, socket="zeta-quark.sock")
LAYOUT = ["(GN) (GN)"] * 2
CARDS = [one for one in servers.functions(LAYOUT) if one.letter == "G"]


@pytest.fixture(autouse=True)
def _with_the_row(monkeypatch):
    monkeypatch.setattr(vendors, "KNOWN_PLUGINS", (ROW, *vendors.KNOWN_PLUGINS))


@pytest.mark.parametrize("slices", ["a", "abcd"], ids=["whole cards", "time slices"])
async def test_the_daemon_attaches_pairs_and_describes_its_devices(root, api, slices):
    card_of = {f"quark{number}@{one}": number for number in range(len(CARDS)) for one in slices}
    settings = {"strategy": "most-allocated", "variables": True}
    async with vendor_server(root, api, LAYOUT) as server, server.serving(**settings) as served:
        tree, services = server.site.host.tree, served.node.services
        for number, card in enumerate(CARDS):
            tree.link(f"sys/class/zeta/quark{number}/device", tree.pci(card.path[-1]))
        quarks = [Device(id_, (CARDS[number].numa,)) for id_, number in card_of.items()]
        for vendor, devices in ((ZETA, quarks), (SRIOV, server.nics)):
            await server.vendor(vendor, devices)
            await server.attached(vendor.resource)
        await until(lambda: all(services.state.now.located[name].sites for name in (QUARK, VF)))

        used = set()
        for name in "abc":
            admission = await server.site.admit(name, {QUARK: 1, VF: 1})
            given = admission.containers["main"]
            (card,) = map(card_of.get, given[QUARK])
            used.add(card)
            assert list(given[VF]) == [server.nics[card].id]
            assert ours(admission.edits["main"][QUARK].env)["PCI"] == CARDS[card].path[-1]
        assert len(used) == 3

        are_shares = len(slices) > 1
        assert (
            "leftover.pack.ge-1.zeta.example.numaplace.io/quark" in fit_labels(services.view())
        ) != are_shares
        assert (QUARK in served.steerer.context.probe.model.shared) == are_shares
        assert "pci-path-unknown" not in await server.text("doctor", "-o", "json")


def test_its_gpus_lead_in_the_affinity():
    assert by_importance([VF, QUARK]) == [QUARK, VF]


def test_the_chart_gets_its_pods_its_name_and_its_resources():
    for part in ("app: [zeta-plugin]", "zeta.example/*", "Zeta, ", "|/quark|"):
        assert part in chart.text()
