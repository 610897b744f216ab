"""Publishes the messages of one process. Only one chunk is in flight, so a retry cannot reorder them.

An emit returns before its message is stored only while the other servers would notice a crash (`_crashes`).
"""

import logging
import os
import secrets
import threading
import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from typing import NamedTuple

from .._results import RoomcastError
from .._version import MISMATCH
from . import _crashes
from ._chunks import DROPPED, PING, Chunk
from ._connection import Channel, Connection

CHUNK_BYTES_MAX = 256 << 10
"""Halved until the nodes accept a chunk. The minimum fits the lowest `event_bytes_max`."""
CHUNK_BYTES_MIN = 256
SLOW_CHUNK_BYTES = 16 << 10
"""A larger chunk is also halved after a timeout, because a slow link may never carry a backlog's chunks."""
SMALL_CHUNKS_S = 60
"""The full size is tried again after this time, because the limit or the link may have changed."""
SLOW_CHUNK_S = 1
"""A smaller chunk that takes this long restarts that time, because the link is still slow."""
BACKPRESSURE_BYTES = 4 << 20
"""Above this backlog, an emit waits for the cluster, unless the outbox is stalled."""
BACKLOG_BYTES_MAX = 128 << 20
"""A message that does not fit is dropped, and the other processes see a gap."""
DELAY_REPORT_S = 30
"""An error is logged if messages wait this long while the cluster accepts some, as under a rate limit."""
LINGER_S = 0.2
"""The thread ends after this idle time, so an application need not close a manager.

While the process may queue, the thread stays, and checks that condition at this interval.
"""


class _Waiter(NamedTuple):
    position: int
    stored: Future[str]
    is_patient: bool
    """Whether it waits although the outbox is stalled."""


