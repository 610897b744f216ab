"""Serves a namespace over a gRPC stream to any node (docs/reference/grpc.md, "Backends").

When the stream ends, the backend cancels its running handlers and connects to the next node. The sockets stay
connected.
"""

import asyncio
import enum
import inspect
import itertools
import json
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from typing import Any, NotRequired, TypedDict

import grpc

from . import _checks, _payload, _retry
from ._callbacks import resolve
from ._grpc import MESSAGE_BYTES_MAX, ApiToken, Endpoints, Tls
from ._proto import adopt
from ._proto import api_pb2 as api
from ._proto import backend_pb2 as protocol

REDIAL_PAUSE_S = 0.5
ERROR_CHARACTERS_MAX = 1 << 16

_PERMANENT = (
    grpc.StatusCode.UNAUTHENTICATED,
    grpc.StatusCode.PERMISSION_DENIED,
    grpc.StatusCode.INVALID_ARGUMENT,
)
_logger = logging.getLogger(__name__)


class Refused(Exception):
    """A handler raises it to reject a client's request. An operation raises it if the node rejects it."""

    def __init__(self, code: str, message: str, *, retry_after: float | None = None) -> None:
        super().__init__(message)
        self.code = code
        self.retry_after = retry_after
        """The seconds to wait before a retry of the operation. Clients do not receive it."""


class Joined(TypedDict):
    """The result of a join, in the form of the built-in handler's acknowledgement."""

    ok: bool
    offset: str
    complete: NotRequired[bool]


class _Default(enum.Enum):
    ABSENT = enum.auto()


def event(name: str, *args: object) -> api.Event:
    """Builds the event of an operation."""
    return api.Event(name=name, **_payload.encode(args))


def _error_text(value: object) -> str:
    """An error may quote a client's string. JSON allows lone surrogates in it, but protobuf does not."""
    return str(value)[:ERROR_CHARACTERS_MAX].encode(errors="replace").decode()


def _call(handler: Callable[..., object], *args: object) -> object:
    """Calls a handler. A wrong number of arguments is the client's mistake, unlike any other `TypeError`."""
    try:
        return handler(*args)
    except TypeError:
        try:
            inspect.signature(handler).bind(*args)
        except TypeError:
            raise Refused("invalid", "the event has the wrong number of arguments") from None
        raise


