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
import time
from collections.abc import Callable

from . import _library
from ._outbox import running

POLL_GAP_MAX_S = 1
"""A client on long-polling usually opens its next request within this time."""

_has_begun = False


class OpenRequests:
    """The WebSockets and the requests of long-polling that one manager's server is handling."""

    def __init__(self) -> None:
        # Adding to a set and removing from it are atomic, so threads need no lock.
        self._open: set[object] = set()
        self._is_stopping: Callable[[], bool] | None = None
        self._next_poll_by = 0.0

    def begin(self) -> object:
        _register_finalizer(os.getpid())
        self._is_stopping = self._is_stopping or _library.stop_check()
        self._open.add(request := object())
        return request

    def end(self, request: object, has_clients: Callable[[], bool]) -> bool:
        """Returns whether the request was the last one."""
        self._open.discard(request)
        if self._open:
            return False
        self._next_poll_by = time.monotonic() + POLL_GAP_MAX_S if has_clients() else 0.0
        return True

    @property
    def is_stopping(self) -> bool:
        return _has_begun or bool(self._is_stopping and self._is_stopping())

    @property
    def will_flush(self) -> bool:
        return bool(self._open) and self._exits_gracefully()

    def may_queue_soon(self) -> bool:
        """Stays true between two polls, so that a poll does not cost two publishes."""
        return (bool(self._open) or time.monotonic() < self._next_poll_by) and self._exits_gracefully()

    def _exits_gracefully(self) -> bool:
        """Without a handler, SIGTERM ends the process at once. Python does not know handlers in C."""
        return not self.is_stopping and callable(signal.getsignal(signal.SIGTERM))


@atexit.register
def _flush() -> None:
    global _has_begun
    if not _has_begun:
        _has_begun = True
        for outbox in running():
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
