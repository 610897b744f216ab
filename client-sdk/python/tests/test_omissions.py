"""Removes, empties or nulls one option or argument. Nobody may then receive or do more, except by an error.

Each subject runs against real nodes, with every such change of a random valid call. `SEEDS` is the number of
calls, and `SEED` is the first one.
"""

import asyncio
import contextlib
import os
import random
import uuid
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

import pytest

from cluster import DEADLINE_S, Cluster, until
from listener import Listener
from manager_world import Options, World, received, serve
from roomcast import ALL, AsyncPublisher, Backend, Client, Publisher, Refused, RoomcastError
from roomcast.backend import event
from roomcast.manager import AsyncRoomcastManager, RoomcastManager
from test_backend import Application, serving

FIRST_SEED, SEEDS = int(os.environ.get("SEED", "0")), int(os.environ.get("SEEDS", "1"))
ROOMS = ["room-a", "room-b", "room-c"]
ERRORS = (TypeError, ValueError, RoomcastError, Refused)

NO_EXCLUSION = "An exclusion only narrows the named rooms, and a call needs none."
MAIN_NAMESPACE = "An absent namespace is `/`, as in Socket.IO."
BROADCAST = "python-socketio defines an emit without recipients as a broadcast."
OWN_SOCKET = "Within a call, an absent target is the call's own socket."
# The changes that may reach further receivers, as `subject field change`.
INTENDED = {
    "publisher options.namespace removed": MAIN_NAMESPACE,
    "publisher call.exclude removed": NO_EXCLUSION,
    "publisher call.exclude empty": NO_EXCLUSION,
    "client.publish exclude removed": NO_EXCLUSION,
    "client.publish exclude empty": NO_EXCLUSION,
    "client namespace removed": MAIN_NAMESPACE,
    "backend.emit to removed": OWN_SOCKET,
    "backend.emit exclude removed": NO_EXCLUSION,
    "backend.emit exclude empty": NO_EXCLUSION,
    "backend.operate emit.target removed": OWN_SOCKET,
    "backend.operate emit.target null": OWN_SOCKET,
    **{f"backend.operate emit.target.except {how}": NO_EXCLUSION for how in ("removed", "null", "empty")},
    **{f"manager call.{name} {how}": BROADCAST for name in ("to", "room") for how in ("removed", "null")},
    **{f"manager call.skip_sid {how}": NO_EXCLUSION for how in ("removed", "null", "empty")},
    **{f"manager call.namespace {how}": MAIN_NAMESPACE for how in ("removed", "null")},
}

Fields = dict[str, Any]
seeded = pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + SEEDS))


def omissions(fields: Fields) -> Iterator[tuple[str, Fields]]:
    """Yields each changed copy, also of nested dictionaries, with its name."""
    for name, value in fields.items():
        yield f"{name} removed", {other: each for other, each in fields.items() if other != name}
        yield f"{name} null", fields | {name: None}
        for empty in ("", [], ()) if isinstance(value, str | list) else (type(value)(),):
            yield f"{name} empty", fields | {name: empty}
        if isinstance(value, dict):
            for change, inner in omissions(value):
                yield f"{name}.{change}", fields | {name: inner}


async def check(
    subject: str,
    fields: Callable[[], Fields],
    act: Callable[..., Awaitable[object]],
    observe: Callable[[], Awaitable[set[str]]],
) -> None:
    """`fields` returns the same valid call each time, with a new key. `observe` returns its effects."""
    await act(**fields())
    allowed, widening = await observe(), set()
    assert allowed
    for number, _ in enumerate(omissions(fields())):
        change, changed = list(omissions(fields()))[number]
        with contextlib.suppress(*ERRORS):
            await act(**changed)
        if await observe() - allowed:
            widening.add(f"{subject} {change}")
    assert widening <= INTENDED.keys()


def selection(seed: int) -> tuple[list[str], list[str]]:
    """Returns the rooms and the exclusions of a call. At least one room is not among them."""
    rng = random.Random(seed)
    kept, excluded, _ = rng.sample(ROOMS, 3)
    return rng.choice([[kept, excluded], [excluded, kept, kept]]), [excluded]


