"""Runs random programs on servers with `RedisManager` and with `RoomcastManager`, and compares the clients.

Each side has one server per concurrency mode, and two write-only managers. Only Roomcast's side has faults.
`SEEDS` is the number of programs, and `SEED` is the first one. `LIBRARIES` lists folders with other versions
of python-socketio, one for each of Roomcast's servers.
"""

import asyncio
import os
import random
import signal
from collections.abc import Callable
from typing import Any

import pytest
import socketio

from cluster import Cluster, until
from manager_world import MODES, Operation, Peer, World, emit, received, subscribed
from proxy import Proxy
from roomcast.manager import AsyncRoomcastManager, RoomcastManager

FIRST_SEED, SEEDS = int(os.environ.get("SEED", "0")), int(os.environ.get("SEEDS", "3"))
LIBRARIES = os.environ.get("LIBRARIES", "").split() or [""] * len(MODES)
STEPS = 25
NAMESPACES = ("/", "/other")
ROOMS = ("a", "b", "зал", 7)
SCALARS = (None, True, 0, -1.5, 2**70, "", "ping", "two\nlines", "привет 🙂", "\ud800")
SENDERS = range(len(MODES) + 2)


def value(rng: random.Random, scalars: tuple[object, ...], depth: int = 0) -> object:
    kind = rng.choice(["scalar", "list", "dict", "tuple"][: (4, 3, 1)[depth]])
    if kind == "scalar":
        return rng.choice(scalars)
    items = [value(rng, scalars, depth + 1) for _ in range(rng.randrange(4))]
    return {"list": items, "dict": dict(enumerate(items)), "tuple": tuple(items)}[kind]


class Side:
    def __init__(self, urls: list[str], blocking: Any, asynchronous: Any) -> None:
        self.urls = urls
        self.controls: list[Peer] = []
        self._blocking, self._asynchronous = blocking, asynchronous
        self._barriers = 0

    async def run(self, sender: int, *operations: Operation) -> None:
        """Returns after every server has applied the operations."""
        barrier = self._barriers = self._barriers + 1
        operations += (emit("barrier", barrier),)
        if sender < len(MODES):
            await self.controls[sender].run(*operations)
        else:
            for method, arguments in operations:
                if sender == len(MODES):
                    await asyncio.to_thread(getattr(self._blocking, method), **arguments)
                else:
                    await getattr(self._asynchronous, method)(**arguments)
        await received(self.controls, "barrier", barrier)


