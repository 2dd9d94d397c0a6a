"""What is off takes no memory: its modules are not imported."""

import ast
import os
import re
import subprocess
import sys
from pathlib import Path

import numaplace
import pytest
from cluster_site import env_of
from daemon_site import VF, Site, fetch, free_port, until
from doubles.apiserver import FakeApiServer
from numaplace.demo.process import running_daemon

OFF = (
    "aiohttp",
    "kubernetes",
    "numaplace.core.pinning",
    "numaplace.core.steering.queue",
    "numaplace.adapters.apiserver.client",
    "numaplace.daemon.apiserver.cluster",
    "numaplace.daemon.features.nrt.publisher",
    "numaplace.daemon.features.pinning",
    "numaplace.daemon.features.relay.relay",
    "numaplace.daemon.features.relay.registry",
    "numaplace.daemon.features.relay.vendors",
    "numaplace.adapters.kubelet.attach",
    "numaplace.adapters.nri",
)
NEVER = (
    "cryptography",
    "numaplace.cli.simulation.demo",
    "numaplace.cli.node.inspect_output",
    "numaplace.doctor",
    "numaplace.demo.emulator",
    "numaplace.simulate",
    "tabulate",
)
_IMPORTED = re.compile(r"import time: .*\| +([\w.]+)")


async def test_a_daemon_imports_what_its_configuration_needs(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Under `make coverage`, the daemon would also import that tool's modules.
    monkeypatch.delenv("COVERAGE_PROCESS_CONFIG", raising=False)
    # Python names each module on standard error.
    monkeypatch.setenv("PYTHONPROFILEIMPORTTIME", "1")
    port = free_port()
    config = site.write(site.document(http={"address": f"127.0.0.1:{port}"}))
    async with running_daemon(config) as daemon:
        await site.registered()
        await site.admit("a", {VF: 1})
        for page in ("metrics", "topology", "steering", "state"):
            assert (await fetch(port, f"/{page}"))[0] == 200
    imported = set(_IMPORTED.findall("\n".join([*daemon.noise, *map(str, daemon.lines)])))
    assert "numaplace.daemon.preference.decider" in imported
    assert not {one for one in imported for off in (*OFF, *NEVER) if f"{one}.".startswith(f"{off}.")}


async def test_the_api_client_is_imported_without_models(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTHONPROFILEIMPORTTIME", "1")
    api = FakeApiServer()
    with api.serving():
        for name, value in env_of(site, api).items():
            monkeypatch.setenv(name, value)
        async with running_daemon(site.write(site.document())) as daemon:
            await until(lambda: any(query.get("watch") for _, _, query in list(api.requests)))
    imported = _IMPORTED.findall("\n".join([*daemon.noise, *map(str, daemon.lines)]))
    assert "numaplace.adapters.apiserver.connection" in imported
    assert [one for one in imported if ".models." in one or one.startswith("cryptography")] == []


async def test_registration_does_not_wait_for_the_api_client(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Here the import never ends."""
    importing = site.root / "importing"
    (site.root / "kubernetes.py").write_text(
        f"import threading\nopen({str(importing)!r}, 'w').close()\nthreading.Event().wait()\n"
    )
    monkeypatch.setenv("PYTHONPATH", str(site.root), prepend=os.pathsep)
    api = FakeApiServer()
    with api.serving():
        for name, value in env_of(site, api).items():
            monkeypatch.setenv(name, value)
        async with running_daemon(site.write(site.document())) as daemon:
            await until(importing.exists)
            await site.registered()
            await site.admit("meanwhile", {VF: 1})
            assert await daemon.stop() == 0


def test_importing_a_module_resolves_none_of_its_lazy_imports() -> None:
    """A dataclass does that with the first name in a field's annotation."""
    package = Path(numaplace.__file__).parent
    lazy = {
        ".".join(file.relative_to(package.parent).with_suffix("").parts): [
            one.asname or one.name
            for node in ast.parse(text).body
            if getattr(node, "is_lazy", False)
            for one in node.names
        ]
        for file in package.rglob("*.py")
        if "\nlazy " in (text := file.read_text())
    }
    assert "tabulate" in lazy["numaplace.cli.output.table"]
    for module, names in lazy.items():
        program = (
            f"import types, {module} as module\n"
            f"print(*(one for one in {names} if type(vars(module)[one]) is not types.LazyImportType))"
        )
        assert subprocess.check_output([sys.executable, "-c", program], text=True).split() == [], module
