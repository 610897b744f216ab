"""Validates the arguments of the public functions."""

import math
from collections.abc import Iterable


def names(what: str, value: str | Iterable[str], *, may_be_empty: bool = False) -> list[str]:
    """Accepts one string or several, and removes duplicates."""
    found = list(value) if isinstance(value, Iterable) and not isinstance(value, str) else [value]
    if not all(isinstance(each, str) for each in found):
        raise TypeError(f"{what} is {value!r}; expected a string or a list of strings")
    if not found and not may_be_empty:
        raise ValueError(f"{what} is empty; expected at least one")
    return list(dict.fromkeys(found))


def namespace(value: str) -> str:
    if not isinstance(value, str) or not value.startswith("/") or "," in value:
        raise ValueError(f"namespace is {value!r}; expected a leading slash and no comma, as in '/chat'")
    return value


def key(value: str | None) -> str | None:
    """Unrelated events would otherwise share the empty key, or lose their protection against a retry."""
    if value == "":
        raise ValueError("key is empty; expected a text that identifies the event, or None")
    return value


def positive(what: str, value: float) -> float:
    if not 0 < value < math.inf:
        raise ValueError(f"{what} is {value!r}; expected a positive number")
    return value
