"""The error that ends the computation of a container's ``NUMAPLACE_GPU_*`` variables."""

from __future__ import annotations

from numaplace.metrics.labels import Omission


class OmittedError(Exception):
    """The remaining variables cannot be known. The container keeps those that were found before."""

    def __init__(self, reason: Omission, detail: str) -> None:
        super().__init__(detail)
        self.reason = reason
