"""Joins and leaves rooms, renews their room tokens, and joins them again in a new session."""

import asyncio
import contextlib
import json
import logging
import math
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any

from .._callbacks import resolve
from .._results import RoomcastError
from .._retry import TEMPORARY
from ._connection import Connection, checked
from ._events import Event, Gap
from ._inbox import Inbox
from ._position import is_offset
from ._tokens import claim, text
from ._withdrawal import Withdrawal

# The node's limit. Further rooms need a join.
CONNECT_ROOMS_MAX = 1000
# A connect names no rooms if its `auth` would be larger. A node's handlers get at most 16 KiB of it.
CONNECT_BYTES_MAX = 8 << 10
# The shortest time between two renewals of a room's token.
RENEWAL_INTERVAL_S = 1

RoomToken = Callable[[str], str | bytes | Awaitable[str | bytes | None] | None]

_logger = logging.getLogger("roomcast.client")


class Rooms:
    def __init__(
        self, inbox: Inbox, initial: Sequence[str], room_token: RoomToken | None, timeout: float
    ) -> None:
        self._inbox = inbox
        self._initial = initial
        self._room_token = room_token
        self._timeout = timeout
        # Joins and leaves run one at a time.
        self.changing = asyncio.Lock()
        self._adding: list[str] = []
        # The rooms that a policy has taken away, each with the offset at which it continues.
        self._withdrawn: dict[str, tuple[Withdrawal, str | None]] = {}
        # The rooms whose leave may have been applied without an acknowledgement so far.
        self._leaving: set[str] = set()
        # The rooms whose removal the current connection's replay will announce.
        self.removed: set[str] = set()
        # The Unix times of each room's next renewal and of its token's expiry. A stored room has none yet.
        self._renewals: dict[str, tuple[float, float]] = {}

    async def for_connect(self, auth: Mapping[str, object]) -> list[str]:
        """The initial rooms that a connect with this `auth` can name."""
        # Their live events would overtake the replay of the known rooms.
        if self._inbox.received.rooms:
            return []
        batches = await self._batches(self._initial[:CONNECT_ROOMS_MAX])
        names = [name for batch, token in batches if not token for name in batch]
        return names if names and len(json.dumps([auth, names], default=str)) <= CONNECT_BYTES_MAX else []

    def started_in(self, names: Sequence[str], offset: str) -> None:
        """Records the rooms that a connect has joined."""
        position = self._inbox.received
        names = [name for name in names if name not in position.rooms]
        self._schedule(names, None)
        self._inbox.advance(position.with_rooms(names, None).with_join(names, offset))

    @contextlib.contextmanager
    def adding(self, names: Sequence[str], after: str | None) -> Iterator[None]:
        """Tracks new rooms while the caller joins them. `restore` leaves them to the caller."""
        inbox = self._inbox
        self._leaving.difference_update(names)
        self._adding = [name for name in names if name not in inbox.received.rooms]
        inbox.advance(inbox.received.with_rooms(self._adding, after))
        try:
            yield
        except BaseException:
            failed = [name for name in self._adding if name in inbox.received.pending]
            inbox.advance(inbox.received.without_rooms(failed))
            raise
        finally:
            self._adding = []

    async def join(self, names: Sequence[str], connection: Connection) -> None:
        for batch, token in await self._batches(names):
            await self._join(connection, batch, token, self._inbox.received.after(batch))

    async def leave(self, name: str, connection: Connection) -> None:
        def on_ack(ack: object) -> None:
            self._leaving.discard(name)
            checked(ack)
            self._inbox.advance(self._inbox.received.with_leave(name))

        self._leaving.add(name)
        self._withdrawn.pop(name, None)
        await connection.request("leave", name, on_ack=on_ack)

    async def restore(self, connection: Connection) -> None:
        """Repeats leaves, and joins all pending rooms. Raises only temporary failures."""
        for name in sorted(self._inbox.received.leaving):
            await self._repeat_leave(connection, name)
        pending = sorted(self._inbox.received.pending.difference(self._adding, self.removed))
        for batch, token in await self._batches(pending):
            await self._restore(connection, batch, token, self._inbox.received.after(batch))

    async def renew_tokens(self, connection: Connection) -> None:
        """Joins a room again after half of its token's remaining time. Runs until it is cancelled."""
        while True:
            await asyncio.sleep(RENEWAL_INTERVAL_S)
            rooms = self._inbox.received.rooms if self._room_token else {}
            self._renewals = {name: self._renewals.get(name, (0, 0)) for name in rooms}
            for name, (due, expiry) in list(self._renewals.items()):
                if due <= time.time() and self._is_settled(name):
                    self._renewals[name] = (time.time() + expiry) / 2, expiry
                    try:
                        async with asyncio.timeout(self._timeout):
                            await self._renew(connection, name)
                    except Exception as error:  # noqa: BLE001 - the token callback can raise anything
                        _logger.warning("the token of the room %r was not renewed: %r", name, error)

    async def regain(self, connection: Connection) -> None:
        """Joins the withdrawn rooms again once the policy allows them. Runs until it is cancelled."""
        while True:
            await asyncio.sleep(RENEWAL_INTERVAL_S)
            for name, (withdrawal, after) in list(self._withdrawn.items()):
                if withdrawal.retry_at > time.monotonic():
                    continue
                async with self.changing:
                    if name in self._withdrawn and withdrawal.postpone():
                        self._inbox.advance(self._inbox.received.with_rooms([name], after))
                        await self._restore(connection, [name], None, after)
                    else:
                        self._withdrawn.pop(name, None)

    def observe(self, event: Event, *, is_deliberate: bool) -> None:
        """Turns the server's notices about rooms into gaps."""
        position = self._inbox.received
        match event:
            case Event(name="roomcast:gap", offset=None, args=[{"reason": "undeliverable"} as gap]):
                self._inbox.advance(position, Gap("undeliverable", tuple(gap["rooms"])))
            case Event(name="roomcast:gap", offset=None, args=[{"rooms": list(names)}]):
                # The acknowledgement reports the gaps of the client's own joins.
                if names := [name for name in names if not position.after([name])]:
                    self._inbox.advance(position, Gap("incomplete", tuple(names)))
            case Event(name="left" | "roomcast:left", origin="server", args=[list(names)]):
                names = [name for name in position.rooms if name in names and name not in self._leaving]
                # An event to a room comes from the application.
                if names and position.rooms.keys().isdisjoint(event.rooms):
                    self._remove(names, is_final=is_deliberate)

    def keep_only(self, current: set[str]) -> None:
        """Reports the rooms from which the server has removed the client while it was away."""
        position = self._inbox.received
        kept = current | position.pending | self._leaving | self.removed
        # Without an offset, a backend has handled the join, and may have used another name.
        if names := [name for name, room in position.rooms.items() if room and name not in kept]:
            self._remove(names, is_final=False)

    def _is_settled(self, name: str) -> bool:
        position = self._inbox.received
        return name in position.rooms and name not in position.pending and name not in self._leaving

    def _schedule(self, names: Sequence[str], token: str | None) -> None:
        expiry = claim(token, "exp")
        expiry = expiry if isinstance(expiry, int | float) else math.inf
        self._renewals.update(dict.fromkeys(names, ((time.time() + expiry) / 2, expiry)))

    async def _renew(self, connection: Connection, name: str) -> None:
        [(_, token)] = await self._batches([name])
        if token and self._is_settled(name):
            await connection.request("join", name, {"token": token})
            # The renewal must not undo a removal that has crossed it.
            if name not in self._inbox.received.rooms:
                await connection.request("leave", name)
        self._schedule([name], token)

    def _remove(self, names: Sequence[str], *, is_final: bool) -> None:
        """Reports each room once. Only a permission of the policy is asked for again, and no room token."""
        position, new = self._inbox.received, [name for name in names if name not in self._withdrawn]
        for name in names:
            _, expiry = self._renewals.get(name, (0, 0))
            if is_final or 0 < expiry < math.inf:
                self._withdrawn.pop(name, None)
            elif name in new:
                self._withdrawn[name] = Withdrawal(), position.through(name)
        self._inbox.advance(position.without_rooms(names), Gap("removed", tuple(new)) if new else None)

    async def _repeat_leave(self, connection: Connection, name: str) -> None:
        try:
            async with asyncio.timeout(self._timeout):
                await connection.request("leave", name)
        except RoomcastError as error:
            if error.code in TEMPORARY:
                raise
        # The application may have called `join` for the room in the meantime.
        if name in self._inbox.received.leaving:
            self._inbox.advance(self._inbox.received.with_leave(name))

    async def _batches(self, names: Sequence[str]) -> list[tuple[list[str], str | None]]:
        """Groups the rooms into joins. The rooms that replay share a join, unless they need a token."""
        shared, single = [], []
        for name in names:
            async with asyncio.timeout(self._timeout):
                token = text(await resolve(self._room_token(name))) if self._room_token else None
            if not token and self._inbox.received.after([name]):
                shared.append(name)
            else:
                single.append(([name], token))
        return [(shared, None), *single] if shared else single

    async def _restore(
        self, connection: Connection, names: list[str], token: str | None, after: str | None
    ) -> None:
        """After a rejection, tries each room alone, and then without a replay."""
        try:
            async with asyncio.timeout(self._timeout):
                await self._join(connection, names, token, after)
        except RoomcastError as error:
            if error.code in TEMPORARY:
                raise
            if len(names) > 1:
                for name in names:
                    await self._restore(connection, [name], token, self._inbox.received.after([name]))
            elif after:
                await self._restore(connection, names, token, None)
            else:
                self._remove(names, is_final=bool(token) or error.code != "forbidden")

    async def _join(
        self, connection: Connection, names: list[str], token: str | None, after: str | None
    ) -> None:
        options = {name: value for name, value in (("token", token), ("after", after)) if value}
        args = [names[0] if len(names) == 1 else names, *([options] if options else [])]
        self._inbox.advance(self._inbox.received.with_request(names, after))
        await connection.request("join", *args, on_ack=partial(self._joined, names, after))
        self._schedule(names, token)

    def _joined(self, names: list[str], after: str | None, ack: Any) -> None:
        fields = ack if isinstance(checked(ack), dict) else {}
        position = self._inbox.received
        if after and self._inbox.discarding:
            # The discarded events precede the replay. The rooms stay pending until the next connection.
            return
        if after:
            complete = fields.get("complete") is True and position.can_replay(after)
        else:
            complete = all(name in self._adding for name in position.pending.intersection(names))
        for name in names:
            self._withdrawn.pop(name, None)
        offset = fields["offset"] if is_offset(fields.get("offset")) else None
        if offset and not complete:
            position = position.with_epoch(names, offset)
        # A backend may report the offset of the join itself, which is later than the replay.
        position = position.with_join(names, None if after else offset)
        self._inbox.advance(position, None if complete else Gap("incomplete", tuple(names)))
