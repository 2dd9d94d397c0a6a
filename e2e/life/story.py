"""Draws the events of a node's life. The twin gets those of the plugins, the kubelet and the machine.

After each event, the node must have the twin's devices, and the next pod must be paired and follow the goal.
A working daemon may delay neither by more than ``life.site.LAG_SECONDS``.

Of the exceptions in docs/relay.md, two occur: a last exit may add a stream, and a plugin's exit is
missed until the daemon's container is back.
"""

import os
import random
import shutil
import signal
import subprocess
import time
from contextlib import contextmanager, nullcontext
from itertools import count
from pathlib import Path

from numaplace.adapters.kubelet.attach_records import further_streams
from numaplace.adapters.kubelet.constants import FALLS_BACK_FROM_MINOR
from vendors.capacity import watched

from life.machine import CSI, MAX_POOLS, NVIDIA, SRIOV
from life.programs import GPU, SHARED_GPU

EVENTS = int(os.environ.get("NUMAPLACE_E2E_LIFE", "0"))
FIRST_SEED = int(os.environ.get("NUMAPLACE_E2E_LIFE_SEED", "87203"))
"""In this life, the pauses are short, NVIDIA's plugin starts last, and a pool then goes. The first ten events
include a reset, a GPU's failure, and the SR-IOV plugin's outage and false start.
"""
TOGETHER_SECONDS = 0.2
"""Programs with a shorter pause between them start together, and race."""

DAEMON = "numaplace"
OF_THE_DAEMON = ("upgrade", "exit", "crash", "container_kill", "freeze")
OF_ITS_PEERS = (
    "plugin_reload",
    "plugin_restart",
    "plugin_outage",
    "plugin_exit_unwatched",
    "plugin_false_start",
    "gpu_failure",
    "driver_restart",
    "pool_change",
    "pool_rename",
    "gpu_rename",
    "kubelet_restart",
    "kubelet_change",
    "reset",
)
WHOLE_LIFE = len(OF_THE_DAEMON) + len(OF_ITS_PEERS)
"""A life has each kind of event once, in a drawn order. The next seed draws another node."""


def lives(events):
    """Return the seeds of so many events, each with the number of its events."""
    starts = range(0, events, WHOLE_LIFE)
    return [(seed, min(WHOLE_LIFE, events - start)) for seed, start in enumerate(starts, FIRST_SEED)]


def live(site, *, seed, events):
    chance = random.Random(seed)
    names = chance.sample((*OF_THE_DAEMON, *OF_ITS_PEERS), WHOLE_LIFE)[:events]
    site.set_goal(chance.choice(("pack", "spread")))
    story = Story(site, chance)
    tell(f"NUMAPLACE_E2E_LIFE_SEED={seed}: {site.goal}, with {', '.join(site.ours.pools.values())}")
    story.boot()
    story.judge()
    for name in names:
        if name != "gpu_failure" or site.ours.plugins.can_fail_devices:
            story.happen(name)


def other_kubelet(minor):
    """Return a kubelet on the other side of 1.37, where the daemon attaches in another way."""
    older = "1.34" if shutil.which("micromamba") else "1.35"
    arguments = [older] if minor >= FALLS_BACK_FROM_MINOR else []
    script = Path(__file__).parents[1] / "kubelet/get.sh"
    return Path(subprocess.check_output([script, *arguments], text=True).strip())


def tell(text):
    print(time.strftime("%T"), text, flush=True)


