"""One connection to one namespace."""

import asyncio
import itertools
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from .. import _retry
from .._results import Disconnected, RoomcastError
from . import _packets
from ._packets import Kind, Received
from ._socket import Frame, Socket, Transport


class _Request(NamedTuple):
    result: asyncio.Future[Any]
    on_ack: Callable[[Any], Any]


def checked(ack: Any) -> Any:
    """Raises the error that an acknowledgement contains."""
    match ack:
        case {"ok": False, "error": {"code": str(code)} as error}:
            retry_after = _retry.seconds(error.get("retry_after_ms"))
            message, reason = str(error.get("message", "")), error.get("reason")
            raise RoomcastError(code, message, retry_after=retry_after, reason=reason)
    return ack


class Connection:
    """Calls `on_event` and each request's `on_ack` synchronously, in the order of the wire."""

    def __init__(
        self, transport: Transport, on_event: Callable[["Connection", list[Any], int | None, int], None]
    ) -> None:
        self.accepted = asyncio.Event()
        self.ended = asyncio.Event()
        self.error: Disconnected | None = None
        self._transport = transport
        self._on_event = on_event
        self._ids = itertools.count(1)
        self._requests: dict[int, _Request] = {}
        self._incomplete: Received | None = None
        self._socket = Socket(self._receive, self.end, lambda: bool(self._requests))

    async def open(self, url: str, auth: Mapping[str, object]) -> None:
        await self._socket.open(url, self._transport)
        self._socket.send(self._encode(Kind.CONNECT, auth))

    def end(self, error: Disconnected | None = None) -> None:
        """Ignores all further packets. With an error, the client does not reconnect."""
        if self.ended.is_set():
            return
        self.ended.set()
        self.error = error
        for each in self._requests.values():
            if not each.result.done():
                each.result.set_exception(RoomcastError("unknown_outcome", "the connection was lost"))

    async def flush(self, *, end_session: bool) -> None:
        if end_session:
            self._socket.send(self._encode(Kind.DISCONNECT, None))
        await self._socket.flush()

    async def close(self) -> None:
        self.end()
        await self._socket.close()

    async def emit(self, *data: object) -> None:
        self._socket.send(self._event(data))

    async def acknowledge(self, ack_id: int, result: object) -> None:
        args = list(result) if isinstance(result, tuple) else [] if result is None else [result]
        self._socket.send(self._encode(Kind.ACK, args, ack_id))

    async def request(self, *data: object, on_ack: Callable[[Any], Any] = checked) -> Any:
        """Emits an event, and returns what `on_ack` makes of its acknowledgement."""
        if self.ended.is_set():
            raise RoomcastError("unavailable", "the connection was lost")
        ack_id = next(self._ids)
        frames = self._event(data, ack_id)
        result = asyncio.get_running_loop().create_future()
        self._requests[ack_id] = _Request(result, on_ack)
        try:
            self._socket.send(frames)
            return await result
        finally:
            del self._requests[ack_id]

    def _event(self, data: tuple[object, ...], ack_id: int | None = None) -> list[Frame]:
        frames = self._encode(Kind.EVENT, list(data), ack_id)
        self._socket.check_size(frames)
        return frames

    def _encode(self, kind: Kind, data: object, ack_id: int | None = None) -> list[Frame]:
        return _packets.encode(kind, self._transport.namespace, data, ack_id, self._transport.default)

    def _receive(self, frame: Frame) -> None:
        if self.ended.is_set():
            return
        try:
            if self._incomplete is None:
                self._incomplete = Received.parse(frame)
            else:
                self._incomplete.attach(frame)
            if self._incomplete.is_complete:
                received, self._incomplete = self._incomplete, None
                self._dispatch(received)
        except (AttributeError, LookupError, RecursionError, TypeError, ValueError) as error:
            self.end(Disconnected("protocol_error", f"the server sent an invalid packet: {error!r}"))

    def _dispatch(self, received: Received) -> None:
        data = received.data()
        match received.kind:
            case Kind.CONNECT:
                self.accepted.set()
            case Kind.EVENT | Kind.BINARY_EVENT:
                self._on_event(self, data, received.ack_id, received.size)
            case Kind.ACK | Kind.BINARY_ACK if received.ack_id is not None:
                self._complete(received.ack_id, data[0] if len(data) == 1 else tuple(data) or None)
            case Kind.DISCONNECT:
                self.end(Disconnected("server_disconnect", "the server ended the session"))
            case Kind.CONNECT_ERROR:
                details = data.get("data")
                code = details.get("code") if isinstance(details, dict) else None
                self.end(Disconnected(str(code or "rejected"), data["message"]))

    def _complete(self, ack_id: int, ack: object) -> None:
        if (request := self._requests.get(ack_id)) and not request.result.done():
            try:
                request.result.set_result(request.on_ack(ack))
            except RoomcastError as error:
                request.result.set_exception(error)
