"""Decides whether a process may queue messages, and stores its queues before it exits.

A host that stops gracefully lets its open requests finish. Most hosts then run exit handlers, but Uvicorn
does not. A process therefore queues messages only while it has an open request of Socket.IO, and its last
such request ends only after the queue is stored. The exit handlers serve hosts that abandon WebSockets.
A host can also kill a process whose clients stay, so nothing is queued once it is known to be stopping.
"""

import atexit
import functools
import multiprocessing.util
import os
import signal
from collections.abc import Callable

from . import _library
from ._outbox import unflushed

_has_begun = False


class OpenRequests:
    """The WebSockets and the requests of long-polling that one manager's server is handling."""

    def __init__(self) -> None:
        # Adding to a set and removing from it are atomic, so threads need no lock.
        self._open: set[object] = set()
        self._is_stopping: Callable[[], bool] | None = None

    def begin(self) -> object:
        _register_finalizer(os.getpid())
        self._is_stopping = self._is_stopping or _library.stop_check()
        self._open.add(request := object())
        return request

    def end(self, request: object) -> bool:
        """Returns whether the request was the last one."""
        self._open.discard(request)
        return not self._open

    @property
    def is_stopping(self) -> bool:
        return _has_begun or bool(self._is_stopping and self._is_stopping())

    @property
    def will_flush(self) -> bool:
        """Without a handler, SIGTERM ends the process at once. Python does not know handlers in C."""
        return bool(self._open) and not self.is_stopping and callable(signal.getsignal(signal.SIGTERM))


@atexit.register
def _flush() -> None:
    global _has_begun
    if not _has_begun:
        _has_begun = True
        for outbox in unflushed():
            outbox.flush_at_exit()


@functools.cache
def _register_finalizer(pid: int) -> None:
    """A process of `multiprocessing`, such as Granian's worker, skips `atexit` and inherits no finalizer."""
    multiprocessing.util.Finalize(None, _flush, exitpriority=0)


def _reset() -> None:
    global _has_begun
    _has_begun = False


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_reset)
