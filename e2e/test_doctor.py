"""``numaplace doctor`` beside a real kubelet: no problem on a healthy node, and what is broken."""

import contextlib
import json
import os
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml
from harness.backend import Tools
from harness.daemon import COMMAND, Daemon
from harness.equipped import EquippedNode, equipped_node
from harness.flows import run_one_by_one
from harness.hardware import NVIDIA, VF
from harness.kubelet import KubeletOptions
from harness.logs import LogKeeper
from harness.pages import samples_of
from harness.plugin import SmallPlugin
from harness.pods import Pod, unique
from harness.waiters import until


@dataclass(frozen=True, slots=True)
class Report:
    """What doctor says: exit code, and the findings."""

    code: int
    findings: list[dict[str, str]]

    def of(self, check: str) -> list[str]:
        """What is not as it should be there, as "level: code"."""
        return [
            f"{one['level']}: {one['code']}"
            for one in self.findings
            if one["check"] == check and one["level"] != "ok"
        ]

    def summaries(self, check: str, level: str, code: str) -> str:
        """The summaries of these findings; empty if there are none."""
        return "\n".join(
            finding["summary"]
            for finding in self.findings
            if (finding["check"], finding["level"], finding["code"]) == (check, level, code)
        )


@pytest.fixture(scope="module")
def site(tools: Tools, scratch: Path, logs: LogKeeper) -> Iterator[EquippedNode]:
    with equipped_node(tools, scratch, numa_nodes=2, options=KubeletOptions(), logs=logs) as site:
        yield site


def examine(site: EquippedNode, config: Path, *, kubelet_config: Path | None = None) -> Report:
    """Run doctor on the node, with its report of every finding."""
    command = [
        str(COMMAND), "doctor", "-o", "json",
        "--config", str(config),
        "--kubelet-config", str(kubelet_config or site.node.folder / "kubelet.yaml"),
    ]  # fmt: skip
    env = {key: value for key, value in os.environ.items() if not key.startswith("NUMAPLACE_")}
    done = subprocess.run(command, env=env, capture_output=True, text=True, timeout=60, check=False)
    assert done.stdout, done.stderr
    report = json.loads(done.stdout)
    assert report["ok"] == (done.returncode == 0)
    assert all(one["advice"] for one in report["findings"] if one["level"] in ("warning", "problem"))
    return Report(done.returncode, report["findings"])


def somewhere_else(site: EquippedNode, folder: Path) -> Path:
    """A configuration for this node, with pages at an address that nobody has."""
    document = site.configuration("most-allocated") | {"http": {"address": "127.0.0.1:1"}}
    file = folder / "numaplace.yaml"
    file.write_text(yaml.safe_dump(document))
    return file


def test_before_a_daemon_runs(site: EquippedNode, tmp_path: Path) -> None:
    report = examine(site, somewhere_else(site, tmp_path))
    # It may be about to be installed: no problem of the node's.
    assert report.code == 0
    assert report.of("daemon") == ["warning: not-running"]
    assert report.of("registration") == report.of("other-plugins") == report.of("devices") == []


def looks(daemon: Daemon) -> float:
    """How often the daemon has asked the kubelet what it has."""
    calls = samples_of(daemon.metrics(), "numaplace_podresources_calls_total")
    return sum(value for labels, value in calls if labels["method"] == "GetAllocatableResources")


