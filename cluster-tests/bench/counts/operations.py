"""The measured operations. Each function prepares its clients and returns one round of the work."""

import itertools
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Self

from client import ACK, BINARY_EVENT, BINARY_REQUEST, CONNECT, EVENT, REQUEST, Client, packet
from cluster import NODES, Disturbed, Node, wait_for

CONNECTS_PER_ROUND = 20
PUBLISHES_PER_ROUND = 3
SMALL_ROOM = 10
LARGE_ROOM = 300
PAYLOAD = "x" * 100
NEVER_MS = 600_000

# Runs the round with the given number to its end, and returns its number of operations.
Round = Callable[[int], int]
serials = itertools.count()


class Unsupported(Exception):
    """The binary does not have the operation."""


class Clients:
    """The clients of one measurement. The first node leads their group."""

    def __init__(self, nodes: list[Node]) -> None:
        self.nodes = nodes
        self.all: list[Client] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for client in self.all:
            client.disconnect()

    def connect(self, turn: int, auths: list[dict[str, object]]) -> list[Client]:
        node = self.nodes[turn % NODES]
        with node.paused():
            clients = [Client(node) for _ in auths]
        self.all += clients
        for client, auth in zip(clients, auths, strict=True):
            client.auth = {"identity": f"user-{next(serials)}", **auth}
            client.expect_open()
        with node.paused():
            for client in clients:
                client.send(packet(CONNECT, client.auth))
        for client in clients:
            session = client.expect(CONNECT)
            if client.auth.setdefault("pid", session["pid"]) != session["pid"]:
                raise Disturbed(f"a session was not recovered: {session}")
        return clients

    def join(self, turn: int, rooms: list[str]) -> list[Client]:
        """Connects one client for each item of `rooms`."""
        clients = self.connect(turn, [{} for _ in rooms])
        with self.nodes[turn % NODES].paused():
            for client, room in zip(clients, rooms, strict=True):
                client.send(packet(REQUEST, ["join", room]))
        for client in clients:
            client.expect_ack()
        return clients

    def fill(self, room: str, size: int) -> list[list[Client]]:
        """Spreads a room's members over the nodes, and returns them by node."""
        members: list[list[Client]] = [[] for _ in self.nodes]
        for start in range(0, size, CONNECTS_PER_ROUND * NODES):
            rooms = [room] * min(size - start, CONNECTS_PER_ROUND * NODES)
            for turn in range(NODES):
                members[turn] += self.join(turn, rooms[turn::NODES])
        return members

    def at_leader(self) -> Client:
        return self.connect(0, [{}])[0]

    def wait_for_none(self) -> None:
        wait_for("clients to leave", lambda: not any(group["connected"] for group in self.nodes[0].groups()))


def new_rooms(count: int) -> list[str]:
    return [f"room-{next(serials)}" for _ in range(count)]


