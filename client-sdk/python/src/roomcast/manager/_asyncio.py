"""The manager for asyncio. Two threads do its network calls, so they never block the event loop."""

import asyncio
import contextlib
import os
import threading
from collections.abc import AsyncIterator
from typing import Any

from socketio.async_pubsub_manager import AsyncPubSubManager

from . import _exit
from ._base import CONNECT_WAIT_MAX_S, Base, Message
from ._chunks import MessagesLost
from ._follower import Batch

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
            _exit.defer_sigterm()
            super().initialize()
            self._listening[pid] = asyncio.Event()
            self.thread.add_done_callback(lambda _: self._listening.pop(pid))

    async def pre_connect(self, eio_sid: str, namespace: str) -> Any:
        """Admits a client only after this process has started to read the channel."""
        self.initialize()
        if not self.write_only:
            try:
                async with asyncio.timeout(CONNECT_WAIT_MAX_S):
                    await self._listening[os.getpid()].wait()
            except TimeoutError:
                self._log_not_listening()
                await self._close_transport(eio_sid)
        return await super().pre_connect(eio_sid, namespace) if eio_sid in self.server.environ else None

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
                    await asyncio.gather(*map(self._close_transport, self.server.eio.sockets))
                else:
                    self._listening[os.getpid()].set()
                    for message in self._decode(batch):
                        yield message
                slots.release()
        finally:
            follower.stop()
            slots.release()

    async def _close_transport(self, eio_sid: str) -> None:
        """Unlike after a disconnect, the client reconnects automatically."""
        if socket := self.server.eio.sockets.get(eio_sid):
            await socket.close(wait=False, abort=True, reason=self.server.reason.TRANSPORT_ERROR)
            # This ends the WebSocket or the pending poll.
            socket.queue.put_nowait(None)
