"""Fixtures of the tests with real vendor plugins. Start them with e2e/vendors/run.sh."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

# e2e/run.sh alone builds no vendor plugins, so it collects none of these tests.
collect_ignore_glob = [] if "NUMAPLACE_VENDORS" in os.environ else ["test_*.py"]

from vendors.plugins import ALL, Installed, VendorPlugin  # noqa: E402
from vendors.tables import Tables  # noqa: E402

_TABLES = Tables()


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    if _TABLES:
        terminalreporter.section("what was run with the vendors' plugins")
        terminalreporter.write_line(_TABLES.text())


@pytest.fixture(scope="session")
def installed() -> Installed:
    return Installed(Path(os.environ["NUMAPLACE_VENDORS"]))


@pytest.fixture(scope="session")
def present(installed: Installed) -> tuple[VendorPlugin, ...]:
    """The plugins that are built."""
    found = tuple(plugin for plugin in ALL if not plugin.missing(installed))
    if not found:
        pytest.skip(f"{installed.root}/bin has none of the plugins")
    return found


@pytest.fixture(scope="session")
def tables(installed: Installed, present: tuple[VendorPlugin, ...]) -> Iterator[Tables]:
    """Tables that are printed at the end and written to NUMAPLACE_VENDORS/report.md."""
    for plugin in present:
        _TABLES.add("Versions", {"plugin": plugin.name, "version": installed.version(plugin.name)})
    yield _TABLES
    (installed.root / "report.md").write_text(_TABLES.text() + "\n")
