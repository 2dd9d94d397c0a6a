"""The relay's life cycle on the real kubelet, beside a twin whose plugin registers directly."""

import signal
import time
from dataclasses import replace

import pytest
import yaml
from harness.kubelet import KubeletOptions
from harness.personas import SPREAD, persona_site
from harness.pods import Pod, unique
from harness.waiters import until
from personas import NVIDIA

GPU = NVIDIA.resource
both_ways = pytest.mark.parametrize("site", ["direct", "relayed"], indirect=True)


@pytest.fixture
def site(request, tools, scratch, logs):
    relayed = getattr(request, "param", "relayed") == "relayed"
    options = KubeletOptions()
    with persona_site(tools, scratch, logs=logs, options=options, relayed=relayed, vendors=[NVIDIA]) as made:
        yield made


def healthy(site):
    return len(site.node.allocatable().get(GPU, ()))


def logged(site, text):
    return site.daemon.log.read_text().count(text)


def gpu_pod(site):
    site.node.create(pod := Pod.of(unique("gpu"), {GPU: 1}))
    return pod


def started_pod(site):
    site.node.create(pod := Pod.of(unique("plugin"), {"cpu": "100m"}))
    until(lambda: site.node.running(pod.name), "the plugin's pod to run")
    return pod


@both_ways
@pytest.mark.parametrize("event", ["crashes", "is replaced"])
def test_a_waiting_pod_does_not_keep_the_kubelet_from_restarting_the_plugin(site, event, report):
    """A static pod stands for the plugin, whose process starts only when the kubelet starts its container."""
    plugin, node = site.personas[NVIDIA.name], site.node
    own = started_pod(site)
    plugin.kill()
    # The kubelet learns of the plugin's end only after the pod has reached its loop: the worst case.
    pod = gpu_pod(site)
    until(lambda: pod.name in node.known(), "the GPU pod to reach the kubelet", every_seconds=0.01)
    began, starts = time.monotonic(), 2
    if event == "crashes":
        node.crash(own.name)
    else:
        node.delete(own.name)
        node.create(own := Pod.of(unique("plugin"), {"cpu": "100m"}))
        starts = 1
    until(lambda: node.times_created(own.name, "main") == starts, "the plugin's restart", every_seconds=0.01)
    seconds = time.monotonic() - began
    # By the daemon's own clock, however busy the machine is: the grace was not used up.
    assert not logged(site, "has not reconnected")
    plugin.start()
    outcome = "ran" if site.outcome(pod) is None else "was rejected"
    way = "relayed" if site.daemon.alive else "direct"
    report.lines.append(
        f"plugin's pod {event}, {way}: restarted after {seconds:.1f} s; the GPU pod {outcome}"
    )
    site.wait_full()
    if site.daemon.alive:
        until(lambda: site.daemon.page("/relay")["resources"][0]["state"] == "serving", "the plugin's return")
    assert site.outcome(gpu_pod(site)) is None


@both_ways
def test_every_health_event_reaches_the_kubelet_across_reloads(site):
    plugin, devices = site.personas[NVIDIA.name], list(NVIDIA.devices(SPREAD))
    for number in range(1, 4):
        if site.daemon.alive:
            config = yaml.safe_load(site.daemon.config_file.read_text())
            site.daemon.configure(config | {"pollInterval": f"{5 + number}s"})
            site.daemon.reload()
        assert site.outcome(gpu_pod(site)) is None
        if site.daemon.alive:
            until(lambda number=number: logged(site, '"reloaded"') == number, "the reload")
            assert logged(site, '"registered"') == 1
        devices[-number] = replace(devices[-number], healthy=False)
        plugin.set_devices(devices)
        plugin.signal(signal.SIGHUP)
        site.node.wait_for_devices(GPU, len(SPREAD) - number)


@pytest.mark.parametrize("when", ["in the grace", "after the grace"])
def test_going_back_to_the_kubelet_leaves_all_devices_healthy(site, when):
    plugin = site.personas[NVIDIA.name]
    plugin.process.stop()
    if when == "after the grace":
        site.node.wait_for_devices(GPU, 0)
    plugin.register_in(site.node.kubelet.device_plugins)
    plugin.start()
    ours = site.node.kubelet.device_plugins.glob
    until(
        lambda: logged(site, "has not reconnected") and not any(ours("numaplace-*.sock")),
        "the end of the grace",
    )
    site.wait_full()
    assert site.outcome(gpu_pod(site)) is None
    assert site.daemon.terminate() == 0
    assert site.outcome(gpu_pod(site)) is None
    assert healthy(site) == len(SPREAD)
    assert plugin.exits == []


@both_ways
def test_no_container_starts_after_a_reboot_before_the_plugin_is_back(site):
    relayed, node = site.daemon.alive, site.node
    pod = gpu_pod(site)
    assert site.outcome(pod) is None
    if relayed:
        memory = node.folder / "np/relay.json"
        until(lambda: memory.exists() and "GPU-" in memory.read_text(), "relay.json")
    node.kubelet.kill()
    site.daemon.kill()
    site.personas.pop(NVIDIA.name).kill()
    node.crash(pod.name)
    boot_id = site.hardware.root / "proc/sys/kernel/random/boot_id"
    boot_id.parent.mkdir(parents=True, exist_ok=True)
    boot_id.write_text("another boot\n")
    if relayed:
        site.daemon.start()
        site.daemon.wait_ready()
    node.kubelet.start()
    assert site.outcome(pod) is not None
    assert (healthy(site), node.times_created(pod.name, "main")) == (0, 1)
