"""The manager for asyncio. Two threads do its network calls, so they never block the event loop."""

import asyncio
import contextlib
import os
import threading
from collections.abc import AsyncIterator
from functools import partial
from typing import Any

from .._results import RoomcastError
from . import _library
from ._base import Base
from ._chunks import MessagesLost
from ._follower import Batch
from ._library import AsyncPubSubManager, Message

READ_AHEAD_BATCHES_MAX = 2
"""Further messages wait in the cluster until the event loop has caught up."""


class AsyncRoomcastManager(Base[asyncio.Event], AsyncPubSubManager):  # type: ignore[misc]
    """Replaces `socketio.AsyncRedisManager`. With `write_only`, several event loops can share it."""

    async def flush(self) -> None:
        """Waits until the cluster has stored this process's messages, or raises `RoomcastError`."""
        if stored := self._outbox.flush():
            await asyncio.wrap_future(stored)

    def initialize(self) -> None:
        if not self.write_only and (pid := os.getpid()) not in self._listening:
            super().initialize()
            self._listening[pid] = asyncio.Event()
            _library.reader(self).add_done_callback(lambda _: self._listening.pop(pid))

    async def emit(
        self,
        event: str,
        data: Any,
        namespace: str | None = None,
        room: Any = None,
        skip_sid: Any = None,
        callback: Any = None,
        to: Any = None,
        **options: Any,
    ) -> Any:
        """Early versions of python-socketio 5.11 ignore `to`, and would send the event to every client."""
        room = _library.recipients(to, room, namespace)
        return await super().emit(event, data, namespace, room, skip_sid, callback, **options)

    async def pre_connect(self, eio_sid: str, namespace: str) -> Any:
        return await super().pre_connect(eio_sid, namespace) if await self._admits(eio_sid) else None

    async def connect(self, sid: str, namespace: str) -> Any:
        is_admitted = _library.HAS_PRE_CONNECT or await self._admits(sid)
        return await super().connect(sid, namespace) if is_admitted else None

    async def _admits(self, eio_sid: str) -> bool:
        """Admits a client only after this process has started to read the channel."""
        self.initialize()
        if not self.write_only:
            listening, waits = self._listening[os.getpid()], self._admission_waits()
            while not listening.is_set() and (seconds := next(waits, None)):
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(listening.wait(), seconds)
            if not listening.is_set():
                self._log_not_listening()
                await _library.close_async_transport(self.server, eio_sid)
        return _library.is_open(self.server, eio_sid)

    def _tracked(self, handle_request: Any) -> Any:
        async def handle(*args: object, **options: object) -> Any:
            request = self._begin_request()
            try:
                return await handle_request(*args, **options)
            finally:
                if self._end_request(request):
                    await self._flush_after_last_request()

        return handle

    async def _flush_after_last_request(self) -> None:
        outbox, task = self._outbox, asyncio.current_task()
        # ASGI has already sent the response, so its wait delays no client.
        stored = outbox.flush(is_patient=self.server.async_mode == "asgi" and not outbox.is_down)
        try:
            if stored and not (task and task.cancelling()):
                with contextlib.suppress(RoomcastError):
                    await asyncio.wrap_future(stored)
        finally:
            # Uvicorn runs no exit handler that could report this.
            if stored and self._requests.is_stopping and (not stored.done() or stored.exception()):
                outbox.log_loss("the host has stopped before a node stored them")

    async def _publish(self, data: Message) -> None:
        with self._reporting(data):
            if stored := self._send(data):
                await asyncio.wrap_future(stored)
        # A loop of emits must let other tasks run.
        await asyncio.sleep(0)

    async def _listen(self) -> AsyncIterator[Message]:
        loop, follower = asyncio.get_running_loop(), self._follower()
        batches: asyncio.Queue[Batch] = asyncio.Queue()
        slots = threading.Semaphore(READ_AHEAD_BATCHES_MAX)

        def read() -> None:
            # A closed event loop raises RuntimeError.
            with contextlib.suppress(RuntimeError):
                for batch in follower.batches():
                    slots.acquire()
                    loop.call_soon_threadsafe(batches.put_nowait, batch)

        threading.Thread(target=read, name="roomcast-follower", daemon=True).start()
        try:
            while True:
                batch = await batches.get()
                if isinstance(batch, MessagesLost):
                    close = partial(_library.close_async_transport, self.server)
                    await asyncio.gather(*map(close, _library.transports(self.server)))
                else:
                    self._listening[os.getpid()].set()
                    for message in self._decode(batch):
                        yield message
                slots.release()
        finally:
            follower.stop()
            slots.release()
