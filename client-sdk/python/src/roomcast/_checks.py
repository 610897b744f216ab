"""Validates the arguments of the public functions."""

import math
from collections.abc import Iterable
from typing import TypeVar, cast
from uuid import UUID

Name = str | int | UUID
"""A room or a key is often the ID of a row. `1` and `"1"` are the same name."""
Names = Name | Iterable[Name]

_Function = TypeVar("_Function")


def _is_name(value: object) -> bool:
    return isinstance(value, Name) and not isinstance(value, bool)


def _text(name: object) -> str:
    """`str` would return the member's name for an enum of strings."""
    return name if isinstance(name, str) else str(int(name) if isinstance(name, int) else name)


def names(what: str, value: Names, *, may_be_empty: bool = False) -> list[str]:
    """Accepts one name or several, and removes duplicates."""
    is_list = isinstance(value, Iterable) and not isinstance(value, str | bytes | bytearray)
    found = list(cast(Iterable[Name], value)) if is_list else [value]
    if not all(map(_is_name, found)):
        raise TypeError(f"{what} is {value!r}; expected a string, an integer, a UUID or a list of them")
    if not found and not may_be_empty:
        raise ValueError(f"{what} is empty; expected at least one")
    return list(dict.fromkeys(map(_text, found)))


def addresses(what: str, value: str | Iterable[str]) -> list[str]:
    """Also accepts a list with commas, as in an environment variable."""
    listed = list(value) if isinstance(value, Iterable) and not isinstance(value, str) else [value]
    if not all(isinstance(each, str) for each in listed):
        raise TypeError(f"{what} is {value!r}; expected a string or a list of strings")
    return names(what, [part.strip() for each in listed for part in each.split(",") if part.strip()])


def namespace(value: str) -> str:
    if not isinstance(value, str) or not value.startswith("/") or "," in value:
        raise ValueError(f"namespace is {value!r}; expected a leading slash and no comma, as in '/chat'")
    return value


def key(value: Name | None) -> str | None:
    """Unrelated events would otherwise share the empty key, or lose their protection against a retry."""
    if value == "":
        raise ValueError("key is empty; expected a text that identifies the event, or None")
    if value is not None and not _is_name(value):
        raise TypeError(f"key is {value!r}; expected a string, an integer or a UUID")
    return None if value is None else _text(value)


def function(what: str, value: _Function) -> _Function:
    if value is not None and not callable(value):
        raise TypeError(f"{what} is {value!r}; expected a function")
    return value


def positive(what: str, value: float) -> float:
    if not isinstance(value, int | float) or not 0 < value < math.inf:
        raise ValueError(f"{what} is {value!r}; expected a positive number")
    return value
