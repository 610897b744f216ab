"""The manager for threads, gevent and eventlet."""

import contextlib
import importlib
import os
import threading
import time
from collections.abc import Iterator
from typing import Any

from .._results import RoomcastError
from . import _library
from ._base import Base
from ._chunks import MessagesLost
from ._library import Message, PubSubManager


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
            super().initialize()

    def emit(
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
        return super().emit(event, data, namespace, room, skip_sid, callback, **options)

    def pre_connect(self, eio_sid: str, namespace: str) -> Any:
        return super().pre_connect(eio_sid, namespace) if self._admits(eio_sid) else None

    def connect(self, sid: str, namespace: str) -> Any:
        return super().connect(sid, namespace) if _library.HAS_PRE_CONNECT or self._admits(sid) else None

    def _admits(self, eio_sid: str) -> bool:
        """Admits a client only after this process has started to read the channel."""
        self.initialize()
        if not self.write_only:
            listening = self._listening[os.getpid()]
            if not (listening.is_set() or any(map(listening.wait, self._admission_waits()))):
                self._log_not_listening()
                _library.close_transport(self.server, eio_sid)
        return _library.is_open(self.server, eio_sid)

    def _tracked(self, handle_request: Any) -> Any:
        def handle(*args: object, **options: object) -> Any:
            request = self._begin_request()
            try:
                return handle_request(*args, **options)
            finally:
                # The outbox logs a failure.
                with contextlib.suppress(RoomcastError):
                    if self._end_request(request):
                        self.flush()

        return handle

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
                for eio_sid in _library.transports(self.server):
                    _library.close_transport(self.server, eio_sid)
            else:
                listening.set()
                yield from self._decode(batch)
            # A socket with pending data does not switch greenlets.
            time.sleep(0)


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
