"""Checks the position against a model of the server, with faults between any two packets."""

import random
from collections import deque
from typing import NamedTuple

import pytest

from roomcast.client._position import Position, Room, without_boundary

ROOMS = "abc"
RUNS = 4000


class Delivery(NamedTuple):
    number: int
    rooms: list[str]
    replayed: bool


def offset(number: int) -> str:
    # Decimal digits keep their order in base 36.
    return f"e.{number}.0"


class Model:
    def __init__(self, *, overtakes: bool) -> None:
        """With `overtakes`, acknowledgements precede all undelivered events, as those of a backend can."""
        self.overtakes = overtakes
        self.log: list[set[str]] = [set()]
        self.members: set[str] = set()
        self.sent: set[int] = set()
        # A list of rooms stands for the acknowledgement of their join.
        self.wire = deque[Delivery | list[str]]()
        self.position = Position()
        self.starts: dict[str, int] = {}
        self.handled: list[int] = []
        self.incomplete: set[str] = set()

    def send(self, number: int, rooms: set[str], *, replayed: bool) -> None:
        if self.log[number] & rooms and number not in self.sent:
            self.sent.add(number)
            self.wire.append(Delivery(number, sorted(self.log[number] & self.members), replayed))

    def publish(self, rooms: set[str]) -> None:
        self.log.append(rooms)
        self.send(len(self.log) - 1, self.members, replayed=False)

    def join_pending(self) -> None:
        names = sorted(self.position.pending)
        if after := self.position.after(names):
            self.position = self.position.with_request(names, after)
            self.members.update(names)
            self.wire.insert(0 if self.overtakes else len(self.wire), names)
            for number in range(int(after.split(".")[1]) + 1, len(self.log)):
                self.send(number, set(names), replayed=True)

    def add_room(self, name: str, start: int) -> None:
        if name not in self.starts and not self.position.pending:
            self.starts[name] = start
            self.position = self.position.with_rooms([name], offset(start))
            self.join_pending()

    def start_in(self, names: list[str]) -> None:
        """The first connect has joined these rooms."""
        self.members.update(names)
        self.starts = dict.fromkeys(names, len(self.log))
        self.position = self.position.with_rooms(names, None).with_join(names, offset(len(self.log)))
        self.log.append(set())

    def bound(self) -> None:
        if self.position.needs_bound:
            self.log.append(set())
            self.position = self.position.with_bound(self.position.joins, offset(len(self.log) - 1))

    def receive(self) -> None:
        match self.wire.popleft():
            case Delivery(number, rooms, replayed):
                if not replayed or self.position.wants(offset(number), rooms):
                    self.handled.append(number)
                earlier = self.position
                self.position = earlier.with_event(offset(number), "r" if replayed else None, rooms)
                self.incomplete.update(self.position.incomplete_since(earlier))
            case names:
                if (after := self.position.after(names)) and not self.position.can_replay(after):
                    self.incomplete.update(names)
                self.position = self.position.with_join(names, None)

    def reconnect(self, *, recovered: bool) -> None:
        self.wire = deque(each for each in self.wire if recovered and isinstance(each, Delivery))
        self.position = Position.decode(self.position.encode("/"), "/")
        if not recovered:
            self.members, self.sent = set(), set()
            self.position = self.position.with_session("pid", offset(0))
        self.join_pending()


@pytest.mark.parametrize("overtakes", [False, True])
def test_rooms_with_different_starting_points_deliver_each_event_once_or_report_a_gap(
    overtakes: bool,
) -> None:
    gaps = 0
    for seed in range(RUNS):
        choices, model = random.Random(seed), Model(overtakes=overtakes)
        if seed % 3 == 0:
            model.publish(set(ROOMS))
            model.start_in(choices.sample(ROOMS, choices.randint(1, 2)))
        actions = ["publish", "receive", "join", "reconnect", "bound"]
        for action in choices.choices(actions, [4, 5, 1, 2, 1], k=60):
            if action == "publish":
                model.publish(set(choices.choices(ROOMS, k=2)))
            elif action == "join":
                model.add_room(choices.choice(ROOMS), choices.randrange(len(model.log)))
            elif action == "reconnect":
                model.reconnect(recovered=choices.random() < 0.5)
            elif action == "bound":
                model.bound()
            elif model.wire:
                model.receive()
        while model.wire:
            model.receive()
        for number, rooms in enumerate(model.log):
            due = {name for name in rooms if number > model.starts.get(name, number)}
            assert bool(due - model.incomplete) <= model.handled.count(number) <= bool(due), f"seed {seed}"
        gaps += bool(model.incomplete)
    assert gaps < RUNS / 10


def test_a_backfill_does_not_move_a_room_back() -> None:
    position = Position().with_rooms(["a"], None).with_join(["a"], offset(5))
    position = position.with_event(offset(7), None, ["a"]).with_event(offset(2), "r", ["a"])
    assert position.can_replay(offset(1))
    assert position.with_session("pid", offset(0)).after(["a"]) == offset(7)


def test_a_backends_offset_in_a_new_epoch_does_not_hide_the_replay() -> None:
    position = Position().with_rooms(["a"], "d.1.0").with_request(["a"], "d.1.0")
    assert position.with_epoch(["a"], offset(9)).with_join(["a"], None).wants(offset(5), ["a"])


def test_a_room_that_a_restored_session_still_has_does_not_hide_the_replay_of_another() -> None:
    position = Position().with_rooms(["a", "b"], None).with_join(["a", "b"], "d.1.0").with_repeats("e")
    position = position.with_request(["a", "b"], "d.1.0").with_join(["a", "b"], None)
    position = position.with_event(offset(5), None, ["a"])
    assert position.wants(offset(3), ["b"])
    assert position.with_session("pid", offset(0)).after(["a"]) == offset(5)


def test_only_a_boundary_is_shortened_to_the_offset_before_it() -> None:
    assert without_boundary("e.5.1.5.1") == without_boundary("e.5.1") == "e.5.1"
    assert without_boundary("e.9.0.5.1") == "e.9.0.5.1"


def test_an_event_that_kept_an_earlier_epoch_precedes_new_events() -> None:
    live, old = Room("n.20.0", "n.21.0", "n.21.0"), Room("o.4.0", "o.4.0", "o.4.0")
    position = Position(epoch="n", rooms={"live": live, "old": old})
    assert position.after(["live", "old"]) == "o.4.0"
    position = position.with_event("o.5.0", "n.22.0.5.0", ["old"])
    assert not position.wants("n.21.0", ["live"])
