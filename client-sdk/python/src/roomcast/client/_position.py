"""What a client has received, as an immutable value.

`pid` and `resume` continue the session. If the session is lost, `rooms` says where each room continues. One
join replays all rooms from the earliest of these offsets, so that their events stay in log order. `wants`
removes the events that the other rooms have already delivered.

An event also advances the rooms that it does not name, or a quiet room would fall behind the retention. But a
backend's acknowledgement can overtake earlier events, so a room waits until its join is `reached`.
"""

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple, Self, TypeGuard

FORMAT = 1
_OFFSET = re.compile(r"[0-9a-z]{1,13}(\.[0-9a-z]{1,13}){2}")


def is_offset(value: object) -> TypeGuard[str]:
    return isinstance(value, str) and _OFFSET.fullmatch(value) is not None


def without_boundary(offset: str) -> str:
    """A join with `last` may be acknowledged with `E.I.O.I.O`, which means "after `E.I.O`"."""
    parts = str(offset).split(".")
    return ".".join(parts[:3]) if len(parts) == 5 and parts[1:3] == parts[3:] else offset


def _order(offset: str) -> tuple[int, ...]:
    return tuple(int(part, 36) for part in offset.split(".")[1:])


def epoch_of(offset: str) -> str:
    return offset.partition(".")[0]


class Room(NamedTuple):
    """The client has the room's events after `start`, up to and including `through`."""

    start: str
    through: str
    after: str | None = None
    """The offset of a join that is not acknowledged yet. A retry must repeat it to learn of a gap."""
    replay_from: str | None = None
    """The `after` of the client's own join in this session. A shared join can begin before `start`."""
    join: int = 0
    """The number of the join that replays the room."""
    repeated: bool = False
    """Whether the session may have been in the room before that join."""


class Bound(NamedTuple):
    """The joins up to and including the number `join` precede `offset` in the log."""

    join: int
    offset: str


