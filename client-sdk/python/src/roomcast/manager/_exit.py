"""Stores the queued messages before the process ends.

Most servers exit normally after SIGTERM, so an exit handler suffices. Python's default action skips exit
handlers, and Uvicorn ends with that action. In these two cases, the signal is deferred.
"""

import _thread
import atexit
import contextlib
import ctypes
import os
import signal
import time
from types import FrameType

from ._outbox import unflushed

SIGTERM_DELAY_MAX_S = 10
"""After this time, the signal takes effect although messages are queued."""

_has_begun = _is_deferring = False
# The handler that has replaced the default action, as Python and as the operating system know it.
_replacement: tuple[object, object] | None = None


def has_begun() -> bool:
    """From now on, no flush may follow, so each emit must wait until its message is stored."""
    return _has_begun


def defer_sigterm() -> None:
    """Leaves the handlers of applications and of other servers alone."""
    global _replacement
    previous, native = _handlers()
    is_default = previous == signal.SIG_DFL and not native
    if not is_default and getattr(previous, "__module__", None) != "uvicorn.server":
        return

    def handle(number: int, frame: FrameType | None) -> None:
        """Must not wait or lock, because it can interrupt an emit or gevent's hub."""
        global _has_begun, _is_deferring
        is_first, _has_begun = not _has_begun, True
        # A later handler may call this one, and must not get the signal twice.
        is_installed = signal.getsignal(number) is handle
        if is_installed and is_first and unflushed():
            _is_deferring = True
            _thread.start_new_thread(_flush_and_signal, ())
        elif _is_deferring:
            pass
        elif callable(previous):
            previous(number, frame)
        elif is_installed:
            signal.signal(number, signal.SIG_DFL)
            signal.raise_signal(number)

    # Only the main thread can set a handler.
    with contextlib.suppress(ValueError):
        signal.signal(signal.SIGTERM, handle)
        if is_default:
            _replacement = _handlers()


def _handlers() -> tuple[object, object]:
    """Python does not know the handlers that C code sets, such as those of uWSGI and gevent."""
    try:
        native = ctypes.PYFUNCTYPE(ctypes.c_void_p, ctypes.c_int)(("PyOS_getsig", ctypes.pythonapi))
    except AttributeError:
        return signal.getsignal(signal.SIGTERM), "unknown"
    return signal.getsignal(signal.SIGTERM), native(signal.SIGTERM)


def _flush_and_signal() -> None:
    global _is_deferring
    deadline = time.monotonic() + SIGTERM_DELAY_MAX_S
    try:
        for outbox in unflushed():
            outbox.flush_at_exit(deadline - time.monotonic())
    finally:
        # A greenlet survives a fork, but the child has not received the signal.
        if _is_deferring:
            _is_deferring = False
            os.kill(os.getpid(), signal.SIGTERM)


@atexit.register
def _flush() -> None:
    global _has_begun
    _has_begun = True
    for outbox in unflushed():
        outbox.flush_at_exit(None)


def _reset() -> None:
    """`multiprocessing` must be able to terminate a child that is busy in C code."""
    global _has_begun, _is_deferring
    _has_begun = _is_deferring = False
    if _replacement and _replacement == _handlers():
        signal.signal(signal.SIGTERM, signal.SIG_DFL)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_reset)
