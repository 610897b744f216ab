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
from typing import Any, NamedTuple, TypeVar

from . import _http
from ._endpoints import Endpoints
from ._results import RoomcastError

CONNECTIONS_MAX = 64
"""A node runs this many requests of a limited token. Further publishes wait for a connection."""
WINDOW_BYTES_MIN = 64 << 10
"""A link of 128 kbit/s carries this within an attempt. Publishes of up to 1 KiB can use all connections."""
WINDOW_S = 2
"""Beyond that minimum, the running attempts hold what the link has recently carried in this time."""

_Result = TypeVar("_Result")


class Busy(RoomcastError):
    def __init__(self) -> None:
        text = "the event was not sent, because earlier publishes still wait for a node"
        super().__init__("unavailable", text)


class Timeout(NamedTuple):
    """Connecting, sending and receiving may each take `step_s`, but must end by `ends_at`."""

    ends_at: float
    step_s: float

    def left(self) -> float:
        # A timeout of 0 would make the socket non-blocking.
        return max(min(self.step_s, self.ends_at - time.monotonic()), 0.001)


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


class _Window:
    """Limits the bytes in flight. Otherwise, a backlog's attempts share a slow link, and all time out."""

    def __init__(self) -> None:
        self._semaphore = _green_semaphore() or threading.Semaphore
        # Guards all the fields after it.
        self._lock = threading.Lock()
        # The size of each attempt, by its semaphore.
        self._waiting: dict[Any, int] = {}
        self._running: dict[Any, int] = {}
        # The bytes of the successful attempts, which decay exponentially.
        self._carried, self._updated_at = 0.0, time.monotonic()

    def run(self, attempt: Callable[[], _Result], size: int, start_by: float) -> _Result:
        turn, carried = self._semaphore(0), 0
        try:
            with self._lock:
                self._waiting[turn] = size
                self._admit(0)
            if not turn.acquire(timeout=max(start_by - time.monotonic(), 0)):
                raise Busy
            result, carried = attempt(), size
            return result
        finally:
            with self._lock:
                self._waiting.pop(turn, None)
                self._running.pop(turn, None)
                self._admit(carried)

    def _admit(self, carried: int) -> None:
        now = time.monotonic()
        self._carried = self._carried * math.exp((self._updated_at - now) / WINDOW_S) + carried
        self._updated_at = now
        while self._waiting and sum(self._running.values()) < max(self._carried, WINDOW_BYTES_MIN):
            turn = next(iter(self._waiting))
            self._running[turn] = self._waiting.pop(turn)
            turn.release()


class Pool:
    def __init__(self, endpoints: Endpoints) -> None:
        self._endpoints = endpoints
        self._slots = (_green_semaphore() or threading.Semaphore)(CONNECTIONS_MAX)
        self._window = _Window()
        # Taking and adding are atomic, so threads need no lock.
        self._idle: deque[tuple[str, float, http.client.HTTPConnection]] = deque()
        # Guards all the fields after it.
        self._lock = threading.Lock()
        self._jobs: deque[Callable[[], None]] = deque()
        self._threads = 0

    def run(self, attempt: Callable[[], _Result], size: int, wait_s: float) -> _Result:
        """Runs an attempt of `size` bytes in this thread, or raises `Busy` if it cannot start in time."""
        start_by = time.monotonic() + wait_s
        if not self._slots.acquire(timeout=wait_s):
            raise Busy
        try:
            return self._window.run(attempt, size, start_by)
        finally:
            self._slots.release()

    async def run_in_thread(self, attempt: Callable[[], _Result], size: int, wait_s: float) -> _Result:
        """Like `run`. An executor would reject all attempts after the main thread has returned."""
        job: Future[_Result] = Future()
        attempt = partial(self._window.run, attempt, size, time.monotonic() + wait_s)
        self.submit(partial(_complete, job, attempt))
        return await outcome(job, wait_s)

    def post(self, node: str, body: bytes, path: str, headers: dict[str, str], timeout: Timeout) -> Any:
        """Returns the JSON of a successful request, or raises `RoomcastError`."""
        opened = self._take(node) or _http.connect(node, self._endpoints.tls, timeout.left())
        with contextlib.ExitStack() as cleanup:
            cleanup.callback(opened.close)
            try:
                opened.sock.settimeout(timeout.left())
                _http.post(opened, path, body, headers)
                opened.sock.settimeout(timeout.left())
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

    def submit(self, job: Callable[[], None]) -> None:
        """Runs a job in one of the pool's threads."""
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


async def outcome(job: Future[_Result], wait_s: float) -> _Result:
    """Withdraws the job and raises `Busy`, unless the job starts in time."""
    result = asyncio.wrap_future(job)
    try:
        await asyncio.wait([result], timeout=wait_s)
        if job.cancel():
            raise Busy
        return await result
    finally:
        job.cancel()
        result.cancel()


def _complete(job: Future[_Result], attempt: Callable[[], _Result]) -> None:
    if job.set_running_or_notify_cancel():
        try:
            job.set_result(attempt())
        except Exception as error:  # noqa: BLE001 - the caller raises it
            job.set_exception(error)
