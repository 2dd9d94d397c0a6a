"""A feature is one class and one row of the table."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys

from daemon_site import VF, Site, http_anywhere, until
from numaplace.api.state import InactiveFeature
from numaplace.daemon import feature_table
from numaplace.daemon.feature import Feature, ready_made
from numaplace.daemon.feature_table import Row


class PodCount(Feature):
    """Reports how many pods PodResources lists."""

    pods, started = 0, False

    def tasks(self):
        return {"pod-count": self._run}

    async def _run(self):
        self.started = True
        await asyncio.Event().wait()

    def after_list(self, state):
        self.pods = len(state.observation.pods)

    def endpoints(self):
        return {"/pod-count": lambda: ready_made({"pods": self.pods})}

    def inactive(self):
        if not self.pods:
            yield InactiveFeature("pod-count", "no pod is listed")


async def test_a_reporting_feature_is_one_class_and_one_row(site: Site, monkeypatch) -> None:
    row = Row(f"{__name__}:PodCount")
    monkeypatch.setattr(feature_table, "FEATURES", (*feature_table.FEATURES, row))
    async with site.serving(http=http_anywhere()) as served:
        feature = served.node.features[row]
        await until(lambda: feature.started)
        assert "no pod is listed" in (await served.page("/state"))[1]

        await site.admit("a", {VF: 1})
        await served.poller.live(timeout_seconds=60)
        await until(lambda: feature.pods)
        status, text = await served.page("/pod-count")
        assert (status, json.loads(text)) == (200, {"pods": 1})
        assert "no pod is listed" not in (await served.page("/state"))[1]


async def test_a_feature_that_is_off_is_not_imported(site: Site, monkeypatch) -> None:
    rows = Row("no_such_module:Off", lambda _: False), Row("no_such_module:NoApiServer", api_server=True)
    monkeypatch.setattr(feature_table, "FEATURES", (*feature_table.FEATURES, *rows))
    async with site.serving() as served:
        assert [served.node.features.get(row) for row in rows] == [None, None]


def test_a_reload_imports_every_feature_before_it_builds_the_node() -> None:
    """In a new process, as in a daemon that has run without an API server."""
    program = """
import sys
from numaplace.config.schema import ClusterConfig, Config, GateConfig, NriConfig, NriMode
from numaplace.daemon import app, feature_table
cluster = ClusterConfig(node_resource_topology=True, fit_labels=True)
config = Config(cluster=cluster, nri=NriConfig(mode=NriMode.FOLLOW), gate=GateConfig(service_account="a/b"))
feature_table.import_features(config)
print(*(name for name in sys.modules if name.startswith("numaplace.")))
"""
    imported = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    ).stdout
    assert {
        "numaplace.daemon.apiserver.cluster",
        "numaplace.daemon.features.dra.claims",
        "numaplace.daemon.features.events.feature",
        "numaplace.daemon.features.nrt.publisher",
        "numaplace.daemon.features.pinning.feature",
        "numaplace.daemon.features.rejections.reporter",
        "numaplace.daemon.features.steering.turns.turns",
    } <= set(imported.split())
