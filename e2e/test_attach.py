"""The attached relay on the real kubelet. A twin, where it applies, has no numaplace."""

import os
import signal
import statistics
import threading
from contextlib import contextmanager
from dataclasses import replace

import pytest
from harness.daemon import Daemon
from harness.flows import wait_settled
from harness.kubelet import KubeletOptions
from harness.personas import SPREAD, PersonaProcess, persona_site
from harness.pods import Pod, unique
from harness.waiters import until
from numaplace.adapters.kubelet.constants import FALLS_BACK_FROM_MINOR, OWN_DIRECTORY
from numaplace.daemon.features.relay.attach.crash_loop import RECORD
from personas import NVIDIA, NVIDIA_NEXT

GPU = NVIDIA.resource
BURST = 24
UPGRADES = 32 if os.environ.get("NUMAPLACE_E2E_ATTACH_SOAK") else 2
long = pytest.mark.skipif(
    not os.environ.get("NUMAPLACE_E2E_ATTACH_SOAK"), reason="NUMAPLACE_E2E_ATTACH_SOAK is not set"
)


@contextmanager
def site_of(tools, scratch, logs, *, attach=True, vendors=(NVIDIA,), strategy="least-allocated"):
    with persona_site(
        tools, scratch, logs=logs, options=KubeletOptions(), strategy=strategy, relayed=False, attach=attach,
        vendors=vendors,
    ) as site:  # fmt: skip
        yield site


@pytest.fixture
def site(tools, scratch, logs):
    with site_of(tools, scratch, logs) as made:
        made.wait_attached()
        yield made


def run(site, count=1):
    pods = [Pod.of(unique("gpu"), {GPU: 1}) for _ in range(count)]
    for pod in pods:
        site.node.create(pod)
    wait_settled(site.node, pods)
    return pods


def failed(site, pods):
    return [found for pod in pods if (found := site.node.rejected(pod.name))]


def restart_kubelet(site):
    site.node.kubelet.kill()
    site.node.kubelet.start()


def assert_spread(site):
    homes = [site.nodes_of(pod, NVIDIA) for _ in range(4) for pod in run(site)]
    assert homes == [{0}, {1}, {0}, {1}]
    site.node.clear()


def test_pods_follow_the_strategy_through_restarts_and_no_device_is_lost(site):
    plugin = site.personas[NVIDIA.name]
    assert_spread(site)

    plugin.kill()
    until(lambda: GPU not in site.node.allocatable(), "the devices to go with their plugin")
    plugin.start()
    site.wait_attached(times=2)
    restart_kubelet(site)
    site.wait_attached(times=3)
    assert_spread(site)

    with site.node.kubelet.until_detached():
        site.daemon.kill()
    assert not failed(site, run(site, len(SPREAD)))


def wait_unattached(site, code):
    daemon = site.daemon
    daemon.wait_ready()
    until(
        lambda: code in [one["code"] for one in daemon.page("/relay")["unattached"]], code, detail=daemon.tail
    )
    assert f'numaplace_vendor_attached{{resource="{GPU}"}} 0' in daemon.metrics()


def test_a_newer_plugin_keeps_the_kubelets_calls(site):
    (folder := site.node.folder / "newer").mkdir()
    newer = PersonaProcess(
        replace(NVIDIA, socket="shared-gpu.sock"), site.node.kubelet.device_plugins, folder
    )
    devices = [replace(one, id=f"{one.id}::0") for one in NVIDIA.devices(SPREAD)]
    newer.set_devices(devices)
    newer.start()
    try:
        until(lambda: devices[0].id in site.node.allocatable()[GPU], "the newer plugin's devices")
        # The daemon ignores a pod that is already in its first List after the registration.
        assert not failed(site, run(site) + run(site))
        wait_unattached(site, "newer-plugin")
        assert not failed(site, run(site, 3))
        assert f'numaplace_vendor_bypasses_total{{resource="{GPU}"}} 1' in site.daemon.metrics()

        site.daemon.terminate()
        site.daemon.start()
        wait_unattached(site, "socket-uncertain")
        # The kubelet may call the older plugin until it has noticed the kill.
        with site.node.kubelet.until_logged("Device plugin disconnected"):
            site.personas[NVIDIA.name].kill()
        assert not failed(site, run(site))
    finally:
        newer.kill()


