"""Opens one stream after the other, and stops gracefully."""

import asyncio
import contextlib
import itertools
import logging
import time
from collections.abc import Callable

import grpc

from .. import _retry
from .._endpoints import Endpoints
from .._proto import backend_pb2 as protocol
from . import _grpc
from ._calls import Call, Calls
from ._handlers import Application, Handlers
from ._stream import Stream
from ._values import Failed

REDIAL_PAUSE_S = 0.5
# How long Goodbye waits for the results of operations, which a node may no longer send afterwards.
RESULTS_WAIT_S = 2
# How long a cancelled handler has for its clean-up.
CANCEL_WAIT_S = 1
WARNING_INTERVAL_S = 10

_PERMANENT = (
    grpc.StatusCode.UNAUTHENTICATED,
    grpc.StatusCode.PERMISSION_DENIED,
    grpc.StatusCode.INVALID_ARGUMENT,
)
_logger = logging.getLogger("roomcast.backend")


class Link:
    """The state of `Backend.run`."""

    def __init__(self, backend: Application) -> None:
        self.stream: Stream | None = None
        self.calls = Calls(self._call_ended)
        self._backend = backend
        self._handlers = Handlers(backend)
        self._changed = asyncio.Event()
        self.loop: asyncio.AbstractEventLoop | None = None
        self._dialing: asyncio.Task[None] | None = None
        self._stopping = False
        self._waiting_operations = 0
        self._last_call = 0
        # The failure of each node that was logged since the last Welcome.
        self._last_errors: dict[str, str | None] = {}
        self._next_warning = 0.0

    @property
    def is_active(self) -> bool:
        """Whether there is a stream, or may be another."""
        return self._dialing is not None and not self._dialing.done()

    @property
    def _is_serving(self) -> bool:
        return self.stream is not None and self.stream.is_welcomed

    def stop(self) -> None:
        self._stopping = True
        if loop := self.loop:
            # Another thread may have closed the loop just now.
            with contextlib.suppress(RuntimeError):
                loop.call_soon_threadsafe(self._changed.set)

    async def run(self, endpoints: Endpoints, grace_period: float) -> None:
        if self.loop:
            # The application may start the next run without waiting for the one that it has cancelled.
            await asyncio.sleep(0)
            if self.loop and not self._stopping:
                raise RuntimeError("this backend is already running; create another one")
            await self._until(lambda: not self.loop)
        self._changed, self.loop = asyncio.Event(), asyncio.get_running_loop()
        dialing = self._dialing = asyncio.create_task(self._dial(endpoints))
        dialing.add_done_callback(lambda _: self._changed.set())
        try:
            await self._until(lambda: self._stopping or dialing.done())
        finally:
            try:
                await self._finish(dialing, grace_period)
            finally:
                self.loop, self._stopping = None, False
                self._changed.set()
        if dialing.done() and not dialing.cancelled():
            dialing.result()

    async def wait_for_stream(self) -> None:
        """Also returns if there will be no further stream."""
        if self._is_serving:
            return
        self._waiting_operations += 1
        if self._waiting_operations == 1:
            self._changed.set()
        try:
            await self._until(lambda: self._is_serving or not self.is_active)
        finally:
            self._waiting_operations -= 1
            # In a long outage, each operation that gives up would otherwise wake all others.
            if not self._waiting_operations:
                self._changed.set()

    async def _until(self, condition: Callable[[], object]) -> None:
        while not condition():
            self._changed.clear()
            await self._changed.wait()

    def _call_ended(self) -> None:
        if self._stopping:
            self._changed.set()

    async def _finish(self, dialing: asyncio.Task[None], grace_period: float) -> None:
        self.stop()
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(grace_period):
                    # The node ends the stream after it has read the last response.
                    await self._until(lambda: not self.calls.running and not self._is_serving)
        finally:
            if tasks := [call.task for call in self.calls.running.values()]:
                _logger.warning("%s: the stop cancels %d running handlers", self._backend.name, len(tasks))
            for task in (*tasks, dialing):
                task.cancel()
            await asyncio.wait([*tasks, dialing], timeout=CANCEL_WAIT_S)

    async def _dial(self, endpoints: Endpoints) -> None:
        self._last_errors.clear()
        for node in itertools.cycle(endpoints.nodes):
            # During a stop, a stream is opened only for the operations of the remaining handlers.
            await self._until(lambda: not self._stopping or self._waiting_operations)
            retry_after = None
            try:
                await self._serve(endpoints, node)
            except grpc.aio.AioRpcError as error:
                _grpc.note_failure(endpoints, node, error)
                endpoints.version.require()
                if error.code() in _PERMANENT:
                    raise
                if self._last_errors.get(node) != (details := error.details()):
                    _logger.warning("%s: the stream to %s failed: %s", self._backend.name, node, details)
                self._last_errors[node] = details
                retry_after = _grpc.retry_after(error)
            await asyncio.sleep(_retry.pause(REDIAL_PAUSE_S, retry_after))

    async def _serve(self, endpoints: Endpoints, node: str) -> None:
        backend, events = self._backend, self._handlers.events()
        registration = {"namespace": backend.namespace, "events": events, "admits": True, "disconnects": True}
        stream = self.stream = Stream(self._last_call)
        leaving = asyncio.create_task(self._say_goodbye(stream))
        try:
            stream.send(hello={"name": backend.name, "namespaces": [registration]})
            await stream.run(endpoints, node, self._receive)
        finally:
            leaving.cancel()
            self.stream, self._last_call = None, stream.last_call
            stream.end()
            self._changed.set()

    async def _say_goodbye(self, stream: Stream) -> None:
        await self._until(lambda: self._stopping and self._is_serving and not self._waiting_operations)
        if stream.results:
            await asyncio.wait(stream.results.values(), timeout=RESULTS_WAIT_S)
        stream.send(goodbye={})

    def _receive(self, stream: Stream, message: protocol.ToBackend) -> None:
        name, namespace = self._backend.name, self._backend.namespace
        if message.HasField("welcome"):
            self._last_errors.clear()
            if not self._stopping:
                print(f"{name}: serving {namespace} through node {message.welcome.node_id}", flush=True)
            self._changed.set()
            return
        call = Call(stream, message, namespace)
        # A node does not pass an unread Disconnected to another backend.
        if self._stopping and call.kind != "disconnected":
            self._handlers.respond(call, unread={})
        # These two calls free a socket's state. They are bounded, because a full backend admits no client.
        elif self.calls.is_full and call.kind not in ("disconnected", "expired"):
            if time.monotonic() >= self._next_warning:
                self._next_warning = time.monotonic() + WARNING_INTERVAL_S
                _logger.warning("%s: %d handlers are running; new calls fail", name, len(self.calls.running))
            self._handlers.fail(call, Failed("overloaded", "the backend has too many running handlers"))
        else:
            self.calls.start(call, self._handlers.handle)
