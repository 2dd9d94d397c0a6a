"""Observes one restart: the kubelet's devices meanwhile, which pods ran, and which processes exited."""

import contextlib
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from harness.pods import Pod, unique
from harness.waiters import until
from vendors.capacity import CapacityWatch, Dip, watched
from vendors.plugins import VendorPlugin
from vendors.process import Exit
from vendors.site import VendorSite

BACK_SECONDS = 60.0


@dataclass(slots=True)
class Restart:
    """The effects of a restart. ``pods`` are grouped by when they were created, such as "while away"."""

    site: VendorSite
    watch: CapacityWatch
    started: float = field(default_factory=time.monotonic)
    ready: float = 0.0
    pods: dict[str, dict[str, Pod]] = field(default_factory=dict)
    refused: dict[str, list[str]] = field(default_factory=dict)

    def create_pods(self, moment: str, plugins: Iterable[VendorPlugin]) -> None:
        """Create a pod with one device of each plugin; do not wait."""
        group = self.pods.setdefault(moment, {})
        for plugin in plugins:
            pod = Pod.of(unique("r"), {plugin.resource: 1})
            self.site.node.create(pod)
            group[plugin.name] = pod

    def is_ready(self) -> None:
        """Record that the restarted component is running again."""
        self.ready = time.monotonic()

    def settle(self, *, quiet_seconds: float) -> None:
        """Wait for the pods and delete them. Then wait until all devices stay for ``quiet_seconds``."""
        for moment, group in self.pods.items():
            outcomes = {name: self.site.outcome(pod) for name, pod in group.items()}
            self.refused[moment] = [name for name, refusal in outcomes.items() if refusal]
        for group in self.pods.values():
            for pod in group.values():
                self.site.node.delete(pod.name)

        def quiet() -> bool:
            since = self.watch.full_since(self.site.full)
            return since is not None and time.monotonic() - max(since, self.ready) >= quiet_seconds

        until(
            quiet,
            f"all devices at the kubelet for {quiet_seconds:g} s",
            limit_seconds=BACK_SECONDS,
            detail=lambda: (self.site.counts(), self.site.tails()),
        )

    def dip(self, plugin: VendorPlugin) -> Dip | None:
        """Return the period in which the kubelet responded, but lacked some of the plugin's devices."""
        answers = [one.at for one in self.watch.samples if one.counts is not None and one.at >= self.started]
        return self.watch.dip(plugin.resource, plugin.devices, since=min(answers))

    def exits(self) -> list[Exit]:
        return self.site.keeper.exits_since(self.started)

    # --- for tables ---

    def dip_text(self, plugin: VendorPlugin) -> str:
        dip = self.dip(plugin)
        if dip is None:
            return "none"
        # The samples have a resolution of hundredths of a second.
        return "not back" if dip.seconds is None else f"{dip.seconds:.2f} s (least {dip.least})"

    def pods_text(self, moment: str) -> str:
        group, refused = self.pods.get(moment, {}), self.refused.get(moment, [])
        names = f" ({', '.join(refused)} refused)" if refused and len(group) > 1 else ""
        return f"{len(group) - len(refused)} of {len(group)} ran{names}" if group else ""


@contextlib.contextmanager
def restart(site: VendorSite) -> Iterator[Restart]:
    """Watch what happens in the block."""
    site.wait_full()
    with watched(site.node) as watch:
        # The first sample must precede the restart.
        until(lambda: watch.full_since(site.full), "a first look at the capacity", every_seconds=0.02)
        yield Restart(site, watch)


def let_pass(seconds: float) -> None:
    """Wait for this long, to give an outage its duration."""
    end = time.monotonic() + seconds
    until(
        lambda: time.monotonic() >= end, "the outage to last", limit_seconds=seconds + 1, every_seconds=0.01
    )
