"""Keeps a session connected: reconnects, resumes, renews the token and acknowledges handled events."""

import asyncio
import contextlib
import itertools
import logging
import random
import time
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from functools import partial
from typing import Any

from .. import _retry, _version
from .._callbacks import resolve
from .._results import Disconnected, RoomcastError
from ._connection import Connection
from ._events import Event, Gap
from ._inbox import Inbox
from ._position import epoch_of, is_offset
from ._rooms import Rooms
from ._socket import Transport, Untrusted
from ._tokens import text
from ._user import User
from ._withdrawal import Withdrawal

CONNECT_TIMEOUT_S = 10
FINISH_TIMEOUT_S = 5
ACK_INTERVAL_S = 1
ACK_TIMEOUT_S = 5
RENEWAL_INTERVAL_S = 1
# A shorter connection without events counts as a failed attempt, as when a backend's connect handler fails.
STABLE_S = 1

Token = str | bytes | Callable[[], str | bytes | Awaitable[str | bytes]] | None

_logger = logging.getLogger("roomcast.client")


class Session:
    def __init__(
        self,
        urls: list[str],
        transport: Transport,
        inbox: Inbox,
        rooms: Rooms,
        *,
        auth: Mapping[str, object],
        token: Token,
        timeout: float,
        keep: bool,
    ) -> None:
        """With `keep`, the session stays recoverable after the client has stopped."""
        self.id: str | None = None
        self.error: RoomcastError | None = None
        """The rejection with which requests fail. Only a `Disconnected` is final."""
        self.last_failure = "no node has responded"
        self.changed = asyncio.Event()
        self.user = User()
        self._urls = urls
        self._transport = transport
        self._inbox = inbox
        self._rooms = rooms
        self._auth = {**auth, "meta": True, "ack": "manual"}
        self._token = token
        self._timeout = timeout
        self._keep = keep
        self._has_sent_connect = False
        self._has_replaced_token = False
        self._withdrawal: Withdrawal | None = None
        # The rooms that the current connection has named in its connect.
        self._named: list[str] = []
        # The client's offset before the first event of the current connection.
        self._first_offset: str | None = None
        self._ready: Connection | None = None
        self._has_session = asyncio.Event()
        self._token_expiring = asyncio.Event()

    @property
    def connection(self) -> Connection | None:
        """The open connection, once it has a session with all rooms."""
        return self._ready if self._ready and not self._ready.ended.is_set() else None

    async def run(self) -> Disconnected:
        """Connects to one node after the other, until the server rejects or disconnects the client."""
        delays = _retry.delays()
        urls = itertools.cycle(random.sample(self._urls, len(self._urls)))
        # A draining node names a retry time too, which must not delay the move to another node.
        retry_at: dict[str, float] = {}
        untrusted: set[str] = set()
        while True:
            if (url := next(urls)) in retry_at:
                await asyncio.sleep(retry_at.pop(url) - time.monotonic())
            connection = Connection(self._transport, self._receive)
            start = time.monotonic()
            try:
                await _first(self._serve(connection, url), connection.ended.wait())
                self.last_failure = f"{url}: the connection was lost"
            except Exception as error:  # noqa: BLE001 - the token callbacks can raise anything
                self.last_failure = f"{url}: {error!r}"
                if isinstance(error, RoomcastError):
                    retry_at[url] = time.monotonic() + _retry.pause(0, error.retry_after)
                if isinstance(error, Untrusted):
                    untrusted.add(url)
                # No wait helps a first connect whose TLS settings fit no node.
                if not self.id and untrusted.issuperset(self._urls):
                    connection.end(Disconnected("unavailable", self.last_failure))
            except asyncio.CancelledError:
                if self._has_session.is_set() or (self._named and not self._keep):
                    await self._finish(connection)
                raise
            finally:
                await connection.close()
            if connection.error and await self._outlasts(connection.error):
                continue
            if connection.error and not self._tries_new_token(connection.error):
                self.error = connection.error
                self.changed.set()
                # After a takeover, the queued events belong to the other process.
                if connection.error.code == "taken_over":
                    self._inbox.stop()
                return connection.error
            _logger.log(logging.INFO if connection is self._ready else logging.WARNING, self.last_failure)
            has_events = self._inbox.received.resume != self._first_offset
            was_useful = time.monotonic() - start > STABLE_S or has_events
            if connection is self._ready and was_useful:
                delays = _retry.delays()
            await asyncio.sleep(next(delays))

    async def _outlasts(self, error: Disconnected) -> bool:
        """Waits for the next attempt if a change of the cluster's document can explain the rejection."""
        # A namespace that the policy no longer lists has no code of its own.
        is_withdrawn = error.code in ("forbidden", "token_invalid") or error.message == "Invalid namespace"
        # A user without a token has signed out.
        is_withdrawn |= error.code == "token_missing" and not self.user.has_identity
        if not (is_withdrawn and self.id):
            return False
        withdrawal = self._withdrawal = self._withdrawal or Withdrawal()
        if not withdrawal.postpone():
            return False
        _logger.warning("the server has rejected the client, which keeps trying: %s", error)
        self.error = RoomcastError(error.code, error.message)
        self.changed.set()
        await asyncio.sleep(withdrawal.retry_at - time.monotonic())
        self.error = None
        return True

    def _tries_new_token(self, error: Disconnected) -> bool:
        """A restore revokes all earlier tokens, including one that the client has just fetched."""
        if error.code != "token_revoked" or not callable(self._token) or self._has_replaced_token:
            return False
        self._has_replaced_token = True
        return True

    async def _serve(self, connection: Connection, url: str) -> None:
        """Uses the connection until the inbox needs the events that it has discarded."""
        self._has_session.clear()
        self._named = []
        self._token_expiring.clear()
        self._inbox.resume()
        async with asyncio.timeout(self._timeout):
            await self._fetch_token()
        position = self._inbox.received
        resume = {"pid": position.pid, "offset": position.resume} if position.pid else {}
        auth = self._auth | {name: value for name, value in resume.items() if value}
        # The rooms may be why the first connect has failed, because they can exceed a limit of the node.
        named = [] if self._has_sent_connect else await self._rooms.for_connect(auth)
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            await connection.open(url, auth | {"roomcast:join": named} if named else auth)
        self._has_sent_connect, self._named = True, named
        problem = "the node has not accepted the connect"
        try:
            async with asyncio.timeout(self._timeout):
                await connection.accepted.wait()
                problem = (
                    f"the server has sent no roomcast:session; expected Roomcast {_version.NEEDED} or later"
                )
                # The caller's deadline can end before this one.
                self.last_failure = f"{url}: {problem}"
                await self._has_session.wait()
        except TimeoutError:
            raise TimeoutError(problem) from None
        self.last_failure = f"{url}: the client has not finished joining its rooms again"
        await self._rooms.restore(connection)
        self._ready = connection
        self.changed.set()
        renewals = (
            self._renew(connection),
            self._rooms.renew_tokens(connection),
            self._rooms.regain(connection),
        )
        await _first(self._inbox.drained.wait(), self._report_progress(connection), *renewals)

    async def _fetch_token(self) -> None:
        if self._token is not None:
            token = await resolve(self._token()) if callable(self._token) else self._token
            self._auth["token"] = text(token)

    async def _renew(self, connection: Connection) -> None:
        """Retries until the node accepts a new token or closes the connection."""
        accepted = self._auth.get("token")
        while await self._token_expiring.wait():
            self._token_expiring.clear()
            retry_after = None
            try:
                await self._fetch_token()
                if (token := self._auth.get("token")) == accepted:
                    # The application may cache its token.
                    self._token_expiring.set()
                else:
                    await connection.request("token", token)
                    accepted = token
            except Exception as error:  # noqa: BLE001 - the token callback can raise anything
                _logger.warning("the token was not renewed: %r", error)
                retry_after = error.retry_after if isinstance(error, RoomcastError) else None
                self._token_expiring.set()
            await asyncio.sleep(_retry.pause(RENEWAL_INTERVAL_S, retry_after))

    async def _report_progress(self, connection: Connection) -> None:
        reported = None
        while True:
            await asyncio.sleep(ACK_INTERVAL_S)
            position, offset = self._inbox.received, self._handled_offset()
            if offset and (offset, position.joins) != reported:
                reported = offset, position.joins
                if position.needs_bound:
                    await self._request_bound(connection, offset, position.joins)
                else:
                    await connection.emit("ack", offset)

    async def _request_bound(self, connection: Connection, handled: str, join: int) -> None:
        """The node responds to `ack` with the offset of that request, which follows all earlier joins."""
        # An application that handles `ack` itself may respond differently, or not at all.
        with contextlib.suppress(TimeoutError, RoomcastError):
            async with asyncio.timeout(ACK_TIMEOUT_S):
                match await connection.request("ack", handled):
                    case {"offset": offset} if is_offset(offset) and offset != handled:
                        self._inbox.advance(self._inbox.received.with_bound(join, offset))

    def _handled_offset(self) -> str | None:
        """An `ack` of a session's first offset confirms a subscriber's loss, so it must follow the gap."""
        handled = self._inbox.handled
        return handled.resume if handled.pid == self._inbox.received.pid else None

    async def _finish(self, connection: Connection) -> None:
        with contextlib.suppress(TimeoutError, RoomcastError):
            async with asyncio.timeout(FINISH_TIMEOUT_S):
                if self._keep and (offset := self._handled_offset()):
                    await connection.request("ack", offset)
                await _first(connection.flush(end_session=not self._keep), connection.ended.wait())

    def _receive(self, connection: Connection, data: list[Any], ack_id: int | None, size: int) -> None:
        if not self._has_session.is_set() and (problem := _mismatch(data)):
            return connection.end(Disconnected(_version.MISMATCH, problem))
        # A durable subscriber's events end with an offset after the metadata.
        name, *args, meta = data[:-1] if isinstance(data[-1], str) else data
        # The API can publish any name. Only the node's own events have no offset.
        notice = name if meta.get("offset") is None else None
        if notice == "roomcast:session":
            self.user.begin_session(args[0])
            self._begin_session(args[0], meta["resume"])
        elif notice == "roomcast:token_expiring":
            self._token_expiring.set()
        elif notice == "roomcast:disconnect":
            connection.end(Disconnected(args[0]["reason"], "the server ended the connection permanently"))
        elif notice == "roomcast:reconnect":
            _logger.info("the server closes the connection: %s", args[0]["reason"])
        else:
            rooms, sender, stored = tuple(meta["rooms"]), meta.get("sender"), meta.get("stored", True)
            at = meta.get("at")
            event = Event(str(name), tuple(args), meta["offset"], rooms, meta["origin"], sender, stored, at)
            self._rooms.observe(event, is_deliberate=meta.get("reason") == "removed")
            if not (notice and event.name.startswith("roomcast:")):
                reply = None if ack_id is None else partial(connection.acknowledge, ack_id)
                self._inbox.add(event, meta.get("resume"), reply, size)
            if notice in ("left", "roomcast:left", "roomcast:gap"):
                self._inbox.pass_notice(meta["resume"])

    def _begin_session(self, session: dict[str, Any], start: str) -> None:
        position, epoch = self._inbox.received, epoch_of(start)
        reason = None if session["reason"] == "new" else session["reason"]
        self._rooms.removed = set(session.get("removed", ()))
        # A subscriber's name can recover a newer session than the one that this client knows.
        if not position.pid or session["pid"] != position.pid:
            is_lost = reason or position.pid or self.id
            gap = Gap(reason or "unknown") if is_lost else None
            self._inbox.advance(position.with_session(session["pid"], start), gap)
        elif not session["recovered"]:
            # The node repeats a subscriber's loss, although the session that replaced it continues.
            self._inbox.advance(position.with_repeats(epoch), Gap(reason or "unknown"))
        elif epoch != position.epoch:
            # A restored session has the rooms that it had in the backup.
            self._inbox.advance(position.with_repeats(epoch))
        elif "rooms" in session:
            self._rooms.keep_only(set(session["rooms"]))
        if is_offset(offset := session.get("offset")):
            self._rooms.started_in(sorted(set(self._named).intersection(session["rooms"])), offset)
        if not self._inbox.received.resume:
            # A position that version 0.3.0 has stored has no offset before its first event.
            self._inbox.advance(replace(self._inbox.received, resume=start))
        self._first_offset = self._inbox.received.resume
        self.id, self._has_replaced_token, self._withdrawal = session["id"], False, None
        self._has_session.set()


def _mismatch(first: list[Any]) -> str | None:
    """Only the session states the version, because a publisher chooses the arguments of any other event."""
    match first:
        case ["roomcast:session", {"version": stated}, *_]:
            pass
        case ["roomcast:disconnect" | "roomcast:reconnect", *_]:
            # A node can end a connection before its session.
            return None
        case _:
            stated = None
    return _version.describe_mismatch("the server", stated, "another Socket.IO server")


async def _first(*jobs: Awaitable[object]) -> None:
    """Runs the jobs until one of them returns or raises, and cancels the others."""
    tasks = [asyncio.ensure_future(job) for job in jobs]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        for task in done:
            task.result()
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