def rooms_of_round() -> list[str]:
    return new_rooms(CONNECTS_PER_ROUND // SMALL_ROOM) * SMALL_ROOM


def publish(publisher: Client, rooms: list[str]) -> int:
    publisher.send(*(packet(REQUEST, ["publish", room, "event", PAYLOAD]) for room in rooms))
    for _ in rooms:
        publisher.expect_ack()
    return len(rooms)


def idle_second(_turn: int) -> int:
    time.sleep(1)
    return 1


def connect_then_join(clients: Clients, _rounds: int) -> Round:
    return lambda turn: len(clients.join(turn, rooms_of_round()))


def connect_with_room(clients: Clients, _rounds: int) -> Round:
    [probe] = clients.connect(0, [{"roomcast:join": "probe"}])
    probe.send(packet(REQUEST, ["join", "probe"]))
    if probe.receive().startswith(ACK.encode()):
        raise Unsupported
    probe.expect_ack()

    def run(turn: int) -> int:
        rooms = rooms_of_round()
        connected = clients.connect(turn, [{"roomcast:join": [room]} for room in rooms])
        for client, room in zip(connected, rooms, strict=True):
            session = client.expect(EVENT)[1]
            if room not in session.get("rooms", []):
                raise Disturbed(f"a connect did not join {room}: {session}")
        return len(rooms)

    return run


def resume(clients: Clients, rounds: int) -> Round:
    publisher, auths = clients.at_leader(), []
    for turn in range(rounds):
        rooms = rooms_of_round()
        members = clients.join(turn, rooms)
        publish(publisher, sorted(set(rooms)))
        auths.append([{**member.auth, "offset": member.expect(EVENT)[-1]} for member in members])
        for member in members:
            member.drop()
    publisher.disconnect()
    clients.wait_for_none()
    return lambda turn: len(clients.connect(turn + 1, auths[turn]))


def lone_publish(clients: Clients, _rounds: int) -> Round:
    publisher = clients.at_leader()
    return lambda _: publish(publisher, ["empty"])


def publish_to_rooms(clients: Clients, count: int, size: int, operations: int) -> Round:
    publisher, rooms = clients.at_leader(), new_rooms(count)
    members = [member for room in rooms for member in itertools.chain(*clients.fill(room, size))]

    def run(_turn: int) -> int:
        publish(publisher, rooms)
        for member in members:
            member.expect(EVENT)
        return operations

    return run


def small_rooms(clients: Clients, _rounds: int) -> Round:
    return publish_to_rooms(clients, PUBLISHES_PER_ROUND, SMALL_ROOM, operations=PUBLISHES_PER_ROUND)


def delivery(clients: Clients, _rounds: int) -> Round:
    return publish_to_rooms(clients, 1, LARGE_ROOM, operations=LARGE_ROOM)


def binary_delivery(clients: Clients, _rounds: int) -> Round:
    publisher, [room] = clients.at_leader(), new_rooms(1)
    members = list(itertools.chain(*clients.fill(room, LARGE_ROOM)))
    request = packet(BINARY_REQUEST, ["publish", room, "event", {"_placeholder": True, "num": 0}])

    def run(_turn: int) -> int:
        publisher.send(request, PAYLOAD.encode())
        publisher.expect_ack()
        for member in members:
            member.expect(BINARY_EVENT)
            if member.receive() != PAYLOAD.encode():
                raise Disturbed("a binary event arrived without its attachment")
        return len(members)

    return run


def heartbeat(clients: Clients, _rounds: int) -> Round:
    """A ping follows only a pong, so the nodes are idle between rounds."""
    by_node = clients.fill("quiet", LARGE_ROOM)

    def expect_pings() -> None:
        for member in itertools.chain(*by_node):
            member.expect_ping()

    def run(_turn: int) -> int:
        for node, members in zip(clients.nodes, by_node, strict=True):
            with node.paused():
                for member in members:
                    member.pong()
        expect_pings()
        return LARGE_ROOM

    expect_pings()
    return run


@dataclass(frozen=True)
class Operation:
    name: str
    title: str
    prepare: Callable[[Clients, int], Round]
    rounds: int
    ping_interval_ms: int = NEVER_MS


IDLE = Operation("idle", "Idle second", lambda _clients, _rounds: idle_second, 3)
OPERATIONS = [
    IDLE,
    Operation("connect", "Connect, then join", connect_then_join, 9),
    Operation("named", "Connect that names its room", connect_with_room, 9),
    Operation("resume", "Resume at another node", resume, 9),
    Operation("lone", "Lone publish, no recipient", lone_publish, 100),
    Operation("rooms", f"Publish to a room of {SMALL_ROOM}", small_rooms, 60),
    Operation("delivery", f"Delivery in a room of {LARGE_ROOM}", delivery, 25),
    Operation("binary", f"Binary delivery in a room of {LARGE_ROOM}", binary_delivery, 25),
    Operation("heartbeat", "Client heartbeat", heartbeat, 8, ping_interval_ms=200),
]
