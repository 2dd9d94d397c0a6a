"""A pod's devices when numaplace or the vendor's plugin fails."""

from dataclasses import replace
from unittest.mock import Mock

import pytest
from attach_site import attach_site
from daemon_site import GPU, until
from numaplace.core.model.device import Device
from personas import NVIDIA

GPUS = [Device(f"GPU-{letter}", (0,)) for letter in "abcd"]


@pytest.mark.parametrize(("failure", "reason"), [(ZeroDivisionError, "error"), (TimeoutError, "deadline")])
async def test_the_vendors_choice_stands_if_it_is_valid(site, api, monkeypatch, failure, reason):
    monkeypatch.setattr("numaplace.core.placement.decide.choose_devices", Mock(side_effect=failure))
    offers = []

    def prefer(call, _devices):
        offers.append((len(call.available_deviceIDs), call.allocation_size))
        return ["GPU-b", "GPU-d"]

    vendor = replace(NVIDIA, prefer=prefer, start_seconds=0)
    async with attach_site(site, api) as node, node.serving() as served:
        await node.vendor(vendor, GPUS)
        await node.attached(GPU)
        first = await site.admit("first", {GPU: 2})
        # The plugin now names GPUs that are in use.
        second = await site.admit("second", {GPU: 1})
        assert served.count("numaplace_fallbacks_total", resource=GPU, reason=reason) == 2
    assert sorted(first.containers["main"][GPU]) == ["GPU-b", "GPU-d"]
    assert list(second.containers["main"][GPU]) == ["GPU-a"]
    assert offers == [(4, 2), (2, 1)]


async def test_numaplace_chooses_if_the_plugin_returns_an_error(site, api):
    vendor = replace(NVIDIA, start_seconds=0)
    async with attach_site(site, api) as node, node.serving() as served:
        plugin = await node.vendor(vendor, GPUS)
        await node.attached(GPU)
        plugin.service.lose("GPU-d")
        admission = await site.admit("p", {GPU: 2})
        [line] = await until(lambda: served.log.events("decision"))
    assert sorted(admission.containers["main"][GPU]) == ["GPU-a", "GPU-b"]
    assert "the vendor plugin returned an error" in line["why"]
