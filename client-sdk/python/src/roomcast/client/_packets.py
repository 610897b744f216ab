"""Encodes and decodes the packets of Socket.IO."""

import enum
import json
import re
from dataclasses import dataclass, field
from typing import Any

from .. import _payload
from ._socket import Frame

# A node closes the connection if a packet has more.
ATTACHMENTS_MAX = 10

_HEADER = re.compile(r"([0-6])(?:([0-9]+)-)?(?:/[^,]*,?)?([0-9]+)?")


class Kind(enum.IntEnum):
    CONNECT = 0
    DISCONNECT = 1
    EVENT = 2
    ACK = 3
    CONNECT_ERROR = 4
    BINARY_EVENT = 5
    BINARY_ACK = 6


_BINARY = {Kind.EVENT: Kind.BINARY_EVENT, Kind.ACK: Kind.BINARY_ACK}


def encode(
    kind: Kind, namespace: str, data: object, ack_id: int | None, default: _payload.Default | None
) -> list[Frame]:
    text, attachments = ("", []) if data is None else _payload.detach(data, default)
    header = str(kind.value)
    if count := len(attachments):
        if kind not in _BINARY:
            raise ValueError("auth contains bytes; expected only JSON values")
        if count > ATTACHMENTS_MAX:
            raise ValueError(f"the arguments have {count} binary values; expected at most {ATTACHMENTS_MAX}")
        header = f"{_BINARY[kind].value}{count}-"
    header += "" if namespace == "/" else f"{namespace},"
    return [f"{header}{'' if ack_id is None else ack_id}{text}", *attachments]


@dataclass
class Received:
    """A packet whose attachments may still be arriving."""

    kind: Kind
    ack_id: int | None
    text: str
    attachment_count: int
    attachments: list[bytes] = field(default_factory=list)

    @classmethod
    def parse(cls, frame: Frame) -> "Received":
        if not isinstance(frame, str) or not (header := _HEADER.match(frame)):
            raise ValueError(f"a packet starts with {frame[:20]!r}")
        kind, count, ack_id = header.groups()
        return cls(Kind(int(kind)), int(ack_id) if ack_id else None, frame[header.end() :], int(count or 0))

    def attach(self, frame: Frame) -> None:
        if not isinstance(frame, bytes):
            raise TypeError("a packet lacks an attachment")
        self.attachments.append(frame)

    @property
    def is_complete(self) -> bool:
        return len(self.attachments) == self.attachment_count

    @property
    def size(self) -> int:
        return len(self.text) + sum(map(len, self.attachments))

    def data(self) -> Any:
        hook = _payload.attachment_hook(self.attachments)
        return json.loads(self.text or "null", object_hook=hook, parse_int=_integer)


def _integer(text: str) -> float:
    """Python limits the digits of an integer. A publisher must not be able to stop a client that way."""
    try:
        return int(text)
    except ValueError:
        return float(text)
