"""The format of the channel's events.

Each process sends one stream of bytes, with one message per line. An event carries a chunk of that stream, so
small messages share an event and a large message spans several. The position of a chunk exposes a loss, and
also a duplicate that has outlived its idempotency key.
"""

import base64
from collections import OrderedDict
from dataclasses import dataclass
from typing import Any, Self

EVENT = "chunk"
AUTHOR = "python-socketio"
"""Only the API can name a sender without a socket, so a backend or webhook cannot relay a forged chunk."""

PING = b"ping"
"""A line that only tests the way through the cluster, or carries its chunk's `may_queue`."""
DROPPED = b"dropped"
"""A line in place of messages that were too large, or did not fit in their sender's backlog."""

SENDERS_MAX = 65_536
"""Beyond this number, a reader forgets the position of the sender that has been silent longest."""
UNFINISHED_BYTES_MAX = 256 << 20
"""Beyond this size, a reader discards the oldest unfinished message. Its next chunk causes a gap."""


class MessagesLost(Exception):
    """The reader has missed messages. The text gives the cause."""


@dataclass(frozen=True)
class Chunk:
    sender: str
    position: int
    starts_line: bool
    data: bytes
    may_queue: bool = False
    """Whether the sender may hold later messages whose emits have returned."""

    def to_publish(self, namespace: str) -> dict[str, object]:
        return {
            "namespace": namespace,
            # A client cannot guess this random name, so it can neither join the room nor read its history.
            "rooms": [self.sender],
            "event": EVENT,
            "sender": {"identity": AUTHOR},
            "args": [self.position, self.starts_line, self.may_queue, {"_placeholder": True, "num": 0}],
            "attachments": [base64.b64encode(self.data).decode()],
            "key": f"{self.sender}-{self.position}-{len(self.data)}-{self.may_queue:d}",
        }

    @classmethod
    def from_event(cls, event: dict[str, Any]) -> Self | None:
        """Returns None for an event of a client, a backend or another program."""
        match event:
            case {
                "origin": "server",
                "sender": {"identity": identity} as author,
                "event": name,
                "rooms": [sender],
                "args": [int(position), bool(starts_line), may_queue, *_],
                "attachments": [data],
            } if (name, identity) == (EVENT, AUTHOR) and not author.get("id"):
                return cls(sender, position, starts_line, base64.b64decode(data), may_queue is True)
        return None


class Assembler:
    """Turns the chunks of all senders into messages."""

    def __init__(self) -> None:
        # Each sender's next position, and whether its current line began before this reader did.
        self._senders: OrderedDict[str, tuple[int, bool]] = OrderedDict()
        self._unfinished: dict[str, bytearray] = {}

    def add(self, chunk: Chunk) -> list[bytes]:
        """Returns the messages that the chunk completes, or raises `MessagesLost`."""
        sender = chunk.sender
        position, skips_line = self._senders.get(sender, (chunk.position, not chunk.starts_line))
        if chunk.position > position:
            raise MessagesLost("a part of another process's messages is missing")
        data = chunk.data[position - chunk.position :]
        *lines, rest = data.split(b"\n")
        unfinished = self._unfinished.pop(sender, bytearray())
        if lines:
            lines[:1] = [] if skips_line else [bytes(unfinished) + lines[0]]
            unfinished, skips_line = bytearray(), False
        unfinished += rest
        if unfinished:
            self._unfinished[sender] = unfinished
        self._senders[sender] = (position + len(data), skips_line)
        self._senders.move_to_end(sender)
        self._trim()
        if DROPPED in lines:
            raise MessagesLost("another process has dropped a message")
        return [line for line in lines if line != PING]

    def _trim(self) -> None:
        if len(self._senders) > SENDERS_MAX:
            self._unfinished.pop(self._senders.popitem(last=False)[0], None)
        while sum(map(len, self._unfinished.values())) > UNFINISHED_BYTES_MAX:
            oldest = next(iter(self._unfinished))
            position, skips_line = self._senders[oldest]
            self._senders[oldest] = (position - len(self._unfinished.pop(oldest)), skips_line)
