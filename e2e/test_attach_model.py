"""Histories of tests/attach_model.py on real kubelets with the real daemon. Both must end alike.

The sample includes the model's bad ends. ``make e2e`` runs a few; NUMAPLACE_E2E_ATTACH_SOAK=1 runs all.
"""

import os
import signal
import sys
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest
from attach_model import Event, Node
from harness.backend import Tools
from harness.flows import wait_settled
from harness.kubelet import KubeletOptions
from harness.personas import SPREAD, PersonaProcess, persona_site
from harness.pods import Pod, unique
from harness.waiters import until
from numaplace.adapters.kubelet.constants import FALLS_BACK_FROM_MINOR
from numaplace.core.attaching import Phase
from personas import NVIDIA

GPU = NVIDIA.resource
# EVENT@PHASE happens before the step of that phase.
OLDER = [
    "KILL_FOR_GOOD@CLEARING",
    "PLUGIN_RESTART@ATTACHED KILL@CLEARING_AGAIN",
    "KILL_FOR_GOOD@TURNING_LINK",
    "KILL_FOR_GOOD@ACCEPTING",
    "PLUGIN_EXIT@CLEARING",
    "PLUGIN_EXIT@ACCEPTING",
    "PLUGIN_RESTART@ACCEPTING",
    "KUBELET_RESTART@ATTACHED",
    "SECOND_PLUGIN@CONNECTING",
    "PLUGIN_EXIT@ATTACHED KILL_FOR_GOOD@REPORTING_EXIT",
    "PLUGIN_EXIT@ATTACHED PLUGIN_RESTART@ENDING_STREAM",
    "PLUGIN_EXIT@ATTACHED PLUGIN_RESTART@REPORTING_EXIT",
    "PLUGIN_RESTART@ATTACHED KILL_FOR_GOOD@CLEARING_AGAIN",
    "SECOND_PLUGIN@ATTACHED KILL_FOR_GOOD@YIELDING",
    "REMOVAL@ATTACHED DEVICES_FAIL@STOPPING",
    "REMOVAL@ATTACHED PLUGIN_EXIT@HANDING_BACK",
]
NEWER = [
    "REMOVAL@ATTACHED DEVICES_FAIL@STOPPING",
    "KILL_FOR_GOOD@ACCEPTING",
    "PLUGIN_EXIT@ACCEPTING",
    "PLUGIN_RESTART@ATTACHED KILL@STOPPING",
    "SECOND_PLUGIN@CONNECTING",
]
if not os.environ.get("NUMAPLACE_E2E_ATTACH_SOAK"):
    OLDER, NEWER = OLDER[:2], NEWER[:1]
MILESTONES = {Phase.ACCEPTING, Phase.STOPPING, Phase.REPORTING_EXIT, Phase.HANDING_BACK}
"""The real daemon must pass these as the model does. The number of its inspections depends on timing."""


