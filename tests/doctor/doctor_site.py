"""A fake host and an emulated kubelet that tests can break, and helpers to query ``doctor``'s findings."""

import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from daemon.daemon_site import Site, build_site
from doubles.host import FakeHost
from numaplace.cli.health.doctor import probe_options_of
from numaplace.core.model.topology import NumaTopology
from numaplace.demo.emulator import EmulatedNode, KubeletEmulator
from numaplace.doctor.checks.table import CHECKS, examine
from numaplace.doctor.collect import collect
from numaplace.doctor.facts import Facts
from numaplace.doctor.findings import Finding, Level, is_ok
from waiting import LIMIT_SECONDS
from yaml_text import write_yaml

TOPOLOGY = NumaTopology((0, 1), {0: frozenset(range(8)), 1: frozenset(range(8, 16))})
VF_ONLY = [{"name": "intel.com/vf", "sriov": {"drivers": ["iavf"]}}]
GPU_ONLY = [{"name": "nvidia.com/gpu", "gpu": {"vendor": "nvidia"}}]
CODES = frozenset((Path(__file__).parents[1] / "cases/doctor_codes.txt").read_text().splitlines())


@dataclass(frozen=True)
class Report:
    findings: tuple[Finding, ...]

    def __post_init__(self) -> None:
        assert {f"{finding.check} {finding.code}" for finding in self.findings} <= CODES

    @property
    def ok(self) -> bool:
        return is_ok(self.findings)

    def worse_than_ok(self) -> list[Finding]:
        return [one for one in self.findings if one.level is not Level.OK]

    def of(self, check: str, level: Level) -> list[Finding]:
        assert check in CHECKS
        return [finding for finding in self.findings if (finding.check, finding.level) == (check, level)]

    def with_code(self, check: str, code: str) -> list[Finding]:
        """The findings of any level. The code must exist, so that an empty result proves something."""
        assert f"{check} {code}" in CODES
        return [finding for finding in self.findings if (finding.check, finding.code) == (check, code)]

    def one(self, check: str, level: Level, code: str, *values: str) -> Finding:
        """The only finding of that check, level and code whose summary or detail has all the values."""
        found = [
            finding
            for finding in self.with_code(check, code)
            if finding.level is level
            and all(value in f"{finding.summary}\n{finding.detail}" for value in values)
        ]
        assert len(found) == 1, "\n".join(map(str, self.findings))
        return found[0]

    def problem(self, check: str, code: str, *values: str) -> Finding:
        assert not self.ok
        return self.one(check, Level.PROBLEM, code, *values)

    def warning(self, check: str, code: str, *values: str) -> Finding:
        return self.one(check, Level.WARNING, code, *values)

    def assert_remedied(self, finding: str, words: str, *, after: Report) -> None:
        """Assert that the advice of the finding ``CHECK CODE`` contains ``words``, and that it helped.

        ``after`` must have neither the finding nor a new one of at least its severity.
        """
        found, *_ = self.with_code(*finding.split())
        assert words in found.advice
        assert not after.with_code(*finding.split())
        known = {(one.check, one.code, one.level) for one in self.findings}
        new = [one for one in after.findings if (one.check, one.code, one.level) not in known]
        as_bad = [one for one in new if one.level in (found.level, Level.PROBLEM)]
        assert not as_bad, as_bad


@dataclass
class Patient:
    """The node that ``doctor`` examines.

    The keyword arguments of ``facts`` and ``examine`` replace top-level keys of the daemon's configuration.
    """

    site: Site
    env: Mapping[str, str] = field(default_factory=dict)

    @property
    def host(self) -> FakeHost:
        return self.site.host

    @property
    def kubelet(self) -> KubeletEmulator:
        return self.site.kubelet

    def kubelet_file(self, name: str = "kubelet.yaml", **keys: Any) -> Path:
        file = self.site.root / name
        document = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", **keys}
        file.write_text(write_yaml(document))
        os.utime(file, (0, 0))  # Older than the kubelet's start.
        return file

    async def facts(self, *, reach: Mapping[str, Any] | None = None, **changes: Any) -> Facts:
        loaded = self.site.load(**changes)
        given = {
            "own_procfs": self.host.roots.procfs,
            "usual_kubelet_file": self.site.root / "kubelet.yaml",
            "timeout_seconds": LIMIT_SECONDS,
            "uid": 0,
            **(reach or {}),
        }
        made = probe_options_of(loaded, file=None, directory=None)
        fields = {name: getattr(made, name) for name in type(made).__dataclass_fields__}
        return await collect(type(made)(**{**fields, **given}), self.env)

    async def examine(self, *, reach: Mapping[str, Any] | None = None, **changes: Any) -> Report:
        return Report(examine(await self.facts(reach=reach, **changes)))


def build_patient(root: Path) -> Patient:
    """Two NUMA nodes with 8 VFs and 4 GPUs each; the kubelet without static policies."""
    site = build_site(root, root_ports=True)
    plain = EmulatedNode(TOPOLOGY, static_cpus=False, static_memory=False)
    site.kubelet = KubeletEmulator(root, plain, seed=5)
    site.host.tree.file("proc/sys/fs/inotify/max_user_instances", "128")
    site.host.tree.file("proc/sys/fs/inotify/max_user_watches", "65536")
    patient = Patient(site)
    patient.kubelet_file(topologyManagerPolicy="none")
    return patient