class Outbox:
    def __init__(self, channel: Channel, logger: logging.Logger, may_queue: Callable[[], bool]) -> None:
        self.sender = secrets.token_urlsafe(15)
        self._pid = os.getpid()
        self._namespace = channel.namespace
        self._logger = logger
        self._may_queue = may_queue
        self._connection = Connection(channel, logger, "publishing to")
        self._chunk_bytes, self._small_until = CHUNK_BYTES_MAX, 0.0
        # Outlives the thread, so that a delayed attempt and its retry have the same idempotency key.
        self._in_flight: Chunk | None = None
        # A stream position, and the time at which it had been queued.
        self._timed = 0, 0.0
        self._sent_at = 0.0
        # Guards all the fields after it.
        self._changed = threading.Condition()
        self._backlog = bytearray()
        # The stream position of the backlog's first byte.
        self._position = 0
        self._starts_line = True
        self._last_message_end = 0
        self._promised_end = 0
        # The `may_queue` of the last stored chunk, and of the last chunk that was sent.
        self._stored_mark = self._sent_mark = False
        self._is_dropping = False
        self._waiters: deque[_Waiter] = deque()

    @property
    def is_stalled(self) -> bool:
        return self._connection.stall is not None

    @property
    def is_down(self) -> bool:
        return self._connection.is_down

    @property
    def is_congested(self) -> bool:
        return len(self._backlog) > BACKPRESSURE_BYTES

    @property
    def is_unflushed(self) -> bool:
        return self._position < self._last_message_end

    @property
    def is_inherited(self) -> bool:
        return self._pid != os.getpid()

    @property
    def _is_watched(self) -> bool:
        """Whether the other servers may take this process's silence for a crash."""
        return self._stored_mark or self._sent_mark

    def announce(self) -> None:
        """Tells the other servers in the background that this process may queue."""
        if not self._sent_mark and self._may_queue():
            with self._changed:
                self._backlog += b"" if self._backlog else PING + b"\n"
            self._wake()

    def put(self, message: bytes) -> None:
        """Queues a line, or raises if the backlog is full."""
        with self._changed:
            if len(self._backlog) + len(message) > BACKLOG_BYTES_MAX:
                self.drop()
                text = f"the message was dropped, because the backlog has reached {BACKLOG_BYTES_MAX} bytes"
                raise RoomcastError("backlog_full", text)
            self._backlog += message + b"\n"
            self._is_dropping = False
            self._last_message_end = self._position + len(self._backlog)
        self._wake()

    def drop(self) -> None:
        """Makes the other processes see a gap in place of a message."""
        with self._changed:
            if not self._is_dropping:
                self._backlog += DROPPED + b"\n"
                self._last_message_end = self._position + len(self._backlog)
                self._is_dropping = True
        self._wake()

    def ping(self) -> Future[str]:
        """The result is an offset that was committed after this call."""
        with self._changed:
            self._backlog += PING + b"\n"
            stored = self._watch(is_patient=True)
        self._wake()
        return stored

    def flush(self, *, is_patient: bool = False) -> Future[str] | None:
        """Completes when the queued messages are stored. They stay queued if it fails.

        A process that has stopped queueing also waits until the other servers can know that.
        """
        with self._changed:
            if self._is_watched and not self._may_queue():
                self._backlog += PING + b"\n"
                self._last_message_end = self._position + len(self._backlog)
            if self._position >= self._last_message_end:
                return None
            stored = self._watch(is_patient=is_patient)
        self._wake()
        return stored

    def promise(self) -> bool:
        """Returns whether a caller may leave the messages so far in the queue, and notes that it does."""
        with self._changed:
            if is_announced := self._stored_mark and self._sent_mark:
                self._promised_end = self._last_message_end
            return is_announced

    def flush_at_exit(self) -> None:
        """Only promised messages delay an exit in an outage. The host may need a new worker."""
        try:
            if stored := self.flush(is_patient=self._position < self._promised_end):
                stored.result()
        except RoomcastError as error:
            self.log_loss(error)

    def log_loss(self, cause: object) -> None:
        text = "roomcast: the process exits with %d bytes of messages that may be lost: %s"
        self._logger.error(text, len(self._backlog), cause)

    def _watch(self, *, is_patient: bool) -> Future[str]:
        stored: Future[str] = Future()
        # A cancelled asyncio task must not cancel this future.
        stored.set_running_or_notify_cancel()
        if not is_patient and (stall := self._connection.stall):
            stored.set_exception(_still_queued(stall))
        else:
            self._waiters.append(_Waiter(self._position + len(self._backlog), stored, is_patient))
        return stored

    def _wake(self) -> None:
        with self._changed:
            self._changed.notify()
            if self in _RUNNING:
                return
            _RUNNING.add(self)
        try:
            threading.Thread(target=self._run, name="roomcast-outbox", daemon=True).start()
        except RuntimeError:
            # From Python 3.12, an exit handler cannot start a thread.
            self._run(gives_up=True)

    def _run(self, *, gives_up: bool = False) -> None:
        # A greenlet can be forked while it waits for the next chunk.
        while (chunk := self._in_flight or self._next_chunk()) and not self._connection.stopped:
            self._in_flight, started_at = chunk, time.monotonic()
            try:
                offset = self._connection.post("/v1/publish", chunk.to_publish(self._namespace))["offset"]
            except Exception as cause:  # noqa: BLE001 - the token function can raise anything
                if getattr(cause, "code", None) == "too_large" and len(chunk.data) > CHUNK_BYTES_MIN:
                    self._connection.close()
                    self._halve(chunk)
                    continue
                if isinstance(cause, TimeoutError) and len(chunk.data) > SLOW_CHUNK_BYTES:
                    self._halve(chunk)
                if not self._retries(self._connection.failed(cause), gives_up=gives_up):
                    return
            else:
                self._connection.succeeded()
                if started_at + SLOW_CHUNK_S < (now := time.monotonic()) < self._small_until:
                    self._small_until = now + SMALL_CHUNKS_S
                self._advance(chunk, offset)
                self._in_flight = None
                self._report_delay()

    def _halve(self, chunk: Chunk) -> None:
        """The readers skip what an earlier attempt has already delivered."""
        self._chunk_bytes, self._in_flight = len(chunk.data) // 2, None
        self._small_until = time.monotonic() + SMALL_CHUNKS_S

    def _report_delay(self) -> None:
        (position, queued_at), now = self._timed, time.monotonic()
        is_late = self._position < position and now - queued_at >= DELAY_REPORT_S
        if is_late:
            text = "roomcast: messages for %s have waited %d seconds, and %d bytes are queued"
            self._logger.error(text, self._namespace, now - queued_at, len(self._backlog))
        if is_late or self._position >= position:
            self._timed = self._position + len(self._backlog), now

    def _retries(self, error: RoomcastError, *, gives_up: bool) -> bool:
        """Releases the waiters of a stalled outbox, and pauses. A ping is retried only if it is needed."""
        with self._changed:
            waiters, self._waiters = self._waiters, deque()
            for waiter in waiters:
                if self.is_down if waiter.is_patient else self.is_stalled:
                    waiter.stored.set_exception(_still_queued(error))
                else:
                    self._waiters.append(waiter)
        self._connection.pause(error)
        with self._changed:
            is_needed = self.is_unflushed or self._is_watched
            if self._waiters or (is_needed and not gives_up):
                return True
            _RUNNING.discard(self)
            return False

    def _next_chunk(self) -> Chunk | None:
        with self._changed:
            while not self._changed.wait_for(lambda: self._backlog, LINGER_S):
                if not self._is_watched:
                    _RUNNING.discard(self)
                    return None
                if not self._may_queue() or time.monotonic() - self._sent_at >= _crashes.HEARTBEAT_S:
                    self._backlog += PING + b"\n"
            size = self._chunk_bytes if time.monotonic() < self._small_until else CHUNK_BYTES_MAX
            data = bytes(self._backlog[:size])
            self._sent_mark = self._may_queue() or self._position + len(data) < self._promised_end
            self._sent_at = time.monotonic()
            return Chunk(self.sender, self._position, self._starts_line, data, self._sent_mark)

    def _advance(self, chunk: Chunk, offset: str) -> None:
        with self._changed:
            del self._backlog[: len(chunk.data)]
            self._position += len(chunk.data)
            self._stored_mark = chunk.may_queue
            self._starts_line = chunk.data.endswith(b"\n")
            while self._waiters and self._waiters[0].position <= self._position:
                self._waiters.popleft().stored.set_result(offset)


def _still_queued(error: RoomcastError) -> RoomcastError:
    if error.code == MISMATCH:
        return RoomcastError(error.code, error.message)
    text = f"{error.message} (the messages stay queued and are retried)"
    return RoomcastError(error.code, text, reason=error.reason)


_RUNNING: set[Outbox] = set()


def running() -> list[Outbox]:
    return [outbox for outbox in _RUNNING.copy() if not outbox.is_inherited]