def test_a_resource_that_another_plugin_serves(site: EquippedNode) -> None:
    """numaplace leaves it to that plugin until it has gone, and says so."""
    gpus = {one: (node,) for one, node in site.hardware.devices[NVIDIA].items()}
    rival = SmallPlugin(site.node.kubelet.device_plugins, NVIDIA, gpus)
    rival.register()
    site.node.wait_for_devices(NVIDIA, len(gpus))
    with contextlib.ExitStack() as stack:
        daemon = stack.enter_context(site.daemon("most-allocated", wait=False))
        stack.callback(rival.stop)
        reason = f"another device plugin serves {NVIDIA}"
        until(lambda: daemon.readiness[1].startswith(reason), reason, detail=lambda: daemon.readiness)
        assert daemon.readiness[0] == 503
        run_one_by_one(site.node, [Pod.of(unique("theirs"), {VF: 1, NVIDIA: 2})])
        assert [len(call.devices) for call in rival.calls] == [2]
        report = examine(site, daemon.config_file)
        assert report.code == 1
        assert NVIDIA in report.summaries("other-plugins", "problem", "resource-conflict")
        assert reason in report.summaries("daemon", "problem", "not-ready")

        site.node.kubelet.kill()
        site.node.kubelet.start()
        site.node.wait_for_devices(VF, site.hardware.count(VF))
        rival.register()
        site.node.wait_for_devices(NVIDIA, len(gpus))
        seen = looks(daemon)
        until(
            lambda: looks(daemon) >= seen + 2,
            "the daemon to see that the plugin has returned",
            limit_seconds=60,
            detail=lambda: (seen, looks(daemon), daemon.readiness, daemon.tail(3)),
        )
        assert daemon.readiness[1].startswith(reason)

        rival.stop()
        daemon.wait_ready()
        run_one_by_one(site.node, [Pod.of(unique("ours"), {VF: 1, NVIDIA: 2})])
        assert len(rival.calls) == 1


@pytest.fixture(scope="module")
def daemon(site: EquippedNode) -> Iterator[Daemon]:
    with site.daemon("most-allocated") as daemon:
        daemon.wait_ready()
        yield daemon


def test_healthy_node(site: EquippedNode, daemon: Daemon) -> None:
    run_one_by_one(site.node, [Pod.of(unique("well"), {VF: 1, NVIDIA: 2})])
    report = examine(site, daemon.config_file)
    # The limits are those of the machine that the tests run on.
    odd = [one for one in report.findings if one["level"] != "ok" and one["check"] != "limits"]
    assert odd == []
    assert report.code == 0
    assert report.summaries("registration", "ok", "socket-listening")
    assert report.summaries("pod-resources", "ok", "get-served")
    assert report.summaries("kubelet-config", "ok", "topology-manager-policy-none")
    assert f"{NVIDIA}: {site.hardware.count(NVIDIA)} devices" in report.summaries(
        "devices", "ok", "devices-found"
    )


def test_another_plugin_for_a_resource(site: EquippedNode, daemon: Daemon) -> None:
    """The kubelet takes a second plugin for the same name, and its devices besides."""
    rival = SmallPlugin(site.node.kubelet.device_plugins, NVIDIA, {"GPU-of-the-rival": (0,)})
    rival.register()
    try:
        until(
            lambda: "GPU-of-the-rival" in site.node.allocatable().get(NVIDIA, ()),
            "the kubelet to have the rival's device",
            detail=site.node.allocatable,
        )
        report = examine(site, daemon.config_file)
    finally:
        rival.stop()
    assert report.code == 1
    assert NVIDIA in report.summaries("other-plugins", "problem", "unknown-devices")


def test_a_kubelet_configuration_that_does_not_run(
    site: EquippedNode, daemon: Daemon, tmp_path: Path
) -> None:
    """PodResources tells that this kubelet has no static CPU manager, whatever the file says."""
    document = yaml.safe_load((site.node.folder / "kubelet.yaml").read_text())
    other = tmp_path / "kubelet.yaml"
    other.write_text(
        yaml.safe_dump(document | {"cpuManagerPolicy": "static", "topologyManagerPolicy": "restricted"})
    )
    report = examine(site, daemon.config_file, kubelet_config=other)
    assert "cpuManagerPolicy: static" in report.summaries(
        "kubelet-config", "warning", "running-policy-differs"
    )


def test_the_kubelet_is_away(site: EquippedNode, daemon: Daemon) -> None:
    site.node.kubelet.kill()
    try:
        report = examine(site, daemon.config_file)
    finally:
        site.node.kubelet.start()
        site.wait_registered(daemon)
    assert report.code == 1
    assert "problem: socket-not-listening" in report.of("registration")
    assert "problem: socket-unreachable" in report.of("pod-resources")
    assert report.of("devices") == []


def test_pages_of_the_daemon_that_cannot_be_reached(
    site: EquippedNode, daemon: Daemon, tmp_path: Path
) -> None:
    report = examine(site, somewhere_else(site, tmp_path))
    assert report.of("daemon") == ["unknown: endpoints-unreachable"]
