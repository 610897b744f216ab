"""Queues events and gaps, runs their handlers one at a time, and saves the position after each.

A full inbox cannot stop reading, because a handler may be waiting for an acknowledgement. It discards further
events instead, without advancing its position. Once it is empty, the client reconnects and resumes there.
"""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from .._callbacks import resolve
from ._events import Event, Gap
from ._position import Position
from ._store import Store, save

# The approximate memory of a queued event in addition to its payload.
EVENT_OVERHEAD_BYTES = 1024
# After a slower handler or store, the connection may read ahead.
SLOW_STEP_S = 0.002
# The connection is idle if it has read no event in this many iterations of the event loop.
IDLE_ITERATIONS = 8

Reply = Callable[[object], Awaitable[None]]

_logger = logging.getLogger("roomcast.client")


class _Item(NamedTuple):
    position: Position
    handle: Callable[[], object] | None
    size: int = 0


class Inbox:
    def __init__(
        self, namespace: str, on_gap: Callable[[Gap], object], store: Store | None, bytes_max: float
    ) -> None:
        self.handlers: dict[str, Callable[[Event], object]] = {}
        self.received = self.handled = Position()
        self.discarding = False
        self.drained = asyncio.Event()
        self._namespace = namespace
        self._on_gap = on_gap
        self._store = store
        self._bytes_free = bytes_max
        self._queue = asyncio.Queue[_Item]()
        self._idle_iterations = 0
        self._stopping = False
        self._runs_handlers = True

    async def load(self) -> None:
        if self._store is None:
            return
        try:
            if (text := await resolve(self._store.load())) is not None:
                self.received = self.handled = Position.decode(text, self._namespace)
        except ValueError as error:
            raise ValueError(f"the position in {self._store!r} cannot be used: {error}") from error

    def advance(self, position: Position, gap: Gap | None = None) -> None:
        """The position is saved only after the gap is handled, so a crash cannot hide the gap."""
        self._put(_Item(position, partial(self._on_gap, gap) if gap else None))

    def add(self, event: Event, resume: str | None, reply: Reply | None, size: int) -> None:
        self._idle_iterations = 0
        self.discarding |= self._bytes_free <= 0
        if self.discarding:
            return
        position, is_new = self.received, True
        # An event that expects an acknowledgement is never replayed.
        if event.offset and not reply:
            # An unstored event can have `resume`, but it is not part of a replay.
            offset, resume = (event.offset, resume) if event.stored else (resume or event.offset, None)
            is_new = not resume or position.wants(offset, event.rooms)
            position = position.with_event(offset, resume, event.rooms)
            if rooms := position.incomplete_since(self.received):
                self.advance(self.received, Gap("incomplete", rooms))
        if event.rooms and position.leaving.issuperset(event.rooms) and not reply:
            is_new = False
        handle = partial(self._handle, event, reply) if is_new else None
        self._put(_Item(position, handle, size + EVENT_OVERHEAD_BYTES))

    def pass_notice(self, resume: str) -> None:
        """Moves the position past a notice that a resume would replay."""
        if not self.discarding:
            self.advance(replace(self.received, resume=resume))

    def resume(self) -> None:
        """Accepts events again, for a connection that starts at `received`."""
        self.discarding = False
        self.drained.clear()

    def stop(self, *, drain: bool = False) -> None:
        """Makes `run` return after the running handler, or with `drain` after all queued handlers."""
        self._runs_handlers &= drain
        self._stopping = True
        self.advance(self.received)

    async def run(self) -> None:
        while True:
            item = await self._queue.get()
            start = time.monotonic()
            if item.handle:
                if not self._runs_handlers:
                    return
                await resolve(item.handle())
            if self._store is not None:
                await save(self._store, item.position.encode(self._namespace))
            self.handled = item.position
            self._bytes_free += item.size
            if self._queue.empty():
                if self._stopping:
                    return
                if self.discarding:
                    self.drained.set()
            await self._let_connection_read(time.monotonic() - start)

    async def _let_connection_read(self, step_s: float) -> None:
        """Gives the connection as much time as the last step, which may have blocked the event loop.

        Reading from the socket takes several iterations of the loop. With a blocking step in each iteration,
        acknowledgements and heartbeats would wait until the whole backlog is handled.
        """
        await asyncio.sleep(0)
        deadline, self._idle_iterations = time.monotonic() + step_s, 0
        while (
            step_s > SLOW_STEP_S and self._idle_iterations < IDLE_ITERATIONS and time.monotonic() < deadline
        ):
            self._idle_iterations += 1
            await asyncio.sleep(0)

    def _put(self, item: _Item) -> None:
        self.received = item.position
        self._bytes_free -= item.size
        self._queue.put_nowait(item)

    async def _handle(self, event: Event, reply: Reply | None) -> None:
        """A failure at a client's event is a gap. If it stopped the reader, any user could block a room."""
        if not (handler := self.handlers.get(event.name) or self.handlers.get("*")):
            return
        try:
            result = await resolve(handler(event))
        except (Exception, asyncio.CancelledError):
            # A handler that awaits a cancelled task has failed. A cancellation of this task must end it.
            task = asyncio.current_task()
            if event.origin != "client" or (task and task.cancelling()):
                raise
            _logger.exception("the handler failed at a client's event %r (%s)", event.name, event.offset)
            await resolve(self._on_gap(Gap("handler_failed", event.rooms)))
        else:
            if reply:
                await reply(result)
