"""Decides which failures are retried, and after which delay."""

import random
from collections.abc import Iterator

OUTCOME_UNKNOWN = frozenset({"unknown_outcome", "timeout"})
TEMPORARY = OUTCOME_UNKNOWN | {"unavailable", "overloaded", "rate_limited"}

DELAY_MIN_S = 0.05
DELAY_MAX_S = 2.0


def delays() -> Iterator[float]:
    """Exponential backoff with jitter."""
    delay = DELAY_MIN_S
    while True:
        yield random.uniform(delay / 2, delay)
        delay = min(delay * 2, DELAY_MAX_S)
