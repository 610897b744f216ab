"""Calls the application's functions."""

import inspect
from collections.abc import Awaitable
from typing import TypeVar

T = TypeVar("T")


async def resolve(value: T | Awaitable[T]) -> T:
    """Returns the result of a callback, which may be a plain function or a coroutine function."""
    return await value if inspect.isawaitable(value) else value
