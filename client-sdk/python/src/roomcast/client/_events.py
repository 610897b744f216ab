"""The values that handlers receive."""

from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True)
class Event:
    """An event with its metadata (docs/reference/events.md, "Metadata")."""

    name: str
    args: tuple[Any, ...]
    offset: str | None
    rooms: tuple[str, ...]
    origin: str
    sender: dict[str, Any] | None
    stored: bool = True
    """False for an event that is in no history, such as a volatile one."""
    at: int | None = field(default=None, compare=False)
    """The server's timestamp in Unix milliseconds. `==` ignores it."""


@dataclass(frozen=True)
class Gap:
    """Events may be missing."""

    reason: str
    rooms: tuple[str, ...] = ()
    """Empty for a lost session, which affects only the events outside the rooms of `Client.join`."""