class Story:
    """Each event is a method."""

    def __init__(self, site, chance):
        self.site, self.chance = site, chance
        self._pool_names = (f"intel.com/pool_{number}" for number in count())
        self._set_pools({number: next(self._pool_names) for number in range(chance.randint(1, MAX_POOLS))})

    def happen(self, name):
        site = self.site
        if not site.daemon.alive:
            # This event meets the daemon at any step of its start.
            site.start_daemon()
            site.wait(lambda: site.daemon.readiness[0], "the daemon to listen")
            time.sleep(self.chance.uniform(0, 0.5))
        is_starved = self.chance.random() < 0.25
        tell(f"{name}, with a starved daemon" if is_starved else name)
        with site.starved() if is_starved else nullcontext():
            getattr(self, name)()
            if is_starved:
                site.wait_for_rest()
                site.wait_for_the_twins_devices()
        if name in OF_ITS_PEERS:
            self.judge()
        else:
            if not site.daemon.alive:
                # A pod can fail until the kubelet has noticed the daemon's end (``Kubelet.until_detached``).
                site.wait_for_rest()
            self._judge_at_rest()

    def judge(self):
        """The first pod takes the daemon at its word. The second shows that nothing has displaced it."""
        self.site.judge_next_pod(machines=[self.site.ours])
        self.site.wait_for_rest()
        self._judge_at_rest()

    def _judge_at_rest(self):
        self.site.wait_for_the_twins_devices()
        self.site.judge_next_pod(machines=self.site.machines)

    # The machine and its kubelet.

    def boot(self):
        programs = self.chance.sample((NVIDIA, SRIOV, CSI, DAEMON), 4)
        pauses = [self._pause() for _ in programs]
        tell("  " + ", ".join(f"{pause:.1f} s, {one}" for one, pause in zip(programs, pauses, strict=True)))
        with self.site.until_registered(NVIDIA, SRIOV):
            for program, pause in zip(programs, pauses, strict=True):
                if pause > TOGETHER_SECONDS:
                    self._wait_for_started_programs()
                time.sleep(pause)
                self._start(program)

    def _wait_for_started_programs(self):
        """Keep the drawn order on a busy machine, where the daemon takes longer to start than most pauses."""
        self.site.wait_for_the_twins_devices()
        if self.site.daemon.alive:
            self.site.daemon.wait_ready()

    def reset(self):
        """All files stay. The kubelet rejects the pod that was running, and its controller deletes it."""
        self.site.daemon.kill()
        for machine in self.site.machines:
            machine.cut_power()
            machine.node.kubelet.start()
        self.site.report_status()
        self.site.delete_pods()
        self.boot()

    def kubelet_restart(self):
        with self.site.until_registered(NVIDIA, SRIOV):
            for machine in self.site.machines:
                machine.node.kubelet.kill()
                machine.node.kubelet.start()
            self.site.report_status()

    def kubelet_change(self):
        """An upgrade in place and its rollback, or the reverse. After each, the daemon is replaced."""
        kubelet = self.site.ours.node.kubelet
        own = kubelet.binary
        self._install_kubelet(other_kubelet(kubelet.minor))
        self.judge()
        self._install_kubelet(own)

    def _install_kubelet(self, binary):
        site, late_seconds = self.site, self.chance.uniform(0, 5)
        # A static pod's UID depends on the kubelet's version, so the new kubelet would admit it anew.
        site.delete_pods()
        with site.until_registered(NVIDIA, SRIOV):
            for machine in site.machines:
                machine.node.kubelet.replace_binary(binary)
                machine.node.kubelet.start()
            tell(f"  {site.kubelet_version}, which the Node shows after {late_seconds:.1f} s")
            time.sleep(late_seconds)
            site.report_status()
        self.judge()
        assert site.daemon.page("/steering")["kubelet"]["version"] == site.kubelet_version
        self.upgrade()

    # The daemon.

    def upgrade(self):
        site, new = self.site, self.site.new_daemon()
        before = further_streams(site.ours.directory)
        new.start()
        try:
            new.wait_ready()
            self.exit()
        finally:
            site.daemon.kill()
            site.daemon = new
        assert further_streams(site.ours.directory) == before

    def exit(self):
        ours = self.site.ours
        with watched(ours.node) as capacity:
            self._end_daemon(signal.SIGTERM)
        assert not [name for name, ids in ours.resources.items() if capacity.dip(name, len(ids))]

    def crash(self):
        self.site.daemon.crash()

    def container_kill(self):
        """A kill would take the devices away from a daemon that only seemed to be attached."""
        self.site.daemon.kill()

    def freeze(self):
        # The watchdog counts from the first heartbeat.
        self.site.daemon.wait_ready()
        self._end_daemon(signal.SIGSTOP)

    def _end_daemon(self, number):
        daemon = self.site.daemon
        daemon.process.signal(number)
        self.site.wait(lambda: not daemon.alive, "the daemon to exit")
        daemon.kill()

    # The plugins and the driver.

    def plugin_reload(self):
        with self.site.until_registered(NVIDIA):
            for machine in self.site.machines:
                machine.running[NVIDIA].signal(signal.SIGHUP)

    def plugin_restart(self):
        self._restart(self.chance.choice((NVIDIA, SRIOV)))

    def driver_restart(self):
        self._restart(CSI)

    def plugin_outage(self):
        with self._stopped(self.chance.choice((NVIDIA, SRIOV))):
            self._judge_at_rest()

    def plugin_exit_unwatched(self):
        """The plugin returns just as the daemon does, or after the daemon has reported its exit."""
        self.site.daemon.kill()
        with self._stopped(self.chance.choice((NVIDIA, SRIOV))):
            self.site.start_daemon()
            if self.chance.random() < 0.5:
                self.site.wait_for_the_twins_devices()

    def plugin_false_start(self):
        """The plugin dies at its start, and leaves sockets that the kubelet dials in vain."""
        plugin = self.chance.choice((NVIDIA, SRIOV, SRIOV))
        with self._stopped(plugin):
            self.site.wait_for_the_twins_devices()
            for machine in self.site.machines:
                machine.start_and_kill(plugin)
            # The kubelet's next round finds the sockets.
            time.sleep(self.chance.uniform(1, 3))

    def gpu_failure(self):
        """NVIDIA's plugin reports a failure on only one of its streams, and forgets it at its restart."""
        if any(record.resource == GPU for record in further_streams(self.site.ours.directory)):
            # The remedy that ``doctor`` prints for this exception.
            self._restart(NVIDIA)
            self.judge()
        gpu = self.chance.choice(self.site.free_gpus())
        for machine in self.site.machines:
            machine.fail_gpu(gpu)
        self._judge_at_rest()
        self._restart(NVIDIA)

    def pool_change(self):
        """A pool goes for good, or a new one comes."""
        pools = dict(self.site.ours.pools)
        number = self.chance.choice([one for one in range(MAX_POOLS) if {one} != pools.keys()])
        if pools.pop(number, None) is None:
            pools[number] = next(self._pool_names)
        self._set_pools(pools)
        self._restart(SRIOV)

    def pool_rename(self):
        pools = self.site.ours.pools
        self._set_pools(pools | {self.chance.choice(list(pools)): next(self._pool_names)})
        self._restart(SRIOV)

    def gpu_rename(self):
        """Time slicing with ``renameByDefault`` is turned on, and off again."""
        self._rename_gpus(SHARED_GPU)
        self.judge()
        self._rename_gpus(GPU)

    def _rename_gpus(self, resource):
        for machine in self.site.machines:
            machine.gpu_resource = resource
        self._restart(NVIDIA)

    def _set_pools(self, pools):
        for machine in self.site.machines:
            machine.pools = pools

    def _restart(self, program):
        with self._stopped(program):
            time.sleep(self._pause())

    @contextmanager
    def _stopped(self, program):
        is_killed = self.chance.random() < 0.5
        tell(f"  {program} is {'killed' if is_killed else 'terminated'}")
        for machine in self.site.machines:
            machine.end(program, is_killed=is_killed)
        yield
        with self.site.until_registered(program):
            self._start(program)

    def _start(self, program):
        if program == DAEMON:
            self.site.start_daemon()
        else:
            for machine in self.site.machines:
                machine.start(program)

    def _pause(self):
        """Most pauses are near the kubelet's and the daemon's own times. Some outlast them all."""
        return self.chance.uniform(0, self.chance.choices((TOGETHER_SECONDS, 3, 14), weights=(4, 5, 1))[0])
