"""Decides which failures are retried, and after which delay."""

import random
from collections.abc import Iterator

from ._results import PublishError

OUTCOME_UNKNOWN = frozenset({"unknown_outcome", "timeout"})
TEMPORARY = OUTCOME_UNKNOWN | {"unavailable", "overloaded", "rate_limited"}

DELAY_MIN_S = 0.05
DELAY_MAX_S = 2.0


def publish_error(code: str, message: str, key: str, *, may_be_applied: bool) -> PublishError:
    """The failure of the last attempt says nothing about the outcome of an earlier one."""
    if may_be_applied and code != "unknown_outcome":
        return PublishError("unknown_outcome", f"the last attempt failed with {code}: {message}", key)
    return PublishError(code, message, key)


def delays() -> Iterator[float]:
    """Exponential backoff with jitter."""
    delay = DELAY_MIN_S
    while True:
        yield random.uniform(delay / 2, delay)
        delay = min(delay * 2, DELAY_MAX_S)