class RealNode:
    """Each event is a method, which returns when the kubelet has seen the event."""

    def __init__(self, site, stack):
        self.site, self.stack, self.daemon = site, stack, site.daemon
        self.plugin = site.personas[NVIDIA.name]
        self.earlier_streams = 0
        self.steps = site.node.folder / "steps"
        self.steps.mkdir()
        (self.steps / "phases").touch()
        script = Path(__file__).with_name("harness") / "stepped_daemon.py"
        self.daemon.command = [sys.executable, "-P", str(script), str(self.steps)]
        # The daemon learns the kubelet's version from its process.
        host = {**site.config["host"], "procfs": "/proc"}
        self.daemon.configure({**site.config, "relay": {"attach": True}, "host": host})
        stack.callback(self.daemon.kill)

    def phases(self):
        return [Phase[name] for name in (self.steps / "phases").read_text().split()]

    def streams(self):
        return self.plugin.log.read_text().count('"ListAndWatch"') - self.earlier_streams

    def allocatable(self):
        return self.site.node.allocatable().get(GPU, ())

    def removal(self):
        self.daemon.process.signal(signal.SIGTERM)

    def kill_for_good(self):
        if self.phases()[-1] is Phase.REPORTING_EXIT:
            self.daemon.kill()
        else:
            with self.site.node.kubelet.until_logged("ListAndWatch ended", "Failed to connect to new"):
                self.daemon.kill()

    def kill(self):
        self.kill_for_good()
        self.daemon.start()

    def plugin_exit(self):
        if self.plugin.process.exit_code is None:
            with self.site.node.kubelet.until_logged("ListAndWatch ended"):
                self.plugin.kill()
        self.earlier_streams += self.streams()

    def plugin_restart(self):
        self.plugin_exit()
        with self.site.node.kubelet.until_logged("State pushed"):
            self.plugin.start()

    def second_plugin(self):
        vendor = replace(NVIDIA, socket="shared.sock")
        second = PersonaProcess(vendor, self.site.node.kubelet.device_plugins, self.steps)
        second.set_devices([replace(one, id=f"{one.id}::0") for one in NVIDIA.devices(SPREAD)])
        self.stack.callback(second.kill)
        with self.site.node.kubelet.until_logged("State pushed"):
            second.start()

    def kubelet_restart(self):
        self.earlier_streams += self.streams()
        self.site.node.kubelet.kill()
        self.site.node.kubelet.start()

    def devices_fail(self):
        devices = NVIDIA.devices(SPREAD)
        self.plugin.set_devices([replace(one, healthy=one not in devices[:2]) for one in devices])
        self.plugin.signal(signal.SIGHUP)
        until(lambda: len(self.allocatable()) == len(devices) - 2, "the failures")

    def rejection_of_a_pod(self):
        self.site.node.create(pod := Pod.of(unique("gpu"), {GPU: 1}))
        wait_settled(self.site.node, [pod])
        return self.site.node.rejected(pod.name)


def remaining_milestones(model, *, after_kill):
    """Run the model until it rests. After a kill, the real node recovers in a process without breakpoints."""
    phases = [model.phase]
    while model.step():
        phases.append(model.phase)
    return [phase for phase in phases if phase in ({Phase.ACCEPTING} if after_kill else MILESTONES)]


@pytest.mark.parametrize(
    ("kubelet", "history"), [*(("older", one) for one in OLDER), *(("newer", one) for one in NEWER)]
)
def test_the_real_node_ends_as_the_model_does(tools, scratch, logs, kubelet, history):
    if kubelet == "older":
        tools = Tools(kubelet=Path(os.environ["NUMAPLACE_E2E_OLDER_KUBELET"]))
    entries = [(Event[event], Phase[phase]) for event, phase in (one.split("@") for one in history.split())]
    with ExitStack() as stack:
        site = stack.enter_context(
            persona_site(tools, scratch, logs=logs, options=KubeletOptions(), relayed=False, vendors=[NVIDIA])
        )
        falls_back = site.node.kubelet.minor >= FALLS_BACK_FROM_MINOR
        if falls_back and kubelet == "older":
            pytest.skip("NUMAPLACE_KUBELET needs no link")
        real, model = RealNode(site, stack), Node(falls_back=falls_back)
        for _, phase in entries:
            (real.steps / phase.name).touch()
        site.daemon.start()
        for event, phase in entries:
            model.run_until(phase)
            model.happen(event)
            until(lambda phase=phase: real.phases()[-1:] == [phase], phase.name, detail=real.phases)
            passed = len(real.phases()) - (event not in (Event.KILL, Event.KILL_FOR_GOOD))
            getattr(real, event.name.lower())()
            (real.steps / phase.name).unlink()

        milestones, end = remaining_milestones(model, after_kill=event is Event.KILL), model.end()

        def found():
            phases = [phase for phase in real.phases()[passed:] if phase in MILESTONES]
            return phases, len(real.allocatable()), max(real.streams() - 1, 0)

        expected = milestones, end.allocatable, end.further_streams
        until(lambda: found() == expected, f"{expected}", detail=lambda: (found(), site.daemon.tail()))
        if model.phase is Phase.ATTACHED:
            until(lambda: real.phases()[-1] is Phase.ATTACHED, "the daemon to be attached")
        if Event.REMOVAL in dict(entries):
            # The real daemon lists a phase before its step, while the model's end comes after the last step.
            until(lambda: not site.daemon.alive, "the daemon to exit", detail=site.daemon.tail)
        rejection = real.rejection_of_a_pod()
        assert (not rejection) is end.admits_pods, rejection
