"""A daemon without resources measures placement, which is the baseline of the dashboard's first row."""

from cluster_site import connected, created, known, settled
from daemon_site import GPU, SOURCES, http_anywhere, total


async def test_it_counts_the_devices_of_a_plugin_that_starts_later_and_sends_no_event(site, api) -> None:
    async with connected(site, api, resources=[], http=http_anywhere(), wait=False) as observer:
        await observer.listed(2)
        async with site.serving(resources=[{"name": GPU, **SOURCES[GPU]}], strategy="least-allocated"):
            for name, count in (("a", 2), ("b", 3), ("split", 3)):
                created(api, name, {GPU: count})
                await site.admit(name, {GPU: count})
            await site.kubelet.remove(("default", "a"))
            await known(observer, "split")
            await settled(observer)
            await observer.listed(3)
            found = await observer.scrape()
    assert not api.events
    assert total(found, "numaplace_imbalance_ratio", resource=GPU) == 0.5
    assert total(found, "numaplace_misaligned_containers") == 1
    assert total(found, "numaplace_aligned_containers") == 1
