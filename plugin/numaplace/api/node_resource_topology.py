"""``/node-resource-topology``: whether the node's NodeResourceTopology object is up to date."""

from typing import ClassVar

from numaplace.api.codec import Endpoint


class PublisherStatus(Endpoint, frozen=True):
    """The response of ``/node-resource-topology``.

    If the object is not up to date, ``problem`` says why, and ``advice`` says what to do. If another program
    also writes the object, ``other_producer`` names that program.
    """

    PATH: ClassVar[str] = "/node-resource-topology"

    problem: str = ""
    advice: str = ""
    other_producer: str = ""
