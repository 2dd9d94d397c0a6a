"""The running daemon's pages: ``/readyz``, ``/metrics``, ``/steering`` and ``/relay``."""

from __future__ import annotations

import re
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from functools import partial
from http.client import HTTPException
from typing import TypeVar

from numaplace.api.codec import decode
from numaplace.api.state import State
from numaplace.doctor.facts import DaemonFact, Sample
from numaplace.doctor.node_resource_topology_page import PublishedFact, read_published
from numaplace.doctor.nri_page import NriFact, read_nri
from numaplace.doctor.relay_page import RelayFact, read_relay
from numaplace.doctor.steering_page import SteeringFact, read_steering
from numaplace.doctor.topology_page import TopologyFact, read_topology_page
from numaplace.threads import within

_EVERYWHERE = ("", "0.0.0.0", "::")
_LIMIT_BYTES = 8 << 20
_SAMPLE = re.compile(r"([a-zA-Z_:][\w:]*)(?:\{(.*)\})? (\S+)", re.ASCII)
_LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"', re.ASCII)
# The environment's proxies are not for this machine.
_OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))

_T = TypeVar("_T")


def url_of(listen: tuple[str, int]) -> str:
    """Return the URL of (host, port); an unspecified host is this machine."""
    host, port = listen
    host = "127.0.0.1" if host in _EVERYWHERE else host
    return f"http://{f'[{host}]' if ':' in host else host}:{port}"


def look_at_daemon(listen: tuple[str, int], *, timeout_seconds: float) -> DaemonFact:
    url = url_of(listen)
    status, text = get_page(f"{url}/readyz", timeout_seconds)
    if not status:
        return DaemonFact(url, 0, text)
    found, metrics = get_page(f"{url}/metrics", timeout_seconds)
    shown = tuple(samples(metrics)) if found == 200 else ()
    return DaemonFact(
        url,
        status,
        text.strip(),
        shown,
        look_at_steering(url, timeout_seconds=timeout_seconds),
        look_at_relay(url, timeout_seconds=timeout_seconds),
        look_at_nri(url, timeout_seconds=timeout_seconds),
        look_at_published(url, timeout_seconds=timeout_seconds),
    )


def look_at_steering(url: str, *, timeout_seconds: float) -> SteeringFact | None:
    return _look_at(f"{url}/steering", read_steering, timeout_seconds)


def look_at_relay(url: str, *, timeout_seconds: float) -> RelayFact | None:
    return _look_at(f"{url}/relay", read_relay, timeout_seconds)


def look_at_nri(url: str, *, timeout_seconds: float) -> NriFact | None:
    return _look_at(f"{url}/nri", read_nri, timeout_seconds)


def look_at_state(url: str, *, timeout_seconds: float) -> State | None:
    return _look_at(f"{url}/state", lambda text: decode(text, State), timeout_seconds)


def look_at_published(url: str, *, timeout_seconds: float) -> PublishedFact | None:
    return _look_at(f"{url}/node-resource-topology", read_published, timeout_seconds)


def look_at_topology(url: str, *, timeout_seconds: float) -> TopologyFact | None:
    return _look_at(f"{url}/topology", read_topology_page, timeout_seconds)


def _look_at(url: str, read: Callable[[str], _T | None], timeout_seconds: float) -> _T | None:
    """Return a page of the daemon; ``None`` without an answer or without such a page."""
    status, text = get_page(url, timeout_seconds)
    return read(text) if status == 200 else None


def samples(text: str) -> Iterator[Sample]:
    """Yield the samples of a Prometheus text exposition; other lines are skipped."""
    for line in text.splitlines():
        match = _SAMPLE.fullmatch(line)
        if match is None:
            continue
        try:
            value = float(match[3])
        except ValueError:
            continue
        yield Sample(match[1], dict(_LABEL.findall(match[2] or "")), value)


def get_page(url: str, timeout_seconds: float) -> tuple[int, str]:
    """Return status and text; without an answer in this time, 0 and the error."""
    try:
        # The time limit of urllib is for each read: a page that comes byte by byte has no end.
        return within(partial(_get, url, timeout_seconds), name="page", timeout_seconds=timeout_seconds)
    except TimeoutError:
        return 0, f"no whole answer within {timeout_seconds:.0f} s"


def _get(url: str, timeout_seconds: float) -> tuple[int, str]:
    try:
        with _OPENER.open(url, timeout=timeout_seconds) as answer:
            return answer.status, answer.read(_LIMIT_BYTES).decode(errors="replace")
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read(_LIMIT_BYTES).decode(errors="replace")
    except (OSError, HTTPException, ValueError) as error:  # the answer may not be HTTP
        return 0, str(getattr(error, "reason", error))
