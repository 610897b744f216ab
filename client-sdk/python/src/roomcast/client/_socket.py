"""Engine.IO over one WebSocket.

python-engineio's client is not used, because the servers of a process change its JSON module and its limits.
"""

import asyncio
import contextlib
import json
import math
import ssl
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit, urlunsplit

import aiohttp

from .. import _payload, _retry
from .._results import RoomcastError

MESSAGE_BYTES_MAX = 8 << 20
CLOSE_TIMEOUT_S = 2
CHECK_EVERY_S = 1
SILENCE_MAX_S = 10
"""While a request is pending, a connection is dead if no byte follows a ping for this long."""
SLOW_BYTES_PER_S = 4000
SLOW_MESSAGES_PER_S = 50
"""A ping also gets the time that the messages before it need on a slow link, or under a rate limit."""

_OPEN, _CLOSE, _PING, _PONG, _MESSAGE = "01234"

Frame = str | bytes


class Untrusted(ConnectionError):
    """The node's certificate was rejected."""


@dataclass(frozen=True)
class Transport:
    namespace: str
    path: str
    headers: Mapping[str, str]
    ssl_context: ssl.SSLContext | None
    default: _payload.Default | None


class Socket:
    """Calls `on_frame` for each message, in order, and then `on_end`.

    While `is_waiting` returns true, WebSocket pings tell a dead connection from a slow handler.
    """

    def __init__(
        self, on_frame: Callable[[Frame], None], on_end: Callable[[], None], is_waiting: Callable[[], bool]
    ) -> None:
        self._on_frame = on_frame
        self._on_end = on_end
        self._is_waiting = is_waiting
        self._resources = contextlib.AsyncExitStack()
        self._websocket: aiohttp.ClientWebSocketResponse | None = None
        # None stands for a ping.
        self._unsent: asyncio.Queue[Frame | None] = asyncio.Queue()
        self._tasks: list[asyncio.Task[None]] = []
        self._max_payload = math.inf
        self._silent_s = 0
        # The time that a slow link needs for the messages after the last ping.
        self._upload_s = 0.0
        # The silence that the pending ping allows.
        self._ping_s: float | None = None

    async def open(self, url: str, transport: Transport) -> None:
        trace = aiohttp.TraceConfig()
        trace.on_request_end.append(self._notice_bytes)
        http = await self._resources.enter_async_context(aiohttp.ClientSession(trace_configs=[trace]))
        try:
            websocket = self._websocket = await http.ws_connect(
                _websocket_url(url, transport.path),
                headers=transport.headers,
                ssl=transport.ssl_context or True,
                max_msg_size=MESSAGE_BYTES_MAX,
                autoping=False,
            )
        except aiohttp.ClientConnectorCertificateError as error:
            raise Untrusted(str(error)) from error
        except aiohttp.ClientError as error:
            headers = getattr(error, "headers", None) or {}
            if retry_after := _retry.seconds(headers.get("Retry-After"), per_second=1):
                raise RoomcastError("unavailable", str(error), retry_after=retry_after) from error
            raise ConnectionError(str(error)) from error
        silence_max_s, self._max_payload = _limits((await websocket.receive()).data)
        self._tasks = [
            asyncio.create_task(self._read(websocket, silence_max_s)),
            asyncio.create_task(self._watch(CHECK_EVERY_S)),
            asyncio.create_task(self._write(websocket)),
        ]
        for task in self._tasks[:2]:
            task.add_done_callback(lambda _: self._on_end())

    def check_size(self, frames: Iterable[Frame]) -> None:
        """A larger message would break the connection, and with it the other requests."""
        size = max(
            len(_MESSAGE) + len(frame.encode()) if isinstance(frame, str) else len(frame) for frame in frames
        )
        if size > self._max_payload:
            raise RoomcastError(
                "too_large", f"the event has {size} bytes; the node's limit is {self._max_payload}"
            )

    def send(self, frames: Iterable[Frame]) -> None:
        """Queues the frames of one packet, so that no other packet comes between them."""
        for frame in frames:
            self._unsent.put_nowait(_MESSAGE + frame if isinstance(frame, str) else frame)
            self._upload_s += max(len(frame) / SLOW_BYTES_PER_S, 1 / SLOW_MESSAGES_PER_S)

    async def flush(self) -> None:
        await self._unsent.join()

    async def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        async with self._resources:
            if self._websocket:
                with contextlib.suppress(TimeoutError, OSError, aiohttp.ClientError):
                    async with asyncio.timeout(CLOSE_TIMEOUT_S):
                        await self._websocket.close()

    async def _notice_bytes(self, _: object, __: object, ended: aiohttp.TraceRequestEndParams) -> None:
        """aiohttp reports only complete messages, and a large one can take long on a working link."""
        if not (connection := ended.response.connection) or not (transport := connection.transport):
            return
        protocol: Any = transport.get_protocol()
        forward = protocol.data_received

        def data_received(data: bytes) -> None:
            self._silent_s = 0
            forward(data)

        protocol.data_received = data_received
        # uvloop caches the method.
        transport.set_protocol(protocol)

    async def _watch(self, every_s: float) -> None:
        while not self._is_dead():
            await asyncio.sleep(every_s)

    def _is_dead(self) -> bool:
        """Each check counts as one second, so a blocked event loop does not look like silence."""
        is_waiting = self._is_waiting()
        if self._ping_s is None:
            # Without a request, an occasional ping keeps the allowance for uploads small.
            if is_waiting or self._upload_s > 1:
                self._ping_s, self._upload_s, self._silent_s = SILENCE_MAX_S + self._upload_s, 0, 0
                self._unsent.put_nowait(None)
            return False
        self._silent_s = self._silent_s + 1 if is_waiting else 0
        return self._silent_s > self._ping_s

    async def _read(self, websocket: aiohttp.ClientWebSocketResponse, silence_max_s: float) -> None:
        with contextlib.suppress(TimeoutError, OSError, aiohttp.ClientError):
            while True:
                message = await websocket.receive(silence_max_s)
                if message.type is aiohttp.WSMsgType.BINARY:
                    self._on_frame(bytes(message.data))
                elif message.type is aiohttp.WSMsgType.PING:
                    await websocket.pong(message.data)
                elif message.type is aiohttp.WSMsgType.PONG:
                    self._ping_s = None
                elif message.type is not aiohttp.WSMsgType.TEXT or message.data == _CLOSE:
                    return
                elif message.data == _PING:
                    self._unsent.put_nowait(_PONG)
                elif message.data.startswith(_MESSAGE):
                    self._on_frame(message.data[1:])

    async def _write(self, websocket: aiohttp.ClientWebSocketResponse) -> None:
        """After a failure, the reader continues, because the node may have sent its reason."""
        with contextlib.suppress(OSError, aiohttp.ClientError):
            while True:
                match await self._unsent.get():
                    case str(text):
                        await websocket.send_str(text)
                    case None:
                        await websocket.ping()
                    case attachment:
                        await websocket.send_bytes(attachment)
                self._unsent.task_done()


def _websocket_url(url: str, path: str) -> str:
    address = urlsplit(url)
    scheme = "wss" if address.scheme in ("https", "wss") else "ws"
    query = "&".join(filter(None, (address.query, "transport=websocket&EIO=4")))
    return urlunsplit((scheme, address.netloc, f"/{path.strip('/')}/", query, ""))


def _limits(handshake: object) -> tuple[float, float]:
    """Returns the longest silence in seconds and the largest message, from the server's first message."""
    if isinstance(handshake, str) and handshake.startswith(_OPEN):
        with contextlib.suppress(ValueError, LookupError, TypeError):
            settings = json.loads(handshake[1:])
            silence_max_ms = settings["pingInterval"] + settings["pingTimeout"]
            max_payload = int(settings["maxPayload"]) if "maxPayload" in settings else math.inf
            return silence_max_ms / 1000, max_payload
    raise ConnectionError(f"the server has sent no Engine.IO handshake, but {handshake!r:.100}")