class Audience:
    """A client in each room and one in no room, both in a namespace and in `/`."""

    def __init__(self, cluster: Cluster, namespace: str) -> None:
        self._cluster, self._namespaces = cluster, (namespace, "/")
        self._reached: set[str] = set()
        self.clients: dict[str, Listener] = {}

    async def connect(self, world: World) -> None:
        for namespace in self._namespaces:
            for rooms in [[], *([room] for room in ROOMS)]:
                name = f"{namespace} {rooms}"
                client = self.clients[name] = Listener(self._cluster, namespace)
                client.on("*")(lambda _, name=name: self._reached.add(name))
                await world.enter_async_context(client)
                for room in rooms:
                    await client.join(room)

    async def observe(self) -> set[str]:
        barrier = uuid.uuid4().hex
        for namespace in self._namespaces:
            await self._cluster.post("/v1/publish", namespace=namespace, all=True, event="n", args=[barrier])
        await until(lambda: all(barrier in client.values for client in self.clients.values()))
        reached, self._reached = self._reached, set()
        return reached


@seeded
@pytest.mark.parametrize("kind", [Publisher, AsyncPublisher])
async def test_a_publisher(world: World, cluster: Cluster, namespace: str, kind: Any, seed: int) -> None:
    await (audience := Audience(cluster, namespace)).connect(world)
    rooms, exclude = selection(seed)
    options = {
        "nodes": cluster.apis,
        "namespace": namespace,
        "token": cluster.api_token,
        "timeout": DEADLINE_S,
    }

    def fields() -> Fields:
        call = {"rooms": rooms, "event": "e", "exclude": exclude, "key": uuid.uuid4().hex}
        return {"options": options, "call": call}

    async def act(options: Fields, call: Fields) -> None:
        if kind is Publisher:
            with kind(**options) as blocking:
                await asyncio.to_thread(blocking.publish, **call)
        else:
            async with kind(**options) as publisher:
                await publisher.publish(**call)

    await check("publisher", fields, act, audience.observe)


@seeded
async def test_a_clients_publish(world: World, cluster: Cluster, namespace: str, seed: int) -> None:
    await (audience := Audience(cluster, namespace)).connect(world)
    rooms, exclude = selection(seed)
    client = await world.enter_async_context(Listener(cluster, namespace))

    def fields() -> Fields:
        return {"rooms": rooms, "event": "e", "exclude": exclude, "key": uuid.uuid4().hex}

    await check("client.publish", fields, client.publish, audience.observe)


@seeded
async def test_a_clients_options(cluster: Cluster, namespace: str, seed: int) -> None:
    rooms, seen = selection(seed)[0], list[str]()

    def fields() -> Fields:
        return {
            "urls": cluster.urls,
            "namespace": namespace,
            "rooms": rooms,
            "token": cluster.token(sub=uuid.uuid4().hex, teams=["red"]),
            "auth": {"locale": "en"},
            "subscriber": uuid.uuid4().hex,
            "timeout": DEADLINE_S,
        }

    async def act(**options: Any) -> None:
        client, own = Client(on_gap=lambda _: None, **options), options.get("namespace", "/")
        client.on("*")(lambda event: seen.append(f"{own} {event.name}"))
        async with client, cluster.publisher(own) as publisher:
            for room in ("team:red", "team:blue"):
                with contextlib.suppress(RoomcastError):
                    await client.publish(room, "e")
                    seen.append(f"{own} may publish to {room}")
            for room in ROOMS:
                await publisher.publish(room, room)
            await publisher.publish(ALL, "end")
            await until(lambda: f"{own} end" in seen)

    async def observe() -> set[str]:
        effects = set(seen)
        seen.clear()
        return effects

    await check("client", fields, act, observe)


