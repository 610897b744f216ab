"""Runs each call in a task that does not depend on its stream.

A node sends a socket's calls one at a time. After a stream or the socket's node has failed, however, the next
call can arrive while the previous handler still runs. That call then waits here.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable

from .._proto import backend_pb2 as protocol
from ._stream import Stream

# The node's window does not count the handlers whose calls have timed out or have lost their stream.
CALLS_MAX = 4096
# A handler delays its socket for at most this long, as with the default of `backend_call_timeout`.
ORDER_TIMEOUT_S = 20


class Call:
    task: asyncio.Task[None]

    def __init__(self, stream: Stream, message: protocol.ToBackend, namespace: str) -> None:
        self.stream = stream
        self.message = message
        self.id = message.call
        self.kind = message.WhichOneof("message")
        self.socket = (
            message.event.socket
            or message.connected.socket.id
            or message.disconnected.socket
            or message.expired.socket
        )
        default = "" if "*" in namespace else namespace
        self.namespace = message.connected.namespace or stream.sockets.get(self.socket, (0, default))[1]
        """Empty if the backend serves a pattern, and has no record of the socket."""
        self.emitted = ""
        """The offset of the last emit, which the acknowledgement must follow."""
        self.started = asyncio.Event()
        self.started_at = 0.0

    async def wait_for(self, previous: "Call") -> None:
        if previous.started.is_set() and previous.stream is self.stream and self.kind != "connected":
            # The node has given up on the previous call.
            return
        await previous.started.wait()
        await asyncio.wait([previous.task], timeout=previous.started_at + ORDER_TIMEOUT_S - time.monotonic())


class Calls:
    def __init__(self, on_end: Callable[[], None]) -> None:
        self.running: dict[int, Call] = {}
        self._latest: dict[str, Call] = {}
        self._on_end = on_end

    @property
    def is_full(self) -> bool:
        return len(self.running) >= CALLS_MAX

    def start(self, call: Call, handle: Callable[[Call], Awaitable[None]]) -> None:
        call.task = asyncio.create_task(self._run(call, self._latest.get(call.socket), handle))
        call.task.add_done_callback(lambda _: self._end(call))
        self.running[call.id] = call
        if call.socket:
            self._latest[call.socket] = call

    async def _run(
        self, call: Call, previous: Call | None, handle: Callable[[Call], Awaitable[None]]
    ) -> None:
        if previous:
            await call.wait_for(previous)
        call.started_at = time.monotonic()
        call.started.set()
        await handle(call)

    def _end(self, call: Call) -> None:
        del self.running[call.id]
        if self._latest.get(call.socket) is call:
            del self._latest[call.socket]
        self._on_end()
