"""Keeps a client's position across restarts of its process."""

import asyncio
import os
from collections.abc import Awaitable
from pathlib import Path
from typing import Protocol

from .._callbacks import resolve


class Store(Protocol):
    """Holds one string for one client. Both methods may be coroutines."""

    def load(self) -> str | Awaitable[str | None] | None:
        """Returns the last saved position, or None at the first start."""

    def save(self, position: str, /) -> Awaitable[None] | None:
        """Called after each handler has returned, and before the next handler starts."""


class FileStore:
    """A file that is replaced atomically. With `fsync`, it also survives a power failure."""

    def __init__(self, path: str | os.PathLike[str], *, fsync: bool = False) -> None:
        self._path = Path(path)
        self._fsync = fsync

    def __repr__(self) -> str:
        return f"FileStore({str(self._path)!r})"

    def load(self) -> str | None:
        try:
            return self._path.read_text(encoding="utf-8-sig")
        except FileNotFoundError:
            return None

    def save(self, position: str, /) -> None:
        temporary = f"{self._path}.tmp"
        # The position contains the session's private ID.
        with open(temporary, "wb", opener=lambda path, flags: os.open(path, flags, 0o600)) as file:
            file.write(position.encode())
            if self._fsync:
                file.flush()
                os.fsync(file.fileno())
        os.replace(temporary, self._path)


async def save(store: Store, position: str) -> None:
    """An application's store stays on the event loop, where it can share a transaction with the handler."""
    if type(store) is not FileStore:
        return await resolve(store.save(position))
    saving = asyncio.get_running_loop().run_in_executor(None, store.save, position)
    try:
        await asyncio.shield(saving)
    except asyncio.CancelledError:
        # The next client must find the position, and no other writer.
        await saving
        raise
