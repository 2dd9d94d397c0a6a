"""A resource's devices change while a decision waits for its List."""

from dataclasses import replace

from daemon_site import VF, preferred
from numaplace.daemon.preference.waiting import StateWaiter


async def test_the_offer_is_judged_by_the_devices_from_which_the_kubelet_made_it(site, monkeypatch):
    async with site.serving() as served, site.plugin(VF) as stub:
        devices = served.node.services.state.now.devices[VF].values()
        first, second = (sorted(one.id for one in devices if one.nodes == (numa,)) for numa in (0, 1))
        refresh = StateWaiter._wait_for_list

        async def lose_topology(waiter, ask, seconds):
            ask.served.put(tuple(replace(one, nodes=(), group="", pci_path=()) for one in devices))
            return await refresh(waiter, ask, seconds)

        monkeypatch.setattr(StateWaiter, "_wait_for_list", lose_topology)
        assert sorted(await preferred(stub, [first[0], *second[:2]], size=2)) == second[:2]