@seeded
@pytest.mark.parametrize("method", ["emit", "operate"])
async def test_a_backends_operation(world: World, cluster: Cluster, method: str, seed: int) -> None:
    rooms, exclude = selection(seed)
    pending: list[Fields] = []

    class Acting(Application):
        async def on_act(self, call: int, socket: str) -> None:
            await getattr(self, method)(call, **pending.pop())

    def fields() -> Fields:
        if method == "emit":
            return {"name": "e", "to": rooms, "exclude": exclude, "key": uuid.uuid4().hex}
        return {"emit": {"target": {"rooms": rooms, "except": exclude}, "event": event("e")}}

    async def act(**arguments: Any) -> None:
        pending.append(arguments)
        await audience.clients[f"{backend.namespace} []"].call("act")

    backend = await world.enter_async_context(serving(cluster, cluster.apis, Acting))
    await (audience := Audience(cluster, backend.namespace)).connect(world)
    await check(f"backend.{method}", fields, act, audience.observe)


@pytest.mark.parametrize("undecided", [None, "", b"", [], {}, 0])
async def test_an_admit_that_decides_nothing_admits_nobody(
    cluster: Cluster, undecided: object, caplog: pytest.LogCaptureFixture
) -> None:
    results = [False, undecided]

    class Undecided(Application):
        async def admit(self, auth: Any) -> Any:
            return results.pop()

    async with serving(cluster, cluster.apis, Undecided) as backend:
        with pytest.raises(RoomcastError, match=r"^forbidden"):
            await Listener(cluster, backend.namespace).__aenter__()
    assert "expected an identity, True or False" in caplog.text


@pytest.mark.parametrize("attributes", [{}, {"namespace": None}, {"namespace": ""}])
async def test_a_backend_claims_no_namespace_unasked(attributes: Fields) -> None:
    backend = type("Shop", (Backend,), attributes)()
    with pytest.raises(ValueError, match=r"Shop\.namespace is"):
        await backend.run("127.0.0.1:1")


@pytest.mark.parametrize("missing", [None, ""])
def test_a_token_function_without_a_token_does_not_fall_back_to_the_file(
    cluster: Cluster, missing: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ROOMCAST_API_TOKEN_FILE", str(cluster.folder / "tokens"))
    with pytest.raises(ValueError, match="the API token is invalid"):
        Publisher(cluster.apis, token=lambda: missing).publish("room", "n")


@seeded
@pytest.mark.parametrize("name", ["to", "room"])
@pytest.mark.parametrize("sender", ["server", "blocking worker", "asyncio worker"])
async def test_a_manager(world: World, options: Options, sender: str, name: str, seed: int) -> None:
    rooms, exclude = selection(seed)
    server, first = await serve(world, options)
    url = first.io.connection_url
    peers = {"no room": first, "/": await world.peer(url, "/")}
    for room in ROOMS:
        peers[room] = await world.peer(url)
        await server.enter_room(peers[room].sid, room, "/control")
    await server.enter_room(peers["/"].sid, rooms[0], "/")
    # These channels are the defaults of python-socketio and Flask-SocketIO.
    others = [await serve(world, options | {"channel": each}) for each in ("socketio", "flask-socketio")]
    for other, peer in others:
        await other.enter_room(peer.sid, rooms[0], "/control")
        peers[other.manager.channel] = peer
    call = {
        "event": "e",
        "data": 1,
        "namespace": "/control",
        name: rooms,
        "skip_sid": [peers[exclude[0]].sid],
    }
    workers = [AsyncRoomcastManager(**options | {"channel": each[0].manager.channel}) for each in others]
    workers.append(AsyncRoomcastManager(**options))
    # A worker without its token would retry until the end of the test run.
    fixed: Fields = {"token": options.pop("token"), "write_only": True}

    async def act(options: Fields, call: Fields) -> None:
        if sender == "server":
            await server.emit(**call)
        elif sender == "blocking worker":
            await asyncio.to_thread(RoomcastManager(**options, **fixed).emit, **call)
        else:
            await AsyncRoomcastManager(**options, **fixed).emit(**call)

    async def observe() -> set[str]:
        barrier = uuid.uuid4().hex
        for worker in workers:
            await worker.emit("barrier", barrier, "/control")
        await workers[-1].emit("barrier", barrier, "/")
        await received(peers.values(), "barrier", barrier)
        reached = {label for label, peer in peers.items() if any(e[0] != "barrier" for e in peer.events)}
        for peer in peers.values():
            peer.events.clear()
        return reached

    await check("manager", lambda: {"options": options, "call": call}, act, observe)
