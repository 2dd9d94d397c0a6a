"""The settings of one history of the sweep. Each is drawn by itself, so that all of them meet."""

from collections import Counter
from dataclasses import dataclass, field, fields, replace

GPU = "m.example/gpu"
NRI_MEMORY = {"nri": False, "nri-prefer": "prefer", "nri-bound": True}
MODES = ("none", "best-effort", *NRI_MEMORY)
"""A Topology Manager policy without static managers, or ``nri.mode: exclusive`` with a ``nri.memory``."""

CPU_OPTIONS = {
    "full-pcpus-only": (),
    "strict-cpu-reservation": (),
    "distribute-cpus-across-numa": (),
    "align-by-socket": ("single-numa-node",),
    "prefer-align-cpus-by-uncorecache": ("distribute-cpus-across-numa",),
    "distribute-cpus-across-cores": (
        "full-pcpus-only",
        "distribute-cpus-across-numa",
        "prefer-align-cpus-by-uncorecache",
    ),
}
"""Each option, with the policies and earlier options that exclude it."""


def _one_of(*values, nri=False):
    """The first value is the default. ``nri`` marks a setting that only NRI reads."""
    return field(default=values[0], metadata={"values": values, "nri": nri})


@dataclass(frozen=True)
class Settings:
    goal: str | None = _one_of(None, "pack", "spread")
    prefer_closest: bool | None = _one_of(None, None, True, False)
    """``None`` leaves it to the goal."""
    closeness: str = _one_of(*["auto"] * 7, "off")
    follow_cpus: bool = _one_of(True, True, False)
    weights: str = _one_of("", "", "cpu=10", f"{GPU}=10")
    gpu_strategy: str | None = _one_of(None, None, None, "most-allocated", "least-allocated")
    pod_overrides: bool = _one_of(False, False, False, True)
    equal_distances: bool = _one_of(False, False, True)
    threads: int = _one_of(1, 2)
    policy: str = _one_of("best-effort", "best-effort", "restricted", "single-numa-node", nri=True)
    scope: str = _one_of("container", "container", "pod", nri=True)
    sidecars: bool = _one_of(False, True, nri=True)
    isolcpus: str = _one_of("", "", "", "half", "most", "one socket", nri=True)
    reserves_everywhere: bool = _one_of(False, False, True, nri=True)
    shared_min: int | None = _one_of(None, None, None, 2, nri=True)
    excludes_cpus: bool = _one_of(False, False, False, True, nri=True)
    """Whether the last two CPUs are outside the pods' cgroup."""
    cpu_options: tuple[str, ...] = ()

    @classmethod
    def drawn(cls, rng, *, nri):
        tried = [one for one in fields(cls) if one.metadata and (nri or not one.metadata["nri"])]
        settings, options = cls(**{one.name: rng.choice(one.metadata["values"]) for one in tried}), []
        for name, conflicts in CPU_OPTIONS.items():
            if nri and rng.random() < 0.25 and {settings.policy, *options}.isdisjoint(conflicts):
                options.append(name)
        return replace(settings, cpu_options=tuple(options))

    def __str__(self):
        changed = (one.name for one in fields(self) if getattr(self, one.name) != one.default)
        return " ".join(f"{name}={getattr(self, name)}" for name in changed)

    @property
    def is_strict(self):
        return self.policy != "best-effort"

    def whole(self, cpus):
        """Round up to the cores that ``full-pcpus-only`` demands."""
        return cpus + cpus % self.threads if "full-pcpus-only" in self.cpu_options else cpus

    def placement(self, mode, reserved):
        """Return the section of a scenario."""
        found = {"goal": self.goal} if self.goal else {"strategy": "none"}
        found |= {"enforcement": "preferred", "closeness": self.closeness, "followCPUs": self.follow_cpus}
        found |= {"weights": self.weights, "podOverrides": ["strategy"] * self.pod_overrides}
        if self.prefer_closest is not None:
            found["preferClosestNUMANodes"] = self.prefer_closest
        if self.gpu_strategy:
            found["resources"] = [{"name": GPU, "strategy": self.gpu_strategy}]
        if mode in NRI_MEMORY:
            nri = {"reservedCPUs": ",".join(map(str, sorted(reserved))), "memory": NRI_MEMORY[mode]}
            nri["policyOptions"] = dict.fromkeys(self.cpu_options, True)
            if self.shared_min:
                nri["sharedMin"] = self.shared_min
            found |= {"enforcement": "nri", "policy": self.policy, "scope": self.scope, "nri": nri}
        return found


class Cpus:
    """A server's CPUs under the settings. ``ordinary`` and ``unbalanced`` count the assignable ones."""

    def __init__(self, server, settings):
        size, nodes = server.cpus, range(len(server.numa_nodes))
        every = frozenset(range(size * len(nodes)))
        reserving = nodes if settings.reserves_everywhere else [0]
        self.reserved = frozenset(node * size + n for node in reserving for n in range(settings.whole(1)))
        self.excluded = frozenset(sorted(every)[-2:] if settings.excludes_cpus else ())
        self.isolated = {
            "": frozenset(),
            "half": frozenset(cpu for cpu in every if cpu % size >= size // 2),
            "most": frozenset(cpu for cpu in every if cpu % size >= 4),
            "one socket": frozenset(cpu for cpu in every if cpu >= len(every) // 2) - self.reserved,
        }[settings.isolcpus]

        def by_node(cpus):
            return Counter(cpu // size for cpu in cpus)

        free = every - self.reserved - self.excluded
        shared = by_node(() if "strict-cpu-reservation" in settings.cpu_options else self.reserved)
        least = settings.whole(settings.shared_min or int(not shared))
        self.ordinary = by_node(free - self.isolated) - (Counter(dict.fromkeys(nodes, least)) - shared)
        self.unbalanced = by_node(free & self.isolated)
