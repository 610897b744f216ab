"""The results and errors that the client and the publisher share."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Published:
    """An event that a majority of the nodes has on disk."""

    offset: str
    duplicate: bool
    """Whether an earlier call or attempt had already published the event with this key."""


class RoomcastError(Exception):
    """A failure with a machine-readable `code`, such as `forbidden`."""

    def __init__(
        self, code: str, message: str, *, retry_after: float | None = None, reason: str | None = None
    ) -> None:
        # Task queues pickle exceptions, which restores them from `args`.
        super().__init__(code, message)
        self.code = code
        self.message = message
        self.retry_after = retry_after
        """The seconds to wait before a retry, if the node has named a time."""
        self.reason = reason
        """With `overloaded`, `memory_full` says that the namespace has no memory left."""

    def __str__(self) -> str:
        return f"{self.code}: {self.message}"


class PublishError(RoomcastError):
    """A publish failed. After `unknown_outcome` or `internal`, the event may exist; retry with its `key`."""

    def __init__(
        self,
        code: str,
        message: str,
        key: str,
        *,
        retry_after: float | None = None,
        reason: str | None = None,
    ) -> None:
        super().__init__(code, message, retry_after=retry_after, reason=reason)
        self.args = (code, message, key)
        self.key = key


class Disconnected(RoomcastError):
    """The server rejected or disconnected the client, which does not reconnect."""
