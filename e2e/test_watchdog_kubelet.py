"""A frozen daemon blocks the real kubelet's main loop, until the watchdog kills it."""

import signal
import sys
import time

import freezing
from harness.kubelet import KubeletOptions
from harness.personas import persona_site
from harness.pods import Pod, unique
from harness.waiters import until
from numaplace.daemon.watchdog.link import LIMIT_SECONDS
from numaplace.daemon.watchdog.program import KILLED
from personas import NVIDIA


def test_a_frozen_daemon_fails_only_the_pod_under_admission(tools, scratch, logs, report):
    with persona_site(
        tools, scratch, logs=logs, options=KubeletOptions(), relayed=False, attach=True, vendors=(NVIDIA,)
    ) as site:

        def rejection():
            pod = Pod.of(unique("gpu"), {NVIDIA.resource: 1})
            site.node.create(pod)
            return site.outcome(pod)

        def assert_recovers(fault):
            began = time.monotonic()
            rejected = rejection()
            assert (rejected.reason, "rpc error" in rejected.message) == ("UnexpectedAdmissionError", True)
            assert until(lambda: daemon.process.exit_code, "the daemon to exit") == -signal.SIGKILL
            assert rejection() is None
            report.lines.append(f"After {fault}, the next pod ran within {time.monotonic() - began:.1f} s")

        daemon = site.daemon
        site.wait_attached()
        daemon.process.signal(signal.SIGSTOP)
        assert_recovers("SIGSTOP of the daemon")

        daemon.command = [sys.executable, freezing.__file__, "blocked_loop", str(LIMIT_SECONDS)]
        daemon.start()
        site.wait_attached(times=2)
        assert rejection() is None
        daemon.process.signal(signal.SIGUSR1)
        until(lambda: "the loop is blocked" in daemon.log.read_text(), "the event loop to block")
        assert_recovers("a blocked event loop")
        assert daemon.log.read_text().count(KILLED) == 2