def test_the_devices_go_when_the_plugins_stream_ends(site):
    if site.node.kubelet.minor < FALLS_BACK_FROM_MINOR:
        pytest.skip("this kubelet keeps the connection for 30 minutes")
    plugin = site.personas[NVIDIA.name]
    plugin.signal(signal.SIGUSR1)
    until(lambda: GPU not in site.node.allocatable(), "the devices to go", detail=site.daemon.tail)
    assert plugin.process.exit_code is None


def test_a_daemon_in_a_crash_loop_leaves_the_pods_to_the_plugin(site):
    for number in range(3):
        site.wait_attached(times=1 + number)
        site.daemon.kill()
        site.daemon.start()
        site.daemon.wait_ready()
    wait_unattached(site, "crash-loop")
    assert not failed(site, run(site))
    assert not decisions(site.daemon)


def many_gpus(site):
    plugin = site.personas[NVIDIA.name]
    plugin.kill()
    plugin.set_devices(NVIDIA.devices((0, 1) * 64))
    plugin.start()
    until(lambda: len(site.node.allocatable().get(GPU, ())) == 128, "the plugin's devices")
    site.wait_attached(times=2)


def decisions(daemon):
    return daemon.log.read_text().count('"decision"')


@long
def test_a_kill_in_a_burst_fails_few_pods_and_none_later(site, report):
    many_gpus(site)
    failures, daemon = [], site.daemon
    for number in range(5):
        before = decisions(daemon)

        def kill(before=before):
            until(lambda: decisions(daemon) >= before + 3, "the third pod", every_seconds=0.001)
            daemon.kill()

        (killer := threading.Thread(target=kill)).start()
        failures.append(len(failed(site, run(site, BURST))))
        killer.join()
        assert not failed(site, run(site, 4))
        site.node.clear()
        # The five kills must not count as a crash loop.
        (site.node.kubelet.device_plugins / OWN_DIRECTORY / RECORD).unlink()
        daemon.start()
        site.wait_attached(times=3 + number)
    report.lines.append(f"Failed of {BURST} pods after SIGKILL of an attached daemon: {failures}")
    assert statistics.median(failures) <= 3


@long
@pytest.mark.parametrize("successor", [False, True], ids=["stop", "handover"])
def test_leaving_in_a_burst_fails_no_pod(site, successor):
    many_gpus(site)
    old = site.daemon
    for number in range(5):
        new = Daemon(site.node.folder / f"daemon{number}", site.config)
        try:
            if successor:
                new.start()
                new.wait_ready()
            before = decisions(old)

            def stop(old=old, before=before):
                until(lambda: decisions(old) >= before + 3, "the third pod", every_seconds=0.001)
                old.terminate()

            (stopper := threading.Thread(target=stop)).start()
            pods = run(site, 12)
            stopper.join()
            assert not failed(site, pods)
            site.node.clear()
            if not successor:
                new.start()
            site.daemon = old = new
            site.wait_attached()
        except BaseException:
            new.kill()
            raise
    old.kill()


