"""``/fit-labels``: the labels that the daemon has put on its Node."""

from __future__ import annotations

from typing import ClassVar

from numaplace.api.codec import Endpoint


class FitLabelsStatus(Endpoint, frozen=True):
    """``problem`` is empty while ``labels`` are up to date. ``unlabelled`` resources exceed a limit."""

    PATH: ClassVar[str] = "/fit-labels"

    labels: dict[str, str] = {}  # noqa: RUF012 - msgspec copies it
    problem: str = ""
    advice: str = ""
    unlabelled: tuple[str, ...] = ()
