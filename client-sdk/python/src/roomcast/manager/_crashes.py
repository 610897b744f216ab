"""Notices that another server has vanished while it may have had messages in its queue.

A server marks its chunks with `may_queue` before its first emit returns early, and sends heartbeats until it
has stored a chunk without that mark. Silence after a marked chunk therefore means that messages may be lost.

Silence is measured in the log's time, so a slow reader accuses no sender. A long pause between two events
counts only in part, because no sender can be heard while the whole cluster is down.
"""

from collections import OrderedDict

from ._chunks import Chunk

HEARTBEAT_S = 3
"""A server that starts to read learns of the other servers within this time."""
SENDER_SILENCE_MAX_S = 30
"""Outlasts an election, and a sender's attempts at several hung nodes."""
PAUSE_MAX_S = 5
"""Exceeds the time between two pings of an idle reader."""


class CrashDetector:
    def __init__(self) -> None:
        self._clock_s = 0.0
        self._last_at_ms: int | None = None
        # When each sender that may queue was last heard, oldest first. Silence removes a sender.
        self._heard_at: OrderedDict[str, float] = OrderedDict()

    def add(self, chunk: Chunk, at_ms: int) -> bool:
        """Takes each chunk of the channel with its timestamp. Returns whether a sender has vanished."""
        if self._last_at_ms is not None:
            self._clock_s += min(max(at_ms - self._last_at_ms, 0) / 1000, PAUSE_MAX_S)
        self._last_at_ms = at_ms
        self._heard_at.pop(chunk.sender, None)
        if chunk.may_queue:
            self._heard_at[chunk.sender] = self._clock_s
        if self._longest_silence_s() <= SENDER_SILENCE_MAX_S:
            return False
        # The workers of a failed machine sent their last heartbeats at different times, but cause one gap.
        while self._longest_silence_s() > SENDER_SILENCE_MAX_S / 2:
            self._heard_at.popitem(last=False)
        return True

    def _longest_silence_s(self) -> float:
        return self._clock_s - next(iter(self._heard_at.values()), self._clock_s)
