"""One stream to one node.

Each stream numbers its calls from 1, but a handler can outlive its stream. The rest of the package therefore
sees call IDs that continue after those of the previous stream.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from typing import Any

from .._endpoints import Endpoints
from .._proto import adopt
from .._proto import backend_pb2 as protocol
from . import _grpc
from ._grpc import MESSAGE_BYTES_MAX
from ._values import Failed


class Stream:
    def __init__(self, last_call: int) -> None:
        self.last_call = last_call
        self.has_ended = False
        self.is_welcomed = False
        self.results: dict[int, asyncio.Future[protocol.Result]] = {}
        """The operations that wait for their results, by number."""
        self.sockets: dict[str, tuple[int, str]] = {}
        """The connection number and the namespace of each socket that is bound to this stream."""
        self._base = last_call
        self._outgoing = asyncio.Queue[protocol.FromBackend | None]()

    def send(self, **fields: Any) -> None:
        """Sends a `FromBackend`. Drops a message about a call of an earlier stream."""
        message = protocol.FromBackend(**adopt(fields))
        # The node would end the stream, and with it all other calls.
        if message.ByteSize() > MESSAGE_BYTES_MAX:
            raise Failed("too_large", f"the backend's message exceeds {MESSAGE_BYTES_MAX} bytes")
        for part in (message.admission, message.done, message.operation, message.late_answer):
            if part.call > self._base:
                part.call -= self._base
            elif part.call:
                return
        if not self.has_ended:
            self._outgoing.put_nowait(message)

    async def run(
        self, endpoints: Endpoints, node: str, receive: Callable[["Stream", protocol.ToBackend], None]
    ) -> None:
        """Passes the Welcome and the calls to `receive`. Each stream has a new connection."""
        async with _grpc.channel(endpoints, node) as channel:
            serve = channel.stream_stream(
                "/roomcast.v1.Backend/Serve",
                protocol.FromBackend.SerializeToString,
                protocol.ToBackend.FromString,
            )
            call = serve(self._messages(), metadata=endpoints.metadata())
            async for message in call:
                if message.HasField("welcome"):
                    _grpc.note_response(endpoints, node, await call.initial_metadata())
                    endpoints.version.require()
                    self.is_welcomed = True
                    receive(self, message)
                elif message.call:
                    message.call += self._base
                    self.last_call = max(self.last_call, message.call)
                    receive(self, message)
                elif (awaited := self.results.get(message.result.number)) and not awaited.done():
                    awaited.set_result(message.result)

    def end(self) -> None:
        self.has_ended = True
        # gRPC does not cancel the task that reads this queue.
        self._outgoing.put_nowait(None)
        for awaited in self.results.values():
            if not awaited.done():
                awaited.set_exception(Failed("unknown_outcome", "the backend's stream ended"))

    async def _messages(self) -> AsyncIterator[protocol.FromBackend]:
        while (message := await self._outgoing.get()) is not None:
            yield message
