"""A system call may fail for a reason that says nothing of the host: then nothing counts as gone."""

import errno
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from doubles.host import FakeHost
from numaplace.adapters.host.files import collecting_read_errors
from numaplace.adapters.host.scan import Scan, Source
from numaplace.adapters.host.source import make_source
from numaplace.adapters.host.spec import DeclaredSpec, GpuSpec, NumaFromSpec, SourceSpec, SriovSpec
from numaplace.adapters.host.sriov.spec import SriovSelectors
from numaplace.adapters.host.vendor_numa import make_numa_lookup
from numaplace.core.model.names import DeviceId, ResourceName

OURS = (errno.EMFILE, errno.ENOMEM, errno.EACCES, errno.EPERM, errno.EIO, errno.ETIMEDOUT, errno.ESTALE)
CALLS = ("open", "read", "readlink", "listdir", "scandir", "stat", "fstat")


class Faults:
    """Lets one of the system calls fail, counted from 0."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        self.count = 0
        self.at = -1
        self.number = 0
        for name in CALLS:
            patch.setattr(os, name, self._wrapped(getattr(os, name)))

    def _wrapped(self, call: Callable[..., Any]) -> Callable[..., Any]:
        def wrapped(*args: Any, **options: Any) -> Any:
            self.count += 1
            if self.count - 1 == self.at:
                raise OSError(self.number, os.strerror(self.number))
            return call(*args, **options)

        return wrapped

    def arm(self, at: int, number: int) -> None:
        self.count, self.at, self.number = 0, at, number


def a_host(host: FakeHost, folder: Path) -> Path:
    host.pf("0000:3b:00.0", "ens1f0", vfs=2, numa=1)
    uuid = host.gpu("nvidia", "0000:17:00.0", numa=1)
    host.cdi_spec("nvidia.com/gpu", [uuid])
    host.gpu("amd", "0000:9c:00.0", partitions=2)
    host.gpu("intel", "0001:03:00.0", numa=1)
    declared = folder / "declared.yaml"
    declared.write_text("- {id: a, numaNode: 1}\n")
    return declared


SPECS: dict[str, Callable[[Path], SourceSpec]] = {
    "sriov": lambda _: SriovSpec((SriovSelectors(vhost_net=True),)),
    "nvidia": lambda _: GpuSpec("nvidia"),
    "amd": lambda _: GpuSpec("amd"),
    "intel": lambda _: GpuSpec("intel"),
    "declared": DeclaredSpec,
}


def scans(source: Source) -> tuple[Scan, list[str]]:
    with collecting_read_errors() as trouble:
        try:
            return source.scan(), trouble
        except OSError:
            return Scan(failed=True), trouble


@pytest.mark.parametrize("warm", [False, True], ids=["first scan", "later scan"])
@pytest.mark.parametrize("kind", SPECS)
def test_no_failed_call_hides_a_device_silently(
    kind: str, host: FakeHost, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, warm: bool
) -> None:
    spec = SPECS[kind](a_host(host, tmp_path))
    faults = Faults(monkeypatch)

    def fresh() -> Source:
        made = make_source(spec, resource=ResourceName("a.com/x"), roots=host.roots)
        if warm:
            faults.arm(-1, 0)
            made.scan()
        return made

    source = fresh()
    faults.arm(-1, 0)
    whole, trouble = scans(source)
    assert whole.devices
    assert not trouble
    for at in range(faults.count):
        source = fresh()
        faults.arm(at, OURS[at % len(OURS)])
        scan, trouble = scans(source)
        assert scan.failed or trouble or scan.devices == whole.devices, (at, faults.number)
        faults.arm(-1, 0)
        again, trouble = scans(source)
        assert (again.devices, trouble) == (whole.devices, []), "nothing of it is remembered"


@pytest.mark.parametrize(("rule", "id_"), [("pciAddress", "0000:17:00.0"), ("gpuUuid", "")])
def test_a_rule_for_numa_nodes_says_that_it_could_not_read(
    rule: str, id_: str, host: FakeHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    uuid = host.gpu("nvidia", "0000:17:00.0", numa=1)
    wanted = DeviceId(id_ or uuid)
    faults = Faults(monkeypatch)
    lookup = make_numa_lookup(NumaFromSpec(rule), host.roots)
    assert lookup.nodes_of([wanted]) == {wanted: (1,)}
    for at in range(faults.count):
        faults.arm(at, errno.EMFILE)
        assert lookup.nodes_of([wanted]) == {wanted: (1,)} or lookup.problems
