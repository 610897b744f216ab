"""The connections of a publisher. They belong to a process, and to no caller's thread, task or event loop."""

import asyncio
import contextlib
import http.client
import importlib
import math
import os
import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from typing import Any, TypeVar

from . import _http
from ._endpoints import Endpoints
from ._results import RoomcastError

CONNECTIONS_MAX = 64
"""A node runs this many requests of a limited token. Further publishes wait for a connection."""

_Result = TypeVar("_Result")


class Busy(RoomcastError):
    def __init__(self) -> None:
        text = f"the event was not sent, because {CONNECTIONS_MAX} earlier publishes still wait for a node"
        super().__init__("unavailable", text)


def _green_semaphore() -> Any:
    """Returns None unless gevent or eventlet has patched this process, which can follow the import."""
    if (monkey := sys.modules.get("gevent.monkey")) and monkey.is_module_patched("socket"):
        return importlib.import_module("gevent.lock").Semaphore
    if (patcher := sys.modules.get("eventlet.patcher")) and patcher.is_monkey_patched("socket"):
        return sys.modules["eventlet"].Semaphore
    return None


def owner() -> tuple[int, int]:
    """A forked process needs its own pool. So does each native thread whose sockets are patched."""
    return os.getpid(), threading.get_native_id() if _green_semaphore() else 0


class Pool:
    def __init__(self, endpoints: Endpoints) -> None:
        self._endpoints = endpoints
        self._slots = (_green_semaphore() or threading.Semaphore)(CONNECTIONS_MAX)
        # Taking and adding are atomic, so threads need no lock.
        self._idle: deque[tuple[str, float, http.client.HTTPConnection]] = deque()
        # Guards all the fields after it.
        self._lock = threading.Lock()
        self._jobs: deque[Callable[[], None]] = deque()
        self._threads = 0

    def run(self, attempt: Callable[[], _Result], wait_s: float) -> _Result:
        """Runs an attempt in this thread, or raises `Busy` if it cannot start in time."""
        if not self._slots.acquire(timeout=wait_s):
            raise Busy
        try:
            return attempt()
        finally:
            self._slots.release()

    async def run_in_thread(self, attempt: Callable[[], _Result], wait_s: float) -> _Result:
        """Like `run`. An executor would reject all attempts after the main thread has returned."""
        job: Future[_Result] = Future()
        result = asyncio.wrap_future(job)
        self._submit(partial(_complete, job, attempt))
        try:
            await asyncio.wait([result], timeout=wait_s)
            if job.cancel():
                raise Busy
            return await result
        finally:
            job.cancel()
            result.cancel()

    def post(self, node: str, body: bytes, headers: dict[str, str], timeout: float) -> Any:
        """Returns the JSON of a successful publish, or raises `RoomcastError`."""
        opened = self._take(node) or _http.connect(node, self._endpoints.tls, timeout)
        with contextlib.ExitStack() as cleanup:
            cleanup.callback(opened.close)
            try:
                opened.sock.settimeout(timeout)
                _http.post(opened, "/v1/publish", body, headers)
                result = _http.result(opened, self._endpoints, node)
            except (OSError, http.client.HTTPException) as error:
                # The idle connections may lead to the same hung node.
                self.close()
                raise _http.failure("unknown_outcome", error) from None
            if opened.sock:
                self._idle.append((node, time.monotonic(), opened))
                cleanup.pop_all()
            return result

    def close(self) -> None:
        """Closes the idle connections. The others belong to their running attempts."""
        self._close_unused(since=math.inf)

    __del__ = close

    def _close_unused(self, since: float) -> None:
        with contextlib.suppress(IndexError):
            while self._idle[0][1] < since:
                self._idle.popleft()[2].close()

    def _take(self, node: str) -> http.client.HTTPConnection | None:
        self._close_unused(since=time.monotonic() - _http.IDLE_MAX_S)
        with contextlib.suppress(IndexError):
            while True:
                address, used_at, opened = self._idle.pop()
                if address == node and _http.is_usable(opened, used_at):
                    return opened
                opened.close()
        return None

    def _submit(self, job: Callable[[], None]) -> None:
        with self._lock:
            self._jobs.append(job)
            if self._threads == CONNECTIONS_MAX:
                return
            self._threads += 1
        try:
            threading.Thread(target=self._work, name="roomcast-publisher", daemon=True).start()
        except RuntimeError:
            # From Python 3.12, an exit handler cannot start a thread.
            self._work()

    def _work(self) -> None:
        while True:
            with self._lock:
                if not self._jobs:
                    self._threads -= 1
                    return
                job = self._jobs.popleft()
            job()


def _complete(job: Future[_Result], attempt: Callable[[], _Result]) -> None:
    if job.set_running_or_notify_cancel():
        try:
            job.set_result(attempt())
        except Exception as error:  # noqa: BLE001 - the caller raises it
            job.set_exception(error)
