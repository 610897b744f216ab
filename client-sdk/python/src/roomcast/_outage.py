"""Decides when a caller stops waiting for a failing cluster, so that its application can do other work."""

import functools
import time
from collections.abc import Hashable

from . import _checks
from ._results import RoomcastError
from ._retry import MEMORY_FULL, OUTCOME_UNKNOWN

TIMEOUT_S = 15
"""Outlasts an election and a hung node, and is half of the time after which Gunicorn kills a worker."""
REFUSED_MAX_S = 2
"""In this time, several attempts reach different nodes behind a load balancer."""
OUTAGE_MEMORY_S = 30
"""A publisher assumes that an outage has ended if no call has failed for this long."""
SLOW_S = 0.25
"""A node that rejects a publish at once needs less time, even across a continent."""
REST_FACTOR = 2
"""In an outage, a process spends at most a third of its time waiting for silent nodes."""


class Unreachable(RoomcastError):
    """The connection was refused or broke, or a proxy has responded in place of a node."""


def is_sign(error: RoomcastError) -> bool:
    """Any other error is a rejection, which shows that the cluster works."""
    return error.code == "unavailable" or error.code in OUTCOME_UNKNOWN


def checked_timeout(timeout: float | None) -> float | None:
    return None if timeout is None else _checks.positive("timeout", timeout)


class Failures:
    """The consecutive failed attempts. An application that sets a timeout always gets all of it."""

    def __init__(self, nodes: int, timeout: float | None) -> None:
        self.count = 0
        self.deadline = time.monotonic() + (timeout or TIMEOUT_S)
        self.is_hopeless = False
        """Whether a wait until the deadline would most likely be in vain."""
        self._nodes = nodes
        self._has_own_timeout = timeout is not None
        self._refusals = 0
        self._refused_since = 0.0

    @property
    def has_tried_all(self) -> bool:
        return self.count >= self._nodes

    def add(self, error: RoomcastError) -> None:
        now = time.monotonic()
        self.count += 1
        self._refusals = self._refusals + 1 if isinstance(error, Unreachable) else 0
        if self._refusals == 1:
            self._refused_since = now
        is_refused = self._refusals >= self._nodes and now - self._refused_since >= REFUSED_MAX_S
        self.is_hopeless = not self._has_own_timeout and (is_refused or error.reason == MEMORY_FULL)


class Breaker:
    """A circuit breaker. In an outage, a publish tries each node once, or fails without an attempt."""

    def __init__(self) -> None:
        self._error: RoomcastError | None = None
        self._responded_at = self._failed_at = self._rest_s = self._rests_until = 0.0

    def admit(self) -> bool:
        """Returns whether the call probes a cluster that was down. Raises if the call must fail at once."""
        now, error = time.monotonic(), self._error
        if not error or now - self._failed_at > OUTAGE_MEMORY_S:
            return False
        if now < self._rests_until:
            text = f"the event was not sent, because the last publish failed: {error.message}"
            raise RoomcastError("unavailable", text, retry_after=self._rests_until - now)
        # Other threads do not join a slow probe.
        self._rests_until = now + self._rest_s
        return True

    def responded(self) -> None:
        self._error, self._responded_at = None, time.monotonic()

    def failed(self, error: RoomcastError, started_at: float, attempt_s: float) -> None:
        """A call that fails while the cluster responds to others is no outage.

        Only slow attempts cause a rest. A quick rejection may concern one namespace, and costs no time.
        """
        if started_at < self._responded_at:
            return
        self._error, self._failed_at = error, time.monotonic()
        is_slow = attempt_s >= SLOW_S and not isinstance(error, Unreachable)
        self._rest_s = REST_FACTOR * attempt_s if is_slow else 0
        self._rests_until = self._failed_at + self._rest_s


# The bound matters only to an application that makes up addresses.
@functools.lru_cache(maxsize=256)
def breaker(cluster: Hashable) -> Breaker:
    """The publishers of a process share it, because an application may create one for each request."""
    return Breaker()
