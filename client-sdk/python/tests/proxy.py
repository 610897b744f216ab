"""A round-robin TCP proxy that cuts connections."""

import asyncio
import contextlib
import itertools
import sys
from collections.abc import Callable, Iterator
from typing import Self, cast


class Proxy:
    def __init__(self, ports: list[int]) -> None:
        self.budget: Callable[[], int] = lambda: sys.maxsize
        """How many bytes the next connection receives before it is cut."""
        self.cut_at: bytes | None = None
        """Cuts one connection in place of the response that contains these bytes."""
        self.delay_s = 0.0
        """The delay of each read, in both directions."""
        self.connections = 0
        self._ports = itertools.cycle(ports)
        self._writers: list[asyncio.StreamWriter] = []
        self._tasks: list[asyncio.Task[None]] = []
        self._online = asyncio.Event()
        self._online.set()

    async def __aenter__(self) -> Self:
        self._server = await asyncio.start_server(self._accept, "127.0.0.1", 0)
        self.address = f"127.0.0.1:{self._server.sockets[0].getsockname()[1]}"
        self.url = f"http://{self.address}"
        return self

    async def __aexit__(self, *_: object) -> None:
        self._server.close()
        for task in self._tasks:
            task.cancel()
        self._cut()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    @contextlib.contextmanager
    def offline(self) -> Iterator[None]:
        """Cuts all connections, and holds new ones."""
        self._online.clear()
        self._cut()
        yield
        self._online.set()

    def hang(self) -> None:
        """Stops forwarding on the present connections, without closing them."""
        for writer in self._writers:
            cast(asyncio.Transport, writer.transport).pause_reading()

    def _cut(self) -> None:
        while self._writers:
            self._writers.pop().transport.abort()

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._writers.append(writer)
        self._tasks.append(asyncio.create_task(self._forward(reader, writer)))

    async def _forward(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            await self._online.wait()
            responses, requests = await asyncio.open_connection("127.0.0.1", next(self._ports))
            self._writers.append(requests)
            self.connections += 1
            await asyncio.gather(
                self._copy(reader, requests, sys.maxsize), self._copy(responses, writer, self.budget())
            )

    async def _copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, budget: int) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while data := await reader.read(min(budget, 1 << 16)):
                if self.cut_at and self.cut_at in data:
                    self.cut_at = None
                    return
                if self.delay_s:
                    await asyncio.sleep(self.delay_s)
                budget -= len(data)
                writer.write(data)
                await writer.drain()
