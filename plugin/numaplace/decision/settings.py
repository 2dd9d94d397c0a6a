"""The settings by which the devices of one resource are chosen."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass

from numaplace.engine.options import PolicyOptions
from numaplace.engine.pod_overrides import PodOverride, for_pod
from numaplace.managers.pod import Pod
from numaplace.model.names import Chooser
from numaplace.model.pairs import CLOSENESS_AUTO, Closeness


@dataclass(frozen=True, slots=True)
class DecisionSettings:
    """A reload may change these between two decisions.

    ``strict``: numaplace plans the CPUs under a policy that rejects pods it cannot align.
    """

    options: PolicyOptions
    deadline_seconds: float
    follow_cpus: bool
    pod_overrides: Collection[PodOverride] = ()
    closeness: Closeness = CLOSENESS_AUTO
    chooser: Chooser = Chooser.NUMAPLACE
    strict: bool = False

    def options_for(self, pod: Pod | None) -> PolicyOptions:
        """Return the options with the pod's overrides, if the pod is known."""
        if pod is None:
            return self.options
        return for_pod(self.options, pod.annotations, self.pod_overrides).options
