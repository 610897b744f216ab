"""Calls the application's functions, and takes its calls from any event loop."""

import asyncio
import functools
import inspect
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, TypeVar, cast

T = TypeVar("T")
_Method = TypeVar("_Method", bound=Callable[..., Coroutine[Any, Any, Any]])


async def resolve(value: T | Awaitable[T]) -> T:
    """Returns the result of a callback, which may be a plain function or a coroutine function."""
    return await value if inspect.isawaitable(value) else value


def on_own_loop(method: _Method) -> _Method:
    """Runs a method on its object's `_loop`. Another thread could not wake the tasks of that loop."""

    @functools.wraps(method)
    async def call(self: Any, *args: Any, **options: Any) -> Any:
        running, loop = method(self, *args, **options), self._loop
        if loop and loop.is_running() and loop is not asyncio.get_running_loop():
            return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(running, loop))
        return await running

    return cast(_Method, call)
