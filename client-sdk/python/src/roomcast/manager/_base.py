"""The options of both managers, their state in each process, and the encoding of a message."""

import contextlib
import logging
import os
import re
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import Future
from typing import Any, Generic, TypeVar

from .. import _outage
from .._endpoints import ApiToken, Endpoints, Tls
from .._results import RoomcastError
from . import _library
from ._connection import Channel
from ._exit import OpenRequests
from ._follower import Follower
from ._library import BaseManager, Message
from ._outbox import Outbox

MESSAGE_BYTES_MAX = 32 << 20
"""A larger message reaches only the clients of its own server, and is a gap for the other servers."""
CONNECT_WAIT_MAX_S = 10
"""How long a client waits for its server to start reading. Its transport is then closed, so it retries."""
CONNECT_POLL_S = 0.1
"""How often a waiting client checks whether the cluster has become unreachable."""

_Event = TypeVar("_Event")


def _namespace(channel: str) -> str:
    if not isinstance(channel, str) or not re.fullmatch(r"[\w.:/#@-]{1,100}", channel, re.ASCII):
        raise ValueError(f"channel is {channel!r}; expected 1 to 100 letters, digits or any of _.:/#@-")
    return f"/python-socketio/{channel}"


class Base(BaseManager, Generic[_Event]):  # type: ignore[misc]
    name = "roomcast"
    channel: str

    def __init__(
        self,
        nodes: str | Iterable[str],
        channel: str,
        write_only: bool = False,
        logger: logging.Logger | None = None,
        json: Any = None,
        *,
        token: ApiToken = None,
        tls: Tls | bool | None = None,
        timeout: float | None = None,
    ) -> None:
        """Connects at the first use. The arguments from `channel` to `json` are those of `RedisManager`.

        `channel` names the application. All of its processes use that name, and no other application does.

        After attempts have failed for `timeout` seconds, no caller waits for the cluster until it is back.
        Without a `timeout`, that takes 15 seconds, 2 seconds if no node accepts a connection, and no time
        if the channel is full.

        `nodes`, `token` and `tls` are those of `Publisher`. A rejected token or a closed namespace counts as
        an outage, and the token is read again for each attempt.

        Each server process holds one `follow` stream. A node allows 256 streams per channel, or 48 for a
        token that is limited to the channel's namespace.
        """
        _library.check_managers()
        timeout = _outage.checked_timeout(timeout)
        self._channel = Channel(Endpoints(nodes, token, tls), _namespace(channel), timeout)
        # The keys are process IDs, because a forked process must not use its parent's state.
        self._outboxes: dict[int, Outbox] = {}
        self._listening: dict[int, _Event] = {}
        self._requests_by_process: dict[int, OpenRequests] = {}
        super().__init__(channel=channel, write_only=write_only, logger=logger)
        if json is not None:
            self.json = json

    def set_server(self, server: Any) -> None:
        _library.check_server(server)
        super().set_server(server)
        if not self.write_only:
            _library.wrap_requests(server, self._tracked)
        _library.check_emits(server)

    def _tracked(self, handle_request: Any) -> Any:
        """Returns a request handler that counts its calls, and flushes at the end of the last one."""
        raise NotImplementedError

    def _begin_request(self) -> object:
        request = self._requests.begin()
        self._outbox.announce()
        return request

    def _end_request(self, request: object) -> bool:
        """Returns whether the request was the last one."""
        return self._requests.end(request, lambda: _library.has_clients(self.server))

    @property
    def host_id(self) -> str:
        """Differs after a fork. Servers with the same ID would ignore each other's messages."""
        return f"{self._host_id}-{os.getpid()}"

    @host_id.setter
    def host_id(self, value: str) -> None:
        self._host_id = value

    @property
    def _outbox(self) -> Outbox:
        if outbox := self._outboxes.get(pid := os.getpid()):
            return outbox
        outbox = Outbox(self._channel, self._get_logger(), self._requests.may_queue_soon)
        return self._outboxes.setdefault(pid, outbox)

    @property
    def _requests(self) -> OpenRequests:
        pid, requests = os.getpid(), self._requests_by_process
        return requests.get(pid) or requests.setdefault(pid, OpenRequests())

    def _follower(self) -> Follower:
        return Follower(self._channel, self._get_logger(), self._outbox)

    def _send(self, message: Message) -> Future[str] | None:
        """Queues a message. Returns a future if the caller must wait until the message is stored."""
        outbox = self._outbox
        is_congested = outbox.is_congested
        outbox.put(self._encode(message))
        # This check follows the put, because the last request can end at any time.
        may_return = self._requests.will_flush and (outbox.is_stalled or not is_congested)
        return None if may_return and outbox.promise() else outbox.flush()

    def _admission_waits(self) -> Iterator[float]:
        """The times for which a new client waits for its server to start reading. It may hold a thread."""
        deadline = time.monotonic() + CONNECT_WAIT_MAX_S
        while not self._outbox.is_stalled and time.monotonic() < deadline:
            yield CONNECT_POLL_S

    @contextlib.contextmanager
    def _reporting(self, message: Message) -> Iterator[None]:
        """A server's handlers expect no exception, because `RedisManager` only logs its failures."""
        try:
            yield
        except RoomcastError as error:
            if self.write_only:
                raise
            what = message.get("event", message["method"])
            self._get_logger().error("roomcast: %r has not reached the other servers: %s", what, error)

    def _encode(self, message: Message) -> bytes:
        try:
            text: str | bytes = _library.json_module(self).dumps(_library.to_wire(message))
        except (TypeError, ValueError, RecursionError) as error:
            raise RoomcastError("invalid", f"the message cannot be encoded as JSON: {error}") from error
        line = text.encode(errors="surrogatepass") if isinstance(text, str) else text
        if len(line) > MESSAGE_BYTES_MAX:
            if not self.write_only:
                self._outbox.drop()
            problem = f"the message has {len(line)} bytes; expected at most {MESSAGE_BYTES_MAX}"
            raise RoomcastError("too_large", problem)
        # In JSON, a line break can only be white space.
        return line.replace(b"\n", b" ")

    def _decode(self, lines: list[bytes]) -> Iterator[Message]:
        for line in lines:
            try:
                text = line.decode(errors="surrogatepass")
                message = _library.from_wire(_library.json_module(self).loads(text))
            except Exception:  # noqa: BLE001 - the application chooses the JSON module
                self._get_logger().exception("roomcast: a message of another process cannot be decoded")
            else:
                yield message

    def _log_not_listening(self) -> None:
        text = "roomcast: a client must reconnect, because this server cannot use %s yet"
        self._get_logger().error(text, self._channel.namespace)
