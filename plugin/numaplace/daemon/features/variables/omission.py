"""The error that ends the computation of a container's ``NUMAPLACE_GPU_*`` variables."""

from numaplace.metrics.labels import Omission


class OmittedError(Exception):
    """Some variables cannot be computed. The container still gets the variables that were already found."""

    def __init__(self, reason: Omission, detail: str) -> None:
        super().__init__(detail)
        self.reason = reason
