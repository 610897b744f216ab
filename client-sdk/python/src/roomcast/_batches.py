"""Collects the small publishes of concurrent tasks, because a request costs Python far more than an event."""

import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from functools import partial
from typing import Generic, TypeVar

from ._pool import WINDOW_BYTES_MIN, Pool, outcome
from ._results import Published

RUNNING_MAX = 4
"""With this many batches in flight, the next one waits until it is full. Fewer publishes never wait."""
BATCH_BYTES_MAX = WINDOW_BYTES_MIN // RUNNING_MAX
"""So many batches fit the window of a slow link."""
PUBLISH_BYTES_MAX = BATCH_BYTES_MAX // 4
"""A larger publish would share its request with too few others."""

Outcome = Published | Exception | None
"""None means that the event was certainly not published, perhaps only because of its batch."""

_Publish = TypeVar("_Publish")
_Batch = list[tuple[_Publish, Future[Published | None]]]


class Batches(Generic[_Publish]):
    """A batch runs in a thread of the pool, so it depends on none of its callers."""

    def __init__(
        self, pool: Pool, send: Callable[[Pool, list[_Publish], dict[str, str]], Sequence[Outcome]]
    ) -> None:
        self._pool, self._send = pool, send
        # Guards all the fields after it.
        self._lock = threading.Lock()
        self._running = 0
        # The batch that still takes publishes.
        self._open: _Batch[_Publish] = []
        self._bytes = 0
        self._headers: dict[str, str] = {}

    async def run(
        self, publish: _Publish, headers: dict[str, str], size: int, wait_s: float
    ) -> Published | None:
        """Raises `Busy` if the batch cannot start in time. Only publishes with equal headers share one."""
        job: Future[Published | None] = Future()
        with self._lock:
            is_full = self._bytes + size > BATCH_BYTES_MAX or headers != self._headers
            full = self._close() if is_full else None
            self._open.append((publish, job))
            self._bytes, self._headers = self._bytes + size, headers
            due = self._close() if self._running < RUNNING_MAX else None
        for work in filter(None, (full, due)):
            self._pool.submit(work)
        return await outcome(job, wait_s)

    def _close(self) -> Callable[[], None] | None:
        """Returns the work that sends the open batch, unless it is empty. The caller holds the lock."""
        if not self._open:
            return None
        work = partial(self._complete, self._open, self._headers)
        self._open, self._bytes = [], 0
        self._running += 1
        return work

    def _complete(self, batch: _Batch[_Publish], headers: dict[str, str]) -> None:
        batch = [each for each in batch if each[1].set_running_or_notify_cancel()]
        try:
            outcomes = self._send(self._pool, [publish for publish, _ in batch], headers) if batch else []
        except Exception as error:  # noqa: BLE001 - the callers raise it
            outcomes = [error] * len(batch)
        with self._lock:
            self._running -= 1
            due = self._close() if self._running < RUNNING_MAX else None
        for (_, job), result in zip(batch, outcomes, strict=True):
            if isinstance(result, Exception):
                job.set_exception(result)
            else:
                job.set_result(result)
        if due:
            self._pool.submit(due)
