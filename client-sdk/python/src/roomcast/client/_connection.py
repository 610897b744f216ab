"""One WebSocket to one namespace.

This module uses python-socketio's transport and codec, but not its client class. That class runs handlers
concurrently, and skips a packet that it cannot decode.
"""

import asyncio
import itertools
import json
import logging
import ssl
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from types import SimpleNamespace
from typing import Any, NamedTuple

import aiohttp
import engineio
from socketio import packet

from .. import _payload, _retry
from .._results import Disconnected, RoomcastError

MESSAGE_BYTES_MAX = 8 << 20
# A node closes the connection if a packet has more.
ATTACHMENTS_MAX = 10
CLOSE_TIMEOUT_S = 2

# The client reports lost connections itself.
_transport_log = logging.getLogger("roomcast.transport")
_transport_log.setLevel(logging.ERROR)


def _integer(text: str) -> float:
    """Python limits the digits of an integer. A publisher must not be able to stop a client that way."""
    try:
        return int(text)
    except ValueError:
        return float(text)


class _Packet(packet.Packet):  # type: ignore[misc]
    json = SimpleNamespace(dumps=_payload.dumps, loads=partial(json.loads, parse_int=_integer))


@dataclass(frozen=True)
class Transport:
    namespace: str
    path: str
    headers: Mapping[str, str]
    ssl_context: ssl.SSLContext | None


class _Request(NamedTuple):
    result: asyncio.Future[Any]
    on_ack: Callable[[Any], Any]
    size: int


def checked(ack: Any) -> Any:
    """Raises the error that an acknowledgement contains."""
    match ack:
        case {"ok": False, "error": {"code": str(code)} as error}:
            retry_after = _retry.seconds(error.get("retry_after_ms"))
            raise RoomcastError(code, str(error.get("message", "")), retry_after=retry_after)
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
        self._incomplete: _Packet | None = None
        self._size = 0
        self._engine = engineio.AsyncClient(
            logger=_transport_log,
            handle_sigint=False,
            request_timeout=CLOSE_TIMEOUT_S,
            websocket_extra_options={"ssl": transport.ssl_context or True, "max_msg_size": MESSAGE_BYTES_MAX},
        )
        # The library starts a task per message. They run in order because `_receive` never waits.
        self._engine.on("message", self._receive)
        self._engine.on("disconnect", lambda _: asyncio.get_running_loop().call_soon(self.end))

    async def open(self, url: str, auth: Mapping[str, object]) -> None:
        # The parameter of `connect` would parse the cookies, and drop them all if one is unusual.
        self._engine.websocket_extra_options["headers"] = dict(self._transport.headers)
        try:
            await self._engine.connect(url, {}, ["websocket"], self._transport.path)
        except engineio.exceptions.ConnectionError as error:
            headers = getattr(error.__context__, "headers", None) or {}
            if retry_after := _retry.seconds(headers.get("Retry-After"), per_second=1):
                raise RoomcastError("unavailable", str(error.__context__), retry_after=retry_after) from error
            raise ConnectionError(str(error.__context__ or error)) from error
        await self._send(self._encode(packet.CONNECT, auth))

    def end(self, error: Disconnected | None = None) -> None:
        """Ignores all further packets. With an error, the client does not reconnect."""
        if self.ended.is_set():
            return
        self.ended.set()
        self.error = error
        waiting = [each for each in self._requests.values() if not each.result.done()]
        if waiting and self._engine.ws.close_code == aiohttp.WSCloseCode.MESSAGE_TOO_BIG:
            waiting.sort(key=lambda each: each.size)
            waiting.pop().result.set_exception(RoomcastError("too_large", "the event exceeds max_payload"))
        for each in waiting:
            each.result.set_exception(RoomcastError("unknown_outcome", "the connection was lost"))

    async def flush(self, *, end_session: bool) -> None:
        if end_session:
            await self._send(self._encode(packet.DISCONNECT, None))
        await self._engine.queue.join()

    async def close(self) -> None:
        self.end()
        tasks = [task for task in (self._engine.read_loop_task, self._engine.write_loop_task) if task]
        try:
            await self._engine.disconnect(abort=True)
        finally:
            for task in tasks:
                task.cancel()
            if self._engine.http:
                await self._engine.http.close()

    async def emit(self, *data: object) -> None:
        await self._send(self._encode(packet.EVENT, list(data)))

    async def acknowledge(self, ack_id: int, result: object) -> None:
        args = list(result) if isinstance(result, tuple) else [] if result is None else [result]
        await self._send(self._encode(packet.ACK, args, ack_id))

    async def request(self, *data: object, on_ack: Callable[[Any], Any] = checked) -> Any:
        """Emits an event, and returns what `on_ack` makes of its acknowledgement."""
        if self.ended.is_set():
            raise RoomcastError("unavailable", "the connection was lost")
        ack_id = next(self._ids)
        frames = self._encode(packet.EVENT, list(data), ack_id)
        result = asyncio.get_running_loop().create_future()
        size = sum(len(frame.encode() if isinstance(frame, str) else frame) for frame in frames)
        self._requests[ack_id] = _Request(result, on_ack, size)
        try:
            await self._send(frames)
            return await result
        finally:
            del self._requests[ack_id]

    def _encode(self, kind: int, data: object, ack_id: int | None = None) -> list[str | bytes]:
        encoded = _Packet(kind, data, self._transport.namespace, ack_id).encode()
        frames = encoded if isinstance(encoded, list) else [encoded]
        if (count := len(frames) - 1) > ATTACHMENTS_MAX:
            raise ValueError(f"the arguments have {count} binary values; expected at most {ATTACHMENTS_MAX}")
        return frames

    async def _send(self, frames: Sequence[str | bytes]) -> None:
        for frame in frames:
            await self._engine.send(frame)

    def _receive(self, frame: str | bytes) -> None:
        if self.ended.is_set():
            return
        try:
            if self._incomplete is None:
                self._incomplete, self._size = _Packet(encoded_packet=frame), 0
            else:
                self._incomplete.add_attachment(frame)
            self._size += len(frame)
            if len(self._incomplete.attachments) == self._incomplete.attachment_count:
                received, self._incomplete = self._incomplete, None
                self._dispatch(received)
        except (AttributeError, LookupError, TypeError, ValueError) as error:
            self.end(Disconnected("protocol_error", f"the server sent an invalid packet: {error!r}"))

    def _dispatch(self, received: _Packet) -> None:
        data = received.data
        match received.packet_type:
            case packet.CONNECT:
                self.accepted.set()
            case packet.EVENT | packet.BINARY_EVENT:
                self._on_event(self, data, received.id, self._size)
            case packet.ACK | packet.BINARY_ACK:
                self._complete(received.id, data[0] if len(data) == 1 else tuple(data) or None)
            case packet.DISCONNECT:
                self.end(Disconnected("server_disconnect", "the server ended the session"))
            case packet.CONNECT_ERROR:
                details = data.get("data")
                code = details.get("code") if isinstance(details, dict) else None
                self.end(Disconnected(str(code or "rejected"), data["message"]))

    def _complete(self, ack_id: int, ack: object) -> None:
        if (request := self._requests.get(ack_id)) and not request.result.done():
            try:
                request.result.set_result(request.on_ack(ack))
            except RoomcastError as error:
                request.result.set_exception(error)