@long
@pytest.mark.timeout(900)
def test_an_idle_daemons_exit_fails_only_a_pod_of_that_instant(site, report):
    """Each exit meets one pod, at offsets 1 ms apart. So each failed pod stands for 1 ms of risk."""
    if site.node.kubelet.minor < FALLS_BACK_FROM_MINOR:
        pytest.skip("with this kubelet, the daemon disconnects long after the signal")
    offsets_ms, failed_at_ms = range(-30, 30), []
    for number, offset_ms in enumerate(offsets_ms):
        pod = Pod.of(unique("gpu"), {GPU: 1})
        timers = [
            threading.Timer(0.1, site.daemon.terminate),
            threading.Timer(0.1 + offset_ms / 1000, site.node.create, [pod]),
        ]
        for timer in timers:
            timer.start()
        for timer in timers:
            timer.join()
        wait_settled(site.node, [pod])
        if failed(site, [pod]):
            failed_at_ms.append(offset_ms)
        assert not failed(site, run(site))
        site.node.clear()
        site.daemon.start()
        site.wait_attached(times=2 + number)
    report.lines.append(
        f"{len(failed_at_ms)} of {len(offsets_ms)} pods failed; their ms after SIGTERM: {failed_at_ms}"
    )
    # The manual gives about 3 ms. With that risk, chance exceeds this bound in one of 1,000 runs.
    assert len(failed_at_ms) <= 9, failed_at_ms


@long
@pytest.mark.parametrize("restarted", ["plugin", "kubelet"])
def test_restarts_cost_no_more_pods_than_without_numaplace(tools, scratch, logs, restarted, report):
    """Pods come while the plugin is known to be away, and as soon as the kubelet has its devices again."""
    lost = {}
    for attach in (False, True):
        with site_of(tools, scratch, logs, attach=attach) as site:
            plugin, lost[attach] = site.personas[NVIDIA.name], 0
            for number in range(4):
                if attach:
                    site.wait_attached(times=1 + number)
                pods = run(site)
                if restarted == "plugin":
                    plugin.kill()
                    pods += run(site)
                    plugin.start()
                else:
                    restart_kubelet(site)
                site.wait_full()
                pods += run(site, 4)
                lost[attach] += len(failed(site, pods))
                site.node.clear()
    report.lines.append(
        f"Pods lost in 4 restarts of the {restarted}: {lost[True]} attached, {lost[False]} without numaplace"
    )
    assert lost[True] <= lost[False]


@pytest.mark.timeout(300 + 30 * UPGRADES)
def test_an_overlapping_upgrade_of_the_plugin_fails_no_pod(tools, scratch, logs, report):
    """The old process is terminated or killed in a burst, after the new one has registered."""
    lost = {}
    for attach in (False, True):
        with site_of(tools, scratch, logs, attach=attach, vendors=(NVIDIA_NEXT,)) as site:
            if site.node.kubelet.minor < FALLS_BACK_FROM_MINOR:
                pytest.skip("this kubelet disconnects the new process when the old one exits")
            lost[attach] = []
            try:
                for number in range(UPGRADES):
                    if attach:
                        site.wait_attached(times=1 + number)
                    lost[attach] += upgrade_in_a_burst(site, (signal.SIGTERM, signal.SIGKILL)[number % 2])
                    assert len(site.node.allocatable()[GPU]) == len(SPREAD)
                    site.node.clear()
            finally:
                site.personas[NVIDIA.name].kill()
    report.lines.append(
        f"Pods lost in {UPGRADES} upgrades: {len(lost[True])} attached, {len(lost[False])} without numaplace"
    )
    assert lost == {False: [], True: []}


def upgrade_in_a_burst(site, ending):
    """Return the rejections."""
    (folder := site.node.folder / unique("plugin")).mkdir()
    old, new = (
        site.personas[NVIDIA.name],
        PersonaProcess(NVIDIA_NEXT, site.node.kubelet.device_plugins, folder),
    )
    site.personas[NVIDIA.name] = new

    def has_got(method):
        return new.log.exists() and f'"{method}"' in new.log.read_text()

    def end_old():
        until(lambda: has_got("Allocate"), "the first pod", every_seconds=0.001)
        old.signal(ending)

    try:
        new.start()
        until(lambda: has_got("ListAndWatch"), "the new process to register")
        (ender := threading.Thread(target=end_old)).start()
        pods = run(site, len(SPREAD))
        ender.join()
    finally:
        old.kill()
    return failed(site, pods)
