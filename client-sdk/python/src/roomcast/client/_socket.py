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
from urllib.parse import urlsplit, urlunsplit

import aiohttp

from .. import _payload, _retry
from .._results import RoomcastError

MESSAGE_BYTES_MAX = 8 << 20
CLOSE_TIMEOUT_S = 2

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
    """Calls `on_frame` for each message, in order, and then `on_end`."""

    def __init__(self, on_frame: Callable[[Frame], None], on_end: Callable[[], None]) -> None:
        self._on_frame = on_frame
        self._on_end = on_end
        self._resources = contextlib.AsyncExitStack()
        self._websocket: aiohttp.ClientWebSocketResponse | None = None
        self._unsent: asyncio.Queue[Frame] = asyncio.Queue()
        self._tasks: list[asyncio.Task[None]] = []
        self._max_payload = math.inf

    async def open(self, url: str, transport: Transport) -> None:
        http = await self._resources.enter_async_context(aiohttp.ClientSession())
        try:
            websocket = self._websocket = await http.ws_connect(
                _websocket_url(url, transport.path),
                headers=transport.headers,
                ssl=transport.ssl_context or True,
                max_msg_size=MESSAGE_BYTES_MAX,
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
            asyncio.create_task(self._write(websocket)),
        ]
        self._tasks[0].add_done_callback(lambda _: self._on_end())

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

    async def _read(self, websocket: aiohttp.ClientWebSocketResponse, silence_max_s: float) -> None:
        with contextlib.suppress(TimeoutError, OSError, aiohttp.ClientError):
            while True:
                message = await websocket.receive(silence_max_s)
                if message.type is aiohttp.WSMsgType.BINARY:
                    self._on_frame(bytes(message.data))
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
                frame = await self._unsent.get()
                await (websocket.send_str(frame) if isinstance(frame, str) else websocket.send_bytes(frame))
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
