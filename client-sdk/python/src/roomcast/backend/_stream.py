"""One stream to one node.

Each stream numbers its calls from 1, but a handler can outlive its stream. The rest of the package therefore
sees call IDs that continue after those of the previous stream.
"""

import asyncio
from collections.abc import AsyncIterator, Callable

from .._grpc import MESSAGE_BYTES_MAX, Endpoints
from .._proto import backend_pb2 as protocol
from ._values import Failed


class Stream:
    def __init__(self, last_call: int) -> None:
        self.last_call = last_call
        self.has_ended = False
        self.welcome: protocol.Welcome | None = None
        self.results: dict[int, asyncio.Future[protocol.Result]] = {}
        """The operations that wait for their results, by number."""
        self.sockets: dict[str, tuple[int, str]] = {}
        """The connection number and the namespace of each socket that is bound to this stream."""
        self._base = last_call
        self._outgoing = asyncio.Queue[protocol.FromBackend | None]()

    @property
    def level(self) -> int:
        """Nodes of version 0.1.0 have level 0, and ignore `unread` and `reconnect`."""
        return self.welcome.level if self.welcome else 0

    def send(self, message: protocol.FromBackend) -> None:
        """Drops a response to a call of an earlier stream."""
        # The node would end the stream, and with it all other calls.
        if message.ByteSize() > MESSAGE_BYTES_MAX:
            raise Failed("too_large", f"the backend's message exceeds {MESSAGE_BYTES_MAX} bytes")
        for part in (message.admission, message.done, message.operation, message.late_answer):
            if part.call > self._base:
                part.call -= self._base
            elif part.call:
                return
        self._outgoing.put_nowait(message)

    async def run(
        self, endpoints: Endpoints, node: str, receive: Callable[["Stream", protocol.ToBackend], None]
    ) -> None:
        """Passes the Welcome and the calls to `receive`. Each stream has a new connection."""
        async with endpoints.async_channel(node) as channel:
            serve = channel.stream_stream(
                "/roomcast.v1.Backend/Serve",
                protocol.FromBackend.SerializeToString,
                protocol.ToBackend.FromString,
            )
            async for message in serve(self._messages(), metadata=endpoints.metadata()):
                if message.HasField("welcome"):
                    self.welcome = message.welcome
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
