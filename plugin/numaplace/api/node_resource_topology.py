"""``/node-resource-topology``: whether the node's NodeResourceTopology object is up to date."""

from __future__ import annotations

from typing import ClassVar

from numaplace.api.codec import Endpoint


class PublisherStatus(Endpoint, frozen=True):
    """``problem`` is empty while the object is up to date. ``other_producer`` names a competing writer."""

    PATH: ClassVar[str] = "/node-resource-topology"

    problem: str = ""
    advice: str = ""
    other_producer: str = ""
