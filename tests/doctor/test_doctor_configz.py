"""In the daemon's pod, doctor reads the running kubelet's configuration as the daemon does."""

import asyncio
import os
from collections.abc import Iterator

import pytest
from doctor_site import Patient
from doubles.apiserver import FakeApiServer
from numaplace.adapters.apiserver.client import ApiClient
from numaplace.doctor.findings import Level
from starving import lose_cpu

CHECK, NODE = "kubelet-config", "worker-1"


@pytest.fixture
def api(running: Patient) -> Iterator[FakeApiServer]:
    server = FakeApiServer()
    server.kubelets[NODE] = {"topologyManagerPolicy": "best-effort", "keyOfANewerKubelet": True}
    with server.serving():
        file = running.site.root / "kubeconfig"
        file.write_text(
            "current-context: c\ncontexts: [{name: c, context: {cluster: k}}]\n"
            f"clusters: [{{name: k, cluster: {{server: '{server.url}'}}}}]\n"
        )
        running.env = {"KUBECONFIG": str(file), "NODE_NAME": NODE}
        yield server


async def test_no_file_is_needed(running: Patient, api: FakeApiServer) -> None:
    running.kubelet_file().unlink()
    report = await running.examine(strategy="least-allocated", gate={"serviceAccount": "numa/gate"})
    report.one(CHECK, Level.OK, "topology-manager-aligns", "best-effort", f"configz of node {NODE}")
    report.one("steering", Level.OK, "steering-possible", "best-effort")
    assert not report.of(CHECK, Level.WARNING)


async def test_slow_imports_on_a_busy_node_do_not_count(
    running: Patient, api: FakeApiServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    load = ApiClient.load

    async def load_slowly(client: ApiClient) -> None:
        if not client.is_imported:
            lose_cpu(20)
            await asyncio.sleep(0.01)
        await load(client)

    monkeypatch.setattr(ApiClient, "load", load_slowly)
    running.kubelet_file().unlink()
    assert (await running.facts()).from_configz


async def test_a_file_that_a_flag_overrides_is_reported(running: Patient, api: FakeApiServer) -> None:
    file = running.kubelet_file(topologyManagerPolicy="single-numa-node")
    report = await running.examine(kubelet=running.site.document()["kubelet"] | {"configFile": str(file)})
    report.warning(CHECK, "file-differs", "topologyManagerPolicy is 'best-effort', not 'single-numa-node'")
    report.one(CHECK, Level.OK, "topology-manager-aligns", "best-effort")
    # The file is at the usual path, where doctor also finds it without the key.
    after = await running.examine()
    report.assert_remedied(f"{CHECK} file-differs", "remove kubelet.configFile", after=after)


async def test_a_file_for_the_next_start_is_examined(running: Patient, api: FakeApiServer) -> None:
    os.utime(running.kubelet_file(topologyManagerPolicy="restricted"), (1 << 32, 1 << 32))
    report = await running.examine()
    report.warning(CHECK, "file-changed")
    assert not report.with_code(CHECK, "file-differs")


async def test_without_either_both_causes_are_named(running: Patient, api: FakeApiServer) -> None:
    running.kubelet_file().unlink()
    api.refuse["configz"] = 403
    (await running.examine()).one(CHECK, Level.UNKNOWN, "file-unreadable", "kubelet.yaml", "403")


async def test_the_node_names_the_distribution(running: Patient, api: FakeApiServer) -> None:
    info = {"kubeletVersion": "v1.32.0", "osImage": "Talos (v1.11.2)"}
    api.objects.by_path[f"/api/v1/nodes/{NODE}"] = {"status": {"nodeInfo": info}}
    running.kubelet_file().unlink()
    facts = await running.facts()
    assert (facts.from_configz, facts.distribution.name) == (True, "Talos")
