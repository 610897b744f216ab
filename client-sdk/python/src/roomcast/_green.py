"""Keeps gRPC's blocking calls from stalling the other greenlets of a gevent or eventlet worker.

Monkey-patching cannot reach a wait in C code, so such a call runs in a native thread. It does replace the
locks in gRPC's Python code, and those no longer work between native threads. Therefore, two calls must never
use one channel at the same time.
"""

import contextlib
import importlib
import os
import sys
from collections.abc import Callable
from typing import Any, cast

from ._callbacks import T

# Further calls wait in their greenlets.
THREADS_MAX = 20


def library() -> str | None:
    """Names the library that has patched this process. A worker may do so long after the import."""
    if (monkey := sys.modules.get("gevent.monkey")) and monkey.is_module_patched("socket"):
        return "gevent"
    if (patcher := sys.modules.get("eventlet.patcher")) and patcher.is_monkey_patched("socket"):
        return "eventlet"
    return None


def call(function: Callable[[], T]) -> T:
    """Blocks only the calling greenlet or thread. The function must neither log nor call the application."""
    if not (name := library()):
        return function()

    def outcome() -> tuple[T | None, Exception | None]:
        """The thread would print an exception."""
        try:
            return function(), None
        except Exception as error:  # noqa: BLE001 - raised again in the caller
            return None, error

    _restore_global_lock(name)
    result, error = _in_gevent(outcome) if name == "gevent" else _in_eventlet(outcome)
    if error is not None:
        raise error
    return cast(T, result)


def _of_hub(hub: Any, create: Callable[[], T]) -> T:
    """Returns a value that exists once per hub and process, because threads do not survive a fork."""
    values: dict[int, T] = vars(hub).setdefault("roomcast_threads", {})
    if os.getpid() not in values:
        values[os.getpid()] = create()
    return values[os.getpid()]


def _in_gevent(function: Callable[[], T]) -> T:
    """The hub's own pool must stay free for DNS queries."""
    hub, module = sys.modules["gevent"].get_hub(), importlib.import_module("gevent.threadpool")
    return cast(T, _of_hub(hub, lambda: module.ThreadPool(THREADS_MAX, hub)).apply(function))


def _in_eventlet(function: Callable[[], T]) -> T:
    """eventlet has only one pool, which hangs after a fork. Each call therefore starts a thread."""
    eventlet, results = sys.modules["eventlet"], []

    def work(end: Any) -> None:
        with end, contextlib.suppress(OSError):
            results.append(function())
            end.send(b".")

    with _of_hub(eventlet.hubs.get_hub(), lambda: eventlet.Semaphore(THREADS_MAX)):
        near, far = eventlet.patcher.original("socket").socketpair()
        with contextlib.closing(eventlet.greenio.GreenSocket(near)) as done:
            done.settimeout(None)
            eventlet.patcher.original("_thread").start_new_thread(work, (far,))
            done.recv(1)
    return results[0]


def _restore_global_lock(name: str) -> None:
    """The calls of all channels briefly hold one lock, which must be a native one."""
    module: Any = sys.modules.get("grpc._observability")
    if hasattr(module, "_plugin_lock") and type(module._plugin_lock).__module__ != "_thread":
        if name == "gevent":
            module._plugin_lock = sys.modules["gevent.monkey"].get_original("_thread", "RLock")()
        else:
            module._plugin_lock = sys.modules["eventlet.patcher"].original("_thread").RLock()
