"""Reads facts that only the kubelet's log has: how it admitted a container, and the timing of its start.

The kubelet must log at verbosity 4.
"""

import math
import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from harness.kubelet import NODE_NAME

_CONTAINER = r'pod="[^/]+/(?P<pod>[^"]+)" containerName="(?P<container>[^"]+)"'
_REQUEST = re.compile(
    r'"Making allocation request for device plugin" .*resourceName="(?P<value>[^"]+)" ' + _CONTAINER
)
_AFFINITY = re.compile(
    r'scope_\w+\.go.*"Topology Affinity" bestHint=\{"NUMANodeAffinity":(?P<value>\d+|null),.*' + _CONTAINER
)


def _values(pattern: re.Pattern[str], log: Path, *, pod: str, container: str) -> tuple[str, ...]:
    return tuple(
        match["value"]
        for match in pattern.finditer(log.read_text(errors="replace"))
        if (match["pod"], match["container"]) == (f"{pod}-{NODE_NAME}", container)
    )


def resource_order(log: Path, pod: str, container: str = "main") -> tuple[str, ...]:
    """Return the resources of a container in the order in which the kubelet allocated them."""
    return _values(_REQUEST, log, pod=pod, container=container)


def affinity_mask(log: Path, pod: str, container: str = "main") -> int | None:
    """Return the NUMA mask that the Topology Manager gave a container; None if it had no preference."""
    masks = _values(_AFFINITY, log, pod=pod, container=container)
    return int(masks[-1]) if masks and masks[-1] != "null" else None


_STAMP = r"^\w\d{4} (?P<hours>\d\d):(?P<minutes>\d\d):(?P<seconds>[\d.]+) .*"
_SERVES = re.compile(_STAMP + '"Starting device plugin registration server"', re.MULTILINE)
_DEVICES = re.compile(
    _STAMP + r'"Processed device updates for resource" resourceName="(?P<what>[^"]+)".* healthyCount=[1-9]',
    re.MULTILINE,
)
_ARRIVAL = re.compile(_STAMP + r'"SyncLoop ADD" source="\w+" pods=\[(?P<what>.*)\]', re.MULTILINE)


@dataclass(frozen=True, slots=True)
class KubeletStart:
    """Times in seconds after a kubelet started its registration server.

    ``devices`` has the time of each resource's first healthy devices, and ``pods`` the time at which each
    pod's admission began.
    """

    devices: Mapping[str, float]
    pods: Mapping[str, float]

    def had_devices(self, resource: str, pod: str) -> bool:
        """Whether it had devices of the resource when it began to admit the pod."""
        return self.devices.get(resource, math.inf) < self.pods[pod]


def last_start(log: Path, *, offset: int = 0) -> KubeletStart:
    """Return the last start in the log, which is read from ``offset`` bytes on."""
    with log.open("rb") as file:
        file.seek(offset)
        text = file.read().decode(errors="replace")
    *_, begin = _SERVES.finditer(text)

    def first(pattern: re.Pattern[str]) -> dict[str, float]:
        found: dict[str, float] = {}
        for match in pattern.finditer(text, begin.end()):
            found.setdefault(match["what"], (_seconds(match) - _seconds(begin)) % 86400)
        return found

    pods = {
        name.strip('"').partition("/")[2].removesuffix(f"-{NODE_NAME}"): at
        for names, at in first(_ARRIVAL).items()
        for name in names.split(",")
    }
    return KubeletStart(first(_DEVICES), pods)


def _seconds(match: re.Match[str]) -> float:
    return int(match["hours"]) * 3600 + int(match["minutes"]) * 60 + float(match["seconds"])