@dataclass(frozen=True)
class Position:
    pid: str | None = None
    resume: str | None = None
    rooms: Mapping[str, Room | None] = field(default_factory=dict)
    """None stands for a room without a known offset."""
    pending: frozenset[str] = frozenset()
    """The rooms whose join this session has not acknowledged."""
    requested: frozenset[str] = frozenset()
    """The pending rooms whose join was sent in this session. Their replay may precede the acknowledgement."""
    latest: str | None = None
    """Raises `through` of all rooms whose join is reached, so that an event does not copy `rooms`."""
    early: frozenset[str] = frozenset()
    """The events that a pending room has delivered ahead of its replay."""
    skipped: str | None = None
    """The latest event that this session has replayed from before the start of its rooms."""
    joins: int = 0
    """Counts this session's acknowledged joins with a replay."""
    reached: int = 0
    """The latest join that no undelivered event precedes, except those of its own replay."""
    bound: Bound | None = None
    epoch: str | None = None
    """The epoch at the last connect. A restore from a backup changes it."""
    left: frozenset[str] = frozenset()
    """The rooms that the client has left since its last event. A restore can undo those leaves."""
    leaving: frozenset[str] = frozenset()
    """The rooms whose leave must be repeated."""

    @property
    def needs_bound(self) -> bool:
        return self.joins > max(self.reached, self.bound.join if self.bound else 0)

    def _follows(self, new: str, known: str) -> bool:
        """An offset of the current epoch is later than one of another epoch, which may have been discarded.

        Events from copies of disks keep an earlier epoch, and are ordered by their positions.
        """
        is_newer = epoch_of(new) != epoch_of(known) and self.epoch in (None, epoch_of(new))
        return is_newer or _order(new) > _order(known)

    def _later(self, known: str, new: str | None) -> str:
        return new if new and self._follows(new, known) else known

    def _room(self, name: str) -> Room | None:
        room = self.rooms.get(name)
        if room is None or name in self.pending or room.join > self.reached:
            return room
        return room._replace(through=self._later(room.through, self.latest))

    def _current_rooms(self) -> dict[str, Room | None]:
        return {name: self._room(name) for name in self.rooms}

    def after(self, names: Iterable[str]) -> str | None:
        """The offset from which a join must replay these rooms."""
        offsets = [room.after for name in names if (room := self.rooms.get(name)) and room.after]
        return min(offsets, key=_order, default=None)

    def through(self, name: str) -> str | None:
        """The offset up to which the client has a room's events."""
        return room.after or room.through if (room := self._room(name)) else None

    def wants(self, offset: str, names: Sequence[str]) -> bool:
        """Whether a replayed event is new to the client."""
        if offset in self.early or self._precedes_start(offset, names):
            return False
        rooms = [room for name in names if (room := self._room(name))]
        return all(self._follows(offset, room.through) for room in rooms if self._follows(offset, room.start))

    def _precedes_start(self, offset: str, names: Sequence[str]) -> bool:
        """Whether the client's own join has replayed the event only because another room starts earlier.

        That join replays all events after `replay_from`, so a backend's join can only add earlier ones.
        """
        rooms = [room for name in names if (room := self.rooms.get(name))]
        is_own = any(room.replay_from and self._follows(offset, room.replay_from) for room in rooms)
        return is_own and not any(self._follows(offset, room.start) for room in rooms)

    def can_replay(self, after: str) -> bool:
        """A skipped event may also belong to a further room, but a session is sent each event only once."""
        return not (self.skipped and self._follows(self.skipped, after))

    def incomplete_since(self, earlier: Self) -> tuple[str, ...]:
        """The rooms whose join was acknowledged before the event that makes `can_replay` false for them."""
        if self.skipped == earlier.skipped:
            return ()
        return tuple(
            name
            for name, room in self.rooms.items()
            if room
            and room.join > self.reached
            and earlier.can_replay(room.through)
            and not self.can_replay(room.through)
        )

    def with_event(self, offset: str, resume: str | None, names: Sequence[str]) -> Self:
        """Records an event. Only a replayed event has `resume`."""
        rooms, latest, early = self.rooms, self.latest, self.early
        if (reached := self._reached_by(offset, resume, names)) > self.reached:
            rooms, latest = self._current_rooms(), None
        for name in names:
            room = rooms.get(name)
            if name not in self.pending:
                advances = room is not None and room.join > reached
            elif resume and name in self.requested and room and self.can_replay(room.through):
                advances = True
            else:
                advances, early = False, early | {offset}
            if room and advances:
                rooms = {**rooms, name: room._replace(through=self._later(room.through, offset))}
        if not resume and not self.pending and reached == self.joins:
            early = frozenset()
        skipped = self.skipped
        if resume and self._precedes_start(offset, names):
            skipped = self._later(skipped or offset, offset)
        return replace(
            self,
            resume=resume or offset,
            rooms=rooms,
            latest=self._later(latest or offset, offset),
            early=early,
            skipped=skipped,
            reached=reached,
            left=frozenset(),
        )

    def _reached_by(self, offset: str, resume: str | None, names: Sequence[str]) -> int:
        """A room's events follow its join, and the session delivers its joins in order."""
        rooms = [room for name in names if (room := self.rooms.get(name))]
        joins = [room.join for room in rooms if resume or not room.repeated]
        if self.bound and self._follows(offset, self.bound.offset):
            joins.append(self.bound.join)
        return max([self.reached, *joins])

    def with_bound(self, join: int, offset: str) -> Self:
        return replace(self, bound=Bound(join, offset))

    def with_session(self, pid: str | None, start: str) -> Self:
        """Starts a new session at the offset `start`. All rooms are pending in it.

        A stored position needs that offset even before the first event. Without it, a subscriber's name
        recovers any later session, whose joins may have started after the stored rooms.
        """
        rooms = {
            name: room and Room(room.start, room.through, room.after or room.through)
            for name, room in self._current_rooms().items()
        }
        return type(self)(
            pid=pid,
            resume=start,
            epoch=epoch_of(start),
            rooms=rooms,
            pending=frozenset(rooms),
            early=self.early,
        )

    def with_repeats(self, epoch: str) -> Self:
        """Continues a session that may lack the client's joins and leaves, so that they are repeated."""
        rooms = {
            name: room and room._replace(after=room.after or room.through, join=0, repeated=True)
            for name, room in self._current_rooms().items()
        }
        return replace(
            self, epoch=epoch, rooms=rooms, pending=frozenset(rooms), leaving=self.leaving | self.left
        )

    def with_rooms(self, names: Sequence[str], after: str | None) -> Self:
        """Adds pending rooms."""
        added = dict.fromkeys(names, Room(after, after, after) if after else None)
        return replace(
            self,
            rooms={**self.rooms, **added},
            pending=self.pending.union(names),
            left=self.left.difference(names),
            leaving=self.leaving.difference(names),
        )

    def with_request(self, names: Sequence[str], after: str | None) -> Self:
        pending = self.pending.intersection(names)
        rooms = {name: room._replace(replay_from=after) for name in pending if (room := self.rooms[name])}
        return replace(self, rooms={**self.rooms, **rooms}, requested=self.requested | pending)

    def with_epoch(self, names: Sequence[str], offset: str) -> Self:
        """Restarts the pending rooms of other epochs at `offset`, because the log may lack their offsets."""
        rooms = dict(self.rooms)
        for name in self.pending.intersection(names):
            if (room := rooms[name]) and epoch_of(room.through) != epoch_of(offset):
                rooms[name] = Room(offset, offset, repeated=room.repeated)
        return replace(self, rooms=rooms)

    def with_join(self, names: Sequence[str], offset: str | None) -> Self:
        """Records the acknowledgement of a join. `offset` is where a join without a replay starts."""
        rooms, join = self._current_rooms(), 0 if offset else self.joins + 1
        for name in self.pending.intersection(names):
            if room := rooms[name]:
                rooms[name] = room._replace(through=self._later(room.through, offset), after=None, join=join)
            elif offset:
                rooms[name] = Room(offset, offset)
        return replace(self._settled(names), rooms=rooms, latest=None, joins=max(self.joins, join))

    def with_leave(self, name: str) -> Self:
        return replace(self.without_rooms([name]), left=self.left | {name}, leaving=self.leaving - {name})

    def without_rooms(self, names: Sequence[str]) -> Self:
        rooms = {name: room for name, room in self.rooms.items() if name not in names}
        return replace(self._settled(names), rooms=rooms)

    def _settled(self, names: Sequence[str]) -> Self:
        return replace(
            self, pending=self.pending.difference(names), requested=self.requested.difference(names)
        )

    def encode(self, namespace: str) -> str:
        return json.dumps({"format": FORMAT, "namespace": namespace, **vars(self)}, default=sorted)

    @classmethod
    def decode(cls, text: str, namespace: str) -> Self:
        """Raises ValueError unless `encode` has written the text for this namespace."""
        try:
            fields = json.loads(text)
            if (found := fields.pop("format")) != FORMAT:
                raise ValueError(f"it has the format {found}; expected {FORMAT}")
            if (found := fields.pop("namespace")) != namespace:
                raise ValueError(f"it belongs to the namespace {found}; expected {namespace}")
            fields["rooms"] = {name: room and Room(*room) for name, room in fields["rooms"].items()}
            fields["bound"] = (bound := fields.get("bound")) and Bound(*bound)
            for name in fields.keys() & {"pending", "requested", "early", "left", "leaving"}:
                fields[name] = frozenset(fields[name])
            return cls(**fields)
        except (json.JSONDecodeError, AttributeError, KeyError, TypeError) as error:
            raise ValueError("it is damaged") from error
