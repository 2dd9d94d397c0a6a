"""The files of cgroup v1's CPU hierarchy, as a process in a container sees them."""

from pathlib import Path

UID = "5d1c2f6a-0b7e-4c11-9a3e-77f0c1d2e3a4"
CLASS = "/kubepods/burstable"
POD = f"{CLASS}/pod{UID}"


class CpuCgroups:
    """The process is in the cgroup ``own``. ``shares`` maps cgroups to their ``cpu.shares``."""

    def __init__(self, directory: Path, shares: dict[str, int], *, own: str = f"{POD}/0a1b") -> None:
        self.sysfs, self.procfs = directory / "sys", directory / "proc"
        self.mount = self.sysfs / "fs/cgroup"
        (self.procfs / "self").mkdir(parents=True)
        (self.procfs / "self/cgroup").write_text(f"5:cpuset:/other\n4:cpu,cpuacct:{own}\n0::/\n")
        for cgroup, value in shares.items():
            self.file(cgroup).parent.mkdir(parents=True, exist_ok=True)
            self.file(cgroup).write_text(f"{value}\n")

    def file(self, cgroup: str) -> Path:
        return self.mount / f"cpu{cgroup}/cpu.shares"

    def shares(self) -> dict[str, int]:
        root = self.mount / "cpu"
        return {f"/{one.parent.relative_to(root)}": int(one.read_text()) for one in root.rglob("cpu.shares")}
