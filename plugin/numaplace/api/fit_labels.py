"""``/fit-labels``: the labels that the daemon has put on its Node.

These *fit labels* tell the scheduler how large a request the node can still serve with NUMA alignment
(``core.scheduling.labels``).
"""

from typing import ClassVar

from numaplace.api.codec import Endpoint


class FitLabelsStatus(Endpoint, frozen=True):
    """The response of ``/fit-labels``.

    If ``labels`` are not up to date, ``problem`` says why, and ``advice`` says what to do. ``unlabelled`` are
    the resources that get no labels, because the node has too many resources or their names are too long.
    """

    PATH: ClassVar[str] = "/fit-labels"

    labels: dict[str, str] = {}  # noqa: RUF012 - msgspec copies it
    problem: str = ""
    advice: str = ""
    unlabelled: tuple[str, ...] = ()
