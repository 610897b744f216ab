"""The client's public class, which starts and stops its tasks and retries requests."""

import asyncio
import contextlib
import re
import ssl
import time
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from functools import partial
from typing import Any, Self, TypeVar
from urllib.parse import urlsplit

from .. import _checks, _payload, _retry
from .._callbacks import T, on_own_loop
from .._checks import Name, Names
from .._results import Disconnected, Published, PublishError, RoomcastError
from ._connection import Connection
from ._events import Event, Gap
from ._inbox import Inbox
from ._position import is_offset, without_boundary
from ._rooms import Rooms, RoomToken
from ._session import Session, Token
from ._socket import Transport
from ._store import Store

_RESERVED_AUTH = frozenset({"ack", "meta", "offset", "pid", "recovery", "subscriber"})
# A query can have commas too.
_NEXT_URL = re.compile(r",(?=\s*\w+://)")
_Handler = TypeVar("_Handler", bound=Callable[[Event], object])


class Client:
    """A client of one namespace. `async with` connects it, and can be used once.

    Every callback may be a plain function or a coroutine function.

    - `urls`: one URL, or those of several nodes. `namespace` and `path` are as in Socket.IO.
    - `on_gap`: receives each `Gap`, in order with the handlers.
    - `rooms`: the rooms that `async with` joins. It raises the errors of `join`.
    - `token`: a JWT, or a function that is called for each connect and before the token expires.
    - `room_token`: a function that returns a room's token or None. It is called again before that token
      expires. After a lost session, such rooms are replayed one after the other.
    - `auth`, `headers`, `ssl_context`: further fields of `auth`, HTTP headers, and the TLS settings.
    - `store`: keeps the position across restarts. Its speed limits the rate of events.
    - `subscriber`: the name of a durable subscriber. In production, the client needs an identity.
    - `timeout`: the seconds for the first connect, and for a request with its retries. Reconnects have no
      limit.
    - `queue_bytes_max`: the limit for unhandled events. The client discards further events, and resumes
      when the handlers have caught up. Events that are not stored are then lost.
    - `default`: converts a value that JSON lacks, or raises `TypeError`, as for `json.dumps`.

    A reconnect with another identity starts a new session and reports a gap. Pending requests then fail
    with `user_changed`, or with `unknown_outcome` if the server may have received them. After a restore
    from a backup, the client repeats its joins and its latest leaves.
    """

    def __init__(
        self,
        urls: str | Iterable[str],
        *,
        on_gap: Callable[[Gap], object],
        namespace: str = "/",
        rooms: Names = (),
        token: Token = None,
        room_token: RoomToken | None = None,
        auth: Mapping[str, object] | None = None,
        store: Store | None = None,
        subscriber: str | None = None,
        path: str = "/socket.io/",
        headers: Mapping[str, str] | None = None,
        ssl_context: ssl.SSLContext | None = None,
        timeout: float = 30,
        queue_bytes_max: int = 16 << 20,
        default: _payload.Default | None = None,
    ) -> None:
        if not callable(on_gap):
            raise TypeError(f"on_gap is {on_gap!r}; expected a function that takes a Gap")
        if reserved := _RESERVED_AUTH.intersection(auth or ()):
            raise ValueError(f"auth contains {sorted(reserved)}, which the client sets")
        self._timeout = _checks.positive("timeout", timeout)
        self._inbox = Inbox(namespace, on_gap, store, _checks.positive("queue_bytes_max", queue_bytes_max))
        self._initial_rooms = _checks.names("rooms", rooms, may_be_empty=True)
        self._rooms = Rooms(self._inbox, self._initial_rooms, room_token, timeout)
        self._session = Session(
            [_checked_url(url) for each in _checks.names("urls", urls) for url in _NEXT_URL.split(each)],
            Transport(
                _checks.namespace(namespace),
                path,
                headers or {},
                ssl_context,
                _checks.function("default", default),
            ),
            self._inbox,
            self._rooms,
            auth={**(auth or {}), **({} if subscriber is None else {"subscriber": subscriber})},
            token=token,
            timeout=timeout,
            keep=store is not None or subscriber is not None,
        )
        self._task: asyncio.Task[None] | None = None
        self._error_reported = False

    @property
    def id(self) -> str | None:
        """The socket's ID, which changes only when the session is lost."""
        return self._session.id

    @property
    def _loop(self) -> asyncio.AbstractEventLoop | None:
        """The event loop that has started the client. Requests may also come from other loops."""
        return self._task.get_loop() if self._task else None

    @property
    def connected(self) -> bool:
        return self._session.connection is not None

    @property
    def rooms(self) -> frozenset[str]:
        """The rooms that the client has joined, including those in its store."""
        return frozenset(self._inbox.received.rooms)

    def on(self, event: str) -> Callable[[_Handler], _Handler]:
        """Registers the event's handler. `*` handles all events that have no other handler.

        Register it before the client starts. Its result is the acknowledgement, if the server requests one.
        """

        def register(handler: _Handler) -> _Handler:
            if self._task:
                raise RuntimeError("register handlers before `async with`, or they would miss events")
            self._inbox.handlers[event] = handler
            return handler

        return register

    async def __aenter__(self) -> Self:
        if self._task:
            raise RuntimeError("this client has already been used; create another one")
        await self._inbox.load()
        task = self._task = asyncio.create_task(self._run())
        task.add_done_callback(lambda _: self._session.changed.set())
        try:
            async with self._deadline(lambda: "unavailable"):
                await self._connection()
            if missing := [name for name in self._initial_rooms if name not in self._inbox.received.rooms]:
                await self.join(missing)
        except BaseException as error:
            # A handler may have called stop() during the replay.
            if isinstance(error, Disconnected) and error.code == "stopped":
                return self
            task.cancel()
            await asyncio.wait([task])
            raise
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        task = self._started()
        self.stop()
        if kind:
            task.cancel()
            await asyncio.wait([task])
        elif not self._error_reported:
            await task

    def stop(self) -> None:
        """Stops the client after the running handler. A handler may call it."""
        self._inbox.stop()

    async def wait(self) -> None:
        """Returns after `stop`. Raises `Disconnected`, or the exception of a handler or the store."""
        await asyncio.wait([self._started()])
        self._error_reported = True
        self._started().result()

    @on_own_loop
    async def join(self, rooms: Names, *, after: str | None = None) -> None:
        """Joins rooms. The rooms that are not in `self.rooms` first replay their events after `after`."""
        names = _checks.names("rooms", rooms)
        if after is not None and not is_offset(after := without_boundary(after)):
            raise ValueError(f"after is {after!r}; expected the offset of an event")
        self._started()
        async with self._turn() as timeout:
            with self._rooms.adding(names, after):
                await self._retry(partial(self._rooms.join, names), timeout)

    @on_own_loop
    async def leave(self, room: Name) -> None:
        """Leaves a room. Its events that are already queued are still handled."""
        [name] = _checks.names("room", [room])
        async with self._turn() as timeout:
            await self._retry(partial(self._rooms.leave, name), timeout)

    @on_own_loop
    async def publish(
        self,
        rooms: Names,
        event: str,
        *args: object,
        exclude: Names = (),
        key: Name | None = None,
    ) -> Published:
        """Publishes the event once, also across reconnects, or raises `PublishError`."""
        key = _checks.key(key) or uuid.uuid4().hex
        excluded = _checks.names("exclude", exclude, may_be_empty=True)
        target = {"rooms": _checks.names("rooms", rooms), "except": excluded, "key": key}
        sessions: set[str | None] = set()
        user, may_be_applied = self._session.user.number, False

        async def attempt(connection: Connection) -> Any:
            nonlocal may_be_applied
            self._check_user(user)
            sessions.add(self._session.id)
            # Without an identity, a key is valid only in its session.
            if len(sessions) > 1 and not self._session.user.has_identity:
                return None
            try:
                return await connection.request("publish", target, event, *args)
            except RoomcastError as error:
                may_be_applied |= error.code in _retry.OUTCOME_UNKNOWN
                raise

        try:
            ack = await self._retry(attempt, self._timeout)
        except RoomcastError as error:
            if isinstance(error, Disconnected) and not may_be_applied:
                raise
            raise _retry.publish_error(error, key, may_be_applied=may_be_applied) from None
        if ack is None:
            raise PublishError("unknown_outcome", "the session was lost, and the key with it", key)
        return Published(ack["offset"], ack.get("duplicate", False))

    @on_own_loop
    async def call(self, event: str, *args: object) -> Any:
        """Emits an event at most once. Returns its acknowledgement, or raises the error in it."""
        connection = await self._connection_of_user()
        async with self._deadline(lambda: "unknown_outcome"):
            return await connection.request(event, *args)

    @on_own_loop
    async def emit(self, event: str, *args: object) -> None:
        """Emits an event at most once, without an acknowledgement."""
        await (await self._connection_of_user()).emit(event, *args)

    def _started(self) -> asyncio.Task[None]:
        if self._task is None:
            raise RuntimeError("the client is not started; use `async with client:`")
        return self._task

    @contextlib.asynccontextmanager
    async def _turn(self) -> AsyncIterator[float]:
        """Waits for the earlier joins and leaves, and yields the time that remains for this one.

        Without a connection, that wait counts, so that the calls of an outage do not time out one by one.
        """
        deadline = time.monotonic() + self._timeout
        async with self._rooms.changing:
            yield self._timeout if self.connected else deadline - time.monotonic()

    @contextlib.asynccontextmanager
    async def _deadline(self, code: Callable[[], str], timeout: float | None = None) -> AsyncIterator[None]:
        try:
            async with asyncio.timeout(self._timeout if timeout is None else timeout):
                yield
        except TimeoutError:
            cause = "the request has not succeeded" if self.connected else self._session.last_failure
            raise RoomcastError(code(), f"timed out after {self._timeout} s: {cause}") from None

    async def _connection(self) -> Connection:
        while not self._started().done():
            if self._session.error:
                raise self._session.error
            if connection := self._session.connection:
                return connection
            self._session.changed.clear()
            await self._session.changed.wait()
        if not self._started().cancelled():
            await self.wait()
        raise Disconnected("stopped", "the client has stopped")

    async def _connection_of_user(self) -> Connection:
        user = self._session.user.number
        async with self._deadline(lambda: "unavailable"):
            connection = await self._connection()
        self._check_user(user)
        return connection

    def _check_user(self, user: int) -> None:
        if user != self._session.user.number:
            raise RoomcastError("user_changed", "the client has reconnected as another user")

    async def _retry(self, attempt: Callable[[Connection], Awaitable[T]], timeout: float) -> T:
        delays, deadline = _retry.delays(), time.monotonic() + timeout
        code, may_be_applied = "unavailable", False
        async with self._deadline(lambda: "unknown_outcome" if may_be_applied else code, timeout):
            while True:
                connection = await self._connection()
                was_uncertain, may_be_applied = may_be_applied, True
                try:
                    return await attempt(connection)
                except RoomcastError as error:
                    if error.code not in _retry.TEMPORARY:
                        raise
                    code, may_be_applied = error.code, was_uncertain or error.code in _retry.OUTCOME_UNKNOWN
                    delay = _retry.pause(next(delays), error.retry_after)
                    if error.retry_after and not may_be_applied and time.monotonic() + delay >= deadline:
                        raise
                await asyncio.sleep(delay)

    async def _run(self) -> None:
        connecting = asyncio.create_task(self._session.run())
        connecting.add_done_callback(lambda _: self._inbox.stop(drain=True))
        try:
            await self._inbox.run()
        finally:
            connecting.cancel()
            await asyncio.wait([connecting])
        if not connecting.cancelled():
            raise connecting.result()


def _checked_url(url: str) -> str:
    parts = urlsplit(url := url.strip())
    if parts.scheme not in ("http", "https", "ws", "wss") or not parts.hostname or parts.port == 0:
        raise ValueError(f"the URL {url!r} is invalid; expected http://HOST:PORT or https://HOST:PORT")
    if parts.path not in ("", "/"):
        raise ValueError(f"the URL {url!r} has a path; use the option namespace or path")
    return url
