"""Decides which failures are retried, and after which delay."""

import random
import re
from collections.abc import Iterator

from ._results import PublishError, RoomcastError

OUTCOME_UNKNOWN = frozenset({"unknown_outcome", "timeout"})
TEMPORARY = OUTCOME_UNKNOWN | {"unavailable", "overloaded", "rate_limited"}
MEMORY_FULL = "memory_full"
"""This reason of `overloaded` lasts until events expire, so a retry would only block the caller."""

DELAY_MIN_S = 0.05
DELAY_MAX_S = 2.0


def publish_error(last: RoomcastError, key: str, *, may_be_applied: bool) -> PublishError:
    """The failure of the last attempt says nothing about the outcome of an earlier one."""
    code, message = last.code, last.message
    if may_be_applied and code != "unknown_outcome":
        code, message = "unknown_outcome", f"the last attempt failed with {code}: {message}"
    return PublishError(code, message, key, retry_after=last.retry_after, reason=last.reason)


def from_node(node: str, error: RoomcastError) -> RoomcastError:
    """Returns a public error that names the node."""
    message = f"{node}: {error.message}"
    return RoomcastError(error.code, message, retry_after=error.retry_after, reason=error.reason)


def seconds(value: object, *, per_second: int = 1000) -> float | None:
    """Parses a retry time, which is in milliseconds by default. Ignores an invalid one."""
    return int(str(value)) / per_second if re.fullmatch(r"[0-9]{1,10}", str(value)) else None


def pause(usual: float, retry_after: float | None) -> float:
    """The node's retry time plus up to 50%, and at least the usual delay."""
    return max(usual, (retry_after or 0) * random.uniform(1, 1.5))


def delays() -> Iterator[float]:
    """Exponential backoff with jitter."""
    delay = DELAY_MIN_S
    while True:
        yield random.uniform(delay / 2, delay)
        delay = min(delay * 2, DELAY_MAX_S)
