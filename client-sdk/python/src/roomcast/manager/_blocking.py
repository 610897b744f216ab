"""The manager for threads, gevent and eventlet."""

import importlib
import os
import threading
import time
from collections.abc import Iterator
from typing import Any

from socketio import PubSubManager

from . import _exit
from ._base import CONNECT_WAIT_MAX_S, Base, Message
from ._chunks import MessagesLost


class RoomcastManager(Base[threading.Event], PubSubManager):  # type: ignore[misc]
    """Replaces `socketio.RedisManager`. Threads can share it, and it can be created before a fork."""

    def flush(self) -> None:
        """Waits until the cluster has stored this process's messages, or raises `RoomcastError`."""
        if stored := self._outbox.flush():
            stored.result()

    def initialize(self) -> None:
        _require_monkey_patching(self.server.async_mode)
        listening = threading.Event()
        if not self.write_only and self._listening.setdefault(os.getpid(), listening) is listening:
            _exit.defer_sigterm()
            super().initialize()

    def pre_connect(self, eio_sid: str, namespace: str) -> Any:
        """Admits a client only after this process has started to read the channel."""
        self.initialize()
        if not self.write_only and not self._listening[os.getpid()].wait(CONNECT_WAIT_MAX_S):
            self._log_not_listening()
            self._close_transport(eio_sid)
        return super().pre_connect(eio_sid, namespace) if eio_sid in self.server.environ else None

    def _publish(self, data: Message) -> None:
        with self._reporting(data):
            if stored := self._send(data):
                stored.result()
        # A loop of emits must let the outbox and other greenlets run.
        time.sleep(0)

    def _listen(self) -> Iterator[Message]:
        listening = self._listening[os.getpid()]
        for batch in self._follower().batches():
            if isinstance(batch, MessagesLost):
                for eio_sid in list(self.server.eio.sockets):
                    self._close_transport(eio_sid)
            else:
                listening.set()
                yield from self._decode(batch)
            # A socket with pending data does not switch greenlets.
            time.sleep(0)

    def _close_transport(self, eio_sid: str) -> None:
        """Unlike after a disconnect, the client reconnects automatically."""
        if socket := self.server.eio.sockets.get(eio_sid):
            socket.close(wait=False, abort=True, reason=self.server.reason.TRANSPORT_ERROR)


def _require_monkey_patching(async_mode: str) -> None:
    if async_mode == "eventlet":
        is_patched, threads = importlib.import_module("eventlet.patcher").is_monkey_patched, "thread"
    elif "gevent" in async_mode:
        is_patched, threads = importlib.import_module("gevent.monkey").is_module_patched, "threading"
    else:
        return
    if not all(map(is_patched, ("socket", "time", threads))):
        raise RuntimeError(
            f"with {async_mode}, RoomcastManager needs monkey patched sockets, time and threads"
        )