class Backend:
    """Serves one namespace.

    The method `on_NAME(call, socket, *args)` handles the event NAME, and returns its acknowledgement.
    Every method that the backend calls may be a plain function or a coroutine function.
    Clients see the text of `Refused`. Any other exception is logged, and clients see the code `internal`.
    """

    namespace = "/"
    name = "python"

    def __init__(self) -> None:
        self.__numbers = itertools.count(1)
        self.__outgoing: asyncio.Queue[protocol.FromBackend | None] | None = None
        self.__results: dict[int, asyncio.Future[protocol.Result]] = {}
        self.__running: set[asyncio.Task[None]] = set()
        self.__connections: dict[str, int] = {}

    def admit(self, auth: Any) -> str | Awaitable[str]:
        """Returns the client's identity, or raises `Refused`."""
        raise NotImplementedError("a backend must override admit()")

    async def connected(self, call: int, socket: api.RemoteSocket) -> None:
        """Called whenever a socket is bound to this backend, so possibly several times per socket."""

    def disconnected(self, socket: str) -> Awaitable[None] | None:
        """Called when a socket disconnects, and when its session expires."""

    async def join(
        self, call: int, rooms: str | Iterable[str], *, after: str | _Default | None = _Default.ABSENT
    ) -> Joined:
        """Joins the call's socket to rooms, and replays their retained events after the offset `after`.

        With `after=None`, nothing is replayed and `complete` is false.
        """
        join: dict[str, object] = {"rooms": _checks.names("rooms", rooms)}
        if after is _Default.ABSENT:
            return {"ok": True, "offset": await self.operate(call, join=join)}
        result = await self.__operate(call, {"join": {**join, "after": after or ""}})
        # A client may store this offset before the replay arrives, so it must not be that of the join.
        return {"ok": True, "offset": after or result.done.offset, "complete": result.done.complete}

    async def operate(self, call: int, **what: Any) -> str:
        """Runs an `Operation` of backend.proto for the call's socket, and returns its offset."""
        return (await self.__operate(call, what)).done.offset

    async def run(
        self, nodes: str | Iterable[str], *, token: ApiToken = None, tls: Tls | None = None
    ) -> None:
        """Serves until it is cancelled. Raises gRPC's error if the token or the namespace is rejected."""
        endpoints = Endpoints(nodes, token, tls)
        last_errors: dict[str, str | None] = {}
        for node in itertools.cycle(endpoints.nodes):
            retry_after = None
            try:
                await self.__serve(endpoints, node)
            except grpc.aio.AioRpcError as error:
                if error.code() in _PERMANENT:
                    raise
                if last_errors.get(node) != error.details():
                    _logger.warning("%s: the stream to %s failed: %s", self.name, node, error.details())
                last_errors[node] = error.details()
                retry_after = _retry.grpc_retry_after(error)
            finally:
                self.__end_stream()
            await asyncio.sleep(_retry.pause(REDIAL_PAUSE_S, retry_after))

    def __end_stream(self) -> None:
        if self.__outgoing is not None:
            # gRPC does not cancel the task that reads this queue.
            self.__outgoing.put_nowait(None)
        self.__outgoing = None
        for task in self.__running:
            task.cancel()
        for result in self.__results.values():
            if not result.done():
                result.set_exception(Refused("unknown_outcome", "the backend's stream ended"))
        self.__results.clear()
        self.__connections.clear()

    async def __operate(self, call: int, what: dict[str, Any]) -> protocol.Result:
        if self.__outgoing is None:
            raise Refused("unavailable", "the backend is not connected to a node")
        number = next(self.__numbers)
        self._send(operation={"call": call, "number": number, **what})
        awaited = self.__results[number] = asyncio.get_running_loop().create_future()
        result: protocol.Result = await awaited
        if result.HasField("error"):
            retry_after = result.error.retry_after_ms / 1000 or None
            raise Refused(result.error.code, result.error.message, retry_after=retry_after)
        return result

    def _send(self, **message: Any) -> None:
        if self.__outgoing is not None:
            built = protocol.FromBackend(**adopt(message))
            # The node would end the stream, and with it all other calls.
            if built.ByteSize() > MESSAGE_BYTES_MAX:
                raise Refused("too_large", f"the backend's message exceeds {MESSAGE_BYTES_MAX} bytes")
            self.__outgoing.put_nowait(built)

    async def __serve(self, endpoints: Endpoints, node: str) -> None:
        queue = self.__outgoing = asyncio.Queue[protocol.FromBackend | None]()
        events = [name.removeprefix("on_") for name in dir(self) if name.startswith("on_")]
        registration = {"namespace": self.namespace, "events": events, "admits": True, "disconnects": True}
        self._send(hello={"name": self.name, "namespaces": [registration]})

        async def outgoing() -> AsyncIterator[protocol.FromBackend]:
            while (message := await queue.get()) is not None:
                yield message

        async with endpoints.async_channel(node) as channel:
            serve = channel.stream_stream(
                "/roomcast.v1.Backend/Serve",
                protocol.FromBackend.SerializeToString,
                protocol.ToBackend.FromString,
            )
            async for message in serve(outgoing(), metadata=endpoints.metadata()):
                self.__receive(message)

    def __receive(self, message: protocol.ToBackend) -> None:
        if message.HasField("welcome"):
            print(f"{self.name}: serving {self.namespace} through node {message.welcome.node_id}", flush=True)
        elif message.HasField("result"):
            awaited = self.__results.pop(message.result.number)
            if not awaited.cancelled():
                awaited.set_result(message.result)
        elif message.call:
            respond = self.__admit if message.HasField("admit") else self.__handle
            task = asyncio.create_task(respond(message))
            self.__running.add(task)
            task.add_done_callback(self.__running.discard)

    async def __admit(self, message: protocol.ToBackend) -> None:
        try:
            identity = await resolve(self.admit(json.loads(message.admit.auth or "{}")))
            self._send(admission={"call": message.call, "accept": {"identity": identity}})
        except Refused as refused:
            self.__reject(message.call, refused.code, str(refused))
        except Exception:
            _logger.exception("%s: admit() failed", self.name)
            self.__reject(message.call, "internal", "the backend failed to check the client")

    def __reject(self, call: int, code: str, message: str) -> None:
        reject = {"message": _error_text(message), "data": json.dumps({"code": _error_text(code)})}
        self._send(admission={"call": call, "reject": reject})

    async def __handle(self, message: protocol.ToBackend) -> None:
        try:
            outcome = await self.__dispatch(message)
            self._send(done={"call": message.call, **outcome})
        except Refused as refused:
            self.__fail(message.call, refused.code, str(refused))
        except Exception:
            _logger.exception("%s: a handler failed", self.name)
            self.__fail(message.call, "internal", "the handler failed")

    def __fail(self, call: int, code: str, message: str) -> None:
        self._send(done={"call": call, "error": {"code": _error_text(code), "message": _error_text(message)}})

    async def __dispatch(self, message: protocol.ToBackend) -> dict[str, Any]:
        match message.WhichOneof("message"):
            case "event":
                received = message.event.event
                handler = getattr(self, f"on_{received.name}")
                args = _payload.decode(received.args, received.attachments)
                result = await resolve(_call(handler, message.call, message.event.socket, *args))
                return {"answer": _payload.encode([result])}
            case "connected":
                self.__connections[message.connected.socket.id] = message.connected.connection
                outcome: object = self.connected(message.call, message.connected.socket)
                await resolve(outcome)
            case "disconnected":
                ended = message.disconnected
                # A lower number refers to an earlier connection of a socket that has resumed.
                if ended.connection >= self.__connections.get(ended.socket, 0):
                    self.__connections.pop(ended.socket, None)
                    await resolve(self.disconnected(ended.socket))
            case "expired":
                self.__connections.pop(message.expired.socket, None)
                await resolve(self.disconnected(message.expired.socket))
        return {}