class Program:
    """An event's name is its sender's number, because order is defined only per sender."""

    def __init__(self, seed: int, side: Side, world: World) -> None:
        self._rng, self._side, self._world = random.Random(seed), side, world
        self._peers: list[Peer] = []
        self._gone: list[Peer] = []

    async def run(self, on_step: Callable[[int], None]) -> list[object]:
        for control in self._side.controls:
            control.events.clear()
        self._peers = [await self._world.peer(url, name) for url in self._side.urls for name in NAMESPACES]
        steps = self._rng.choices([self._burst, self._race, self._ask, self._kick], [6, 3, 2, 1], k=STEPS)
        for number, step in enumerate(steps):
            on_step(number)
            await step()
        await self._side.run(0, *(emit("end", None, name) for name in NAMESPACES))
        await received(self._peers, "end")
        seen = [(sorted(p.events, key=lambda e: e[0]), p.disconnects[:1]) for p in self._gone + self._peers]
        return [*seen, *(sorted(control.events) for control in self._side.controls)]

    def _emit(self, sender: int, data: object) -> Operation:
        rng = self._rng
        one, other = rng.sample(self._peers, 2)
        to = rng.choice([None, one.sid, rng.choice(ROOMS), rng.sample(ROOMS, 2), (one.sid, "a")])
        skip = rng.choice([None, None, other.sid, [one.sid, other.sid]])
        return emit(str(sender), data, one.namespace, room=to, skip_sid=skip)

    def _operation(self, sender: int) -> Operation:
        rng = self._rng
        kind = rng.choices(["emit", "large", "enter_room", "leave_room", "close_room"], [30, 1, 15, 5, 2])[0]
        if kind == "emit":
            return self._emit(sender, value(rng, (*SCALARS, b"", rng.randbytes(9), rng.randbytes(99))))
        if kind == "large":
            return self._emit(sender, rng.randbytes(140_000).hex())
        peer = rng.choice(self._peers)
        room = {"room": rng.choice(ROOMS), "namespace": peer.namespace}
        return kind, room if kind == "close_room" else {**room, "sid": peer.sid}

    async def _burst(self) -> None:
        sender = self._rng.choice(SENDERS)
        await self._side.run(sender, *(self._operation(sender) for _ in range(self._rng.randint(1, 12))))

    async def _race(self) -> None:
        """Sends no bytes, because python-socketio can interleave the frames of concurrent binary events."""
        bursts = [[self._emit(sender, number) for number in range(6)] for sender in SENDERS]
        await asyncio.gather(*(self._side.run(sender, *burst) for sender, burst in enumerate(bursts)))

    async def _ask(self) -> None:
        """Sends no bytes, because `RedisManager` loses a binary acknowledgement."""
        rng = self._rng
        sender, peer, label = rng.randrange(len(MODES)), rng.choice(self._peers), str(rng.random())
        question = emit(str(sender), value(rng, SCALARS), peer.namespace, to=peer.sid, callback=label)
        await self._side.run(sender, question)
        await until(lambda: any(label in event for event in self._side.controls[sender].events))

    async def _kick(self) -> None:
        rng = self._rng
        peer = self._peers.pop(rng.randrange(len(self._peers)))
        self._gone.append(peer)
        kick = "disconnect", {"sid": peer.sid, "namespace": peer.namespace}
        await self._side.run(rng.randrange(len(MODES)), kick)
        await until(lambda: peer.disconnects)
        self._peers.append(await self._world.peer(rng.choice(self._side.urls), peer.namespace))


async def compare(seed: int, reference: Side, tested: Side, cluster: Cluster, proxy: Proxy) -> None:
    rng = random.Random(f"faults {seed}")
    node, how = seed % 3, rng.choice([signal.SIGKILL] * 3 + [signal.SIGTERM])
    restart_at, cuts = rng.randrange(STEPS // 2), rng.sample(range(STEPS), STEPS // 2)

    def inject(step: int) -> None:
        if step == restart_at:
            tasks.create_task(cluster.restart(node, how))
        if step in cuts:
            # The response to a publish, or an event of a stream.
            proxy.cut_at = rng.choice([b'"duplicate":', b"event: event"])

    async with World() as world:
        async with asyncio.TaskGroup() as tasks:
            expected = tasks.create_task(Program(seed, reference, world).run(lambda _: None))
            actual = tasks.create_task(Program(seed, tested, world).run(inject))
        assert actual.result() == expected.result()


@pytest.mark.timeout(180 + 60 * SEEDS)
async def test_clients_see_the_same_as_with_redis(cluster: Cluster, namespace: str) -> None:
    async with Proxy(cluster.api_ports) as proxy, World() as world:
        url = await world.redis()
        reference = Side(
            [world.server(mode, url=url) for mode in MODES],
            socketio.RedisManager(url, write_only=True),
            socketio.AsyncRedisManager(url, write_only=True),
        )
        options: dict[str, Any] = {"nodes": proxy.address, "channel": namespace, "token": cluster.api_token}
        tested = Side(
            [world.server(*each, **options) for each in zip(MODES, LIBRARIES, strict=True)],
            RoomcastManager(**options, write_only=True),
            AsyncRoomcastManager(cluster.apis, namespace, token=cluster.api_token, write_only=True),
        )
        for side in (reference, tested):
            side.controls = [await world.peer(each) for each in side.urls]
        await subscribed(url, len(MODES))
        for seed in range(FIRST_SEED, FIRST_SEED + SEEDS):
            print(f"SEED={seed}")
            await compare(seed, reference, tested, cluster, proxy)
