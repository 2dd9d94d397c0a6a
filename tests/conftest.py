"""A fixed environment, virtual time, repeatable property tests, short paths, and less overhead per test."""

import fcntl
import gc
import os
from collections.abc import Generator, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any
from unittest import mock

import linux_only  # noqa: F401
import pytest
from _pytest.runner import runtestprotocol
from effort import EFFORT, examples
from hypothesis import HealthCheck, settings
from in_memory import short_folder
from isolation import isolate
from virtual_time import VirtualTimeLoop

isolate()

# Collecting tests creates almost no garbage.
gc.disable()

# A thread that wakes does not preempt the running one. gRPC's threads wake several times for each call.
with suppress(OSError):
    os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))

# pytest-asyncio and ``asyncio.run`` both create their event loops with this function.
mock.patch("asyncio.events.new_event_loop", VirtualTimeLoop).start()

# Each run draws the same examples, so failures are reproducible. Slowness on a busy machine is no failure.
settings.register_profile(
    "repeatable",
    max_examples=examples(100),
    deadline=None,
    derandomize=True,
    suppress_health_check=[HealthCheck.too_slow, HealthCheck.function_scoped_fixture],
)
settings.load_profile("repeatable")
if EFFORT < 1:
    # Each worker would parse all source files for constants, which so few examples hardly ever draw.
    mock.patch("hypothesis.internal.conjecture.providers.is_local_module_file", return_value=False).start()


@pytest.fixture
def root() -> Iterator[Path]:
    """An empty directory whose path is short enough for Unix sockets."""
    with short_folder() as folder:
        yield folder


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, Any, Any]:
    """Let one xdist worker compile each test module; the others wait for its cached bytecode."""
    if not isinstance(collector, pytest.Module):
        return (yield)
    with collector.path.open() as module:
        fcntl.flock(module, fcntl.LOCK_EX)
        return (yield)


@pytest.hookimpl(wrapper=True, specname="pytest_runtest_protocol")
def pytest_collect_garbage(item: pytest.Item, nextitem: pytest.Item | None) -> Generator[None, Any, Any]:
    """Collect after each test: a closed gRPC channel with a cancelled call reconnects until then."""
    result = yield
    if nextitem is not None and nextitem.path == item.path:
        gc.collect(1)
    else:
        gc.collect()
        gc.freeze()
    return result


def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
    """In an xdist worker, report setup and teardown only if they do not pass: each report costs 0.5 ms."""
    if not hasattr(item.config, "workerinput"):
        return None
    for report in runtestprotocol(item, nextitem=nextitem, log=False):
        if report.when == "call" or not report.passed:
            item.ihook.pytest_runtest_logreport(report=report)
    return True


def pytest_collection_finish() -> None:
    """Exempt the collected tests from garbage collection, and run it rarely within a test."""
    gc.freeze()
    gc.set_threshold(200_000, 20, 100)
    gc.enable()


@pytest.fixture(autouse=True)
def rough_estimates(monkeypatch: pytest.MonkeyPatch) -> None:
    """Precise figures of ``assess`` take seconds, and few tests read them."""
    monkeypatch.setattr("numaplace.simulate.estimate.MAX_WORK", 20_000)
