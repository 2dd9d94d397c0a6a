"""The errors that end a command with a message."""


class CommandError(Exception):
    """The command cannot continue."""

    exit_code = 1


class UsageError(CommandError):
    """The command line or an input file is invalid."""

    exit_code = 2


class ReadError(CommandError):
    """Objects could not be read completely, so they are unknown rather than absent."""

    def __init__(self, subject: str, cause: str) -> None:
        super().__init__(f"{subject} could not be read: {cause}")
        self.subject = subject
        self.cause = cause

    @property
    def is_forbidden(self) -> bool:
        return "(Forbidden)" in self.cause
