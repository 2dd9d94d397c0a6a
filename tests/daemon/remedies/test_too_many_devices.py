"""A node whose plugin lists a device for each MiB of a GPU."""

from daemon_site import until
from described_node import described_node
from numaplace.adapters.kubelet.podresources import convert

FINDING = "pod-resources call-failed"


async def test_the_commands_name_the_limit_until_the_node_is_within_it(root, monkeypatch):
    async with described_node(root) as node:
        poller = node.served.poller
        monkeypatch.setattr(convert, "MAX_DEVICES", 8)
        # The decoder skips a response that it has seen.
        await node.plugins["nvidia.com/gpu"].terminate()
        await until(lambda: poller.refresh_allocatable() or poller.excess)

        assert "a larger unit" in (await node.warnings())[FINDING]["advice"]
        (row,) = (await node.document("nodes"))["nodes"]
        assert (row["off"][0]["part"], row["resources"]) == ("capacity", [])
        assert (await node.text("nodes")).count("more than 8 devices") == 1
        assessed, report = await node.document("assess"), await node.document("report")
        assert (assessed["groups"], report["figures"]["nodesWithoutData"]) == ([], 1)
        assert "more than 8 devices" in assessed["problems"][0]["problem"]
        assert [one["aligns"] for one in (await node.document("fit", "cpu=1"))["nodes"]] == ["unknown"]

        monkeypatch.undo()
        await until(lambda: poller.refresh_allocatable() or not poller.excess)
        assert FINDING not in await node.warnings()
        assert (await node.document("assess"))["problems"] == []
