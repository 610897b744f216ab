"""Keeps gRPC's blocking calls from stalling the other greenlets of a gevent or eventlet worker.

Monkey-patching cannot reach a wait in C code, so such a call runs in a native thread. It does replace the
locks in gRPC's Python code, and those no longer work between native threads. Therefore, two calls must never
use one channel at the same time.
"""

import importlib
import sys
from collections.abc import Callable
from typing import Any, cast

from ._callbacks import T

# Further calls wait in their greenlets. eventlet's limit is EVENTLET_THREADPOOL_SIZE, with the same default.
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
        """The pools would print an exception."""
        try:
            return function(), None
        except Exception as error:  # noqa: BLE001 - raised again in the caller
            return None, error

    _restore_global_lock(name)
    run = _gevent_pool().apply if name == "gevent" else importlib.import_module("eventlet.tpool").execute
    result, error = run(outcome)
    if error is not None:
        raise error
    return cast(T, result)


def _gevent_pool() -> Any:
    """The hub's own pool must stay free for DNS queries. A pool replaces its threads after a fork."""
    hub = sys.modules["gevent"].get_hub()
    if not hasattr(hub, "roomcast_pool"):
        hub.roomcast_pool = importlib.import_module("gevent.threadpool").ThreadPool(THREADS_MAX, hub)
    return hub.roomcast_pool


def _restore_global_lock(name: str) -> None:
    """The calls of all channels briefly hold one lock, which must be a native one."""
    module: Any = sys.modules.get("grpc._observability")
    if hasattr(module, "_plugin_lock") and type(module._plugin_lock).__module__ != "_thread":
        if name == "gevent":
            module._plugin_lock = sys.modules["gevent.monkey"].get_original("_thread", "RLock")()
        else:
            module._plugin_lock = sys.modules["eventlet.patcher"].original("_thread").RLock()
