"""The client against a mock server, for sequences that a test cannot get from a current node."""

import contextlib
from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any

import pytest
import socketio
from aiohttp import web

from cluster import DEADLINE_S, until
from roomcast import Client, Gap, RoomcastError
from roomcast._version import NEEDED
from roomcast.client._position import Position


@contextlib.asynccontextmanager
async def serving(server: Any) -> AsyncIterator[str]:
    application = web.Application()
    server.attach(application)
    runner = web.AppRunner(application, shutdown_timeout=0.1)
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        yield f"http://127.0.0.1:{runner.addresses[0][1]}"
    finally:
        await server.shutdown()
        await runner.cleanup()


async def test_a_silent_server_is_reported_with_the_required_version() -> None:
    server = socketio.AsyncServer(async_mode="aiohttp", always_connect=True)
    async with serving(server) as url:
        # On a slow machine, a short timeout can end before the connect.
        for timeout in (0.5, 5, DEADLINE_S):
            with pytest.raises(RoomcastError, match=r"^unavailable") as raised:
                await Client(url, on_gap=print, timeout=timeout).__aenter__()
            if "no node has responded" not in raised.value.message:
                break
    assert "no roomcast:session; expected Roomcast 0.5 or later" in raised.value.message


async def test_a_repeated_gap_keeps_the_starting_points_of_a_running_replay() -> None:
    server = socketio.AsyncServer(async_mode="aiohttp", always_connect=True)
    sockets: list[str] = []
    gaps: list[Gap] = []
    values: list[int] = []

    async def connect(sid: str, *_: object) -> None:
        sockets.append(sid)
        meta: dict[str, object] = {"offset": None, "rooms": [], "origin": "server", "resume": "e.7.0"}
        session = {"id": "id", "pid": "pid", "recovered": False, "reason": "limit", "version": NEEDED}
        await server.emit("roomcast:session", (session, meta), to=sid)
        if len(sockets) == 2:
            for number, room in (2, "a"), (3, "b"), (6, "b"):
                replayed = {"offset": f"e.{number}.0", "rooms": [room], "resume": f"e.8.0.{number}.0"}
                await server.emit("n", (number, meta | replayed), to=sid)

    async def room_token(_: str) -> None:
        """Delays the second join until the replay has arrived."""
        await until(lambda: len(sockets) == 1 or 6 in values)

    server.on("connect", connect)
    server.on("join", lambda *_: {"ok": True, "complete": True})
    position = Position().with_rooms(["a"], "e.1.0").with_rooms(["b"], "e.5.0")
    store = SimpleNamespace(load=lambda: position.encode("/"), save=lambda _: None)
    async with serving(server) as url:
        client = Client(url, on_gap=gaps.append, store=store, room_token=room_token, timeout=DEADLINE_S)
        client.on("n")(lambda event: values.append(event.args[0]))
        async with client:
            assert client._session.connection
            client._session.connection.end()
            await until(lambda: 6 in values)
    assert values == [2, 6]
    assert gaps[:2] == [Gap("limit")] * 2


async def test_a_client_resumes_after_a_move_and_reports_each_removal_once() -> None:
    server = socketio.AsyncServer(async_mode="aiohttp", always_connect=True)
    meta: dict[str, object] = {"offset": None, "rooms": [], "origin": "server", "resume": "e.7.0"}
    connects: list[tuple[str, str | None]] = []
    gaps: list[Gap] = []

    async def close(sid: str) -> None:
        await server.eio.sockets[server.manager.eio_sid_from_sid(sid, "/")].close(wait=False)

    async def connect(sid: str, _: object, auth: dict[str, str]) -> None:
        connects.append((sid, auth.get("pid")))
        if len(connects) in (2, 3, 4):
            await close(sid)
            return
        session = {"id": "id", "pid": "pid", "recovered": "pid" in auth, "reason": None, "rooms": ["b", "c"]}
        await server.emit("roomcast:session", (session | {"version": NEEDED}, meta), to=sid)

    async def leave(sid: str, room: str) -> None:
        await server.emit("roomcast:left", (["a", "b", room], meta), to=sid)

    server.on("connect", connect)
    server.on("leave", leave)
    server.on("join", lambda *_: {"ok": True, "offset": "e.7.0"})
    async with serving(server) as url, Client(url, on_gap=gaps.append, timeout=DEADLINE_S) as client:
        for room in "abc":
            await client.join(room)
        await server.emit("roomcast:reconnect", ({"reason": "namespace_moving"}, meta))
        await close(connects[0][0])
        await until(lambda: len(gaps) == 1)
        await client.leave("c")
        await until(lambda: len(gaps) == 2)
    assert [pid for _, pid in connects] == [None, *["pid"] * 4]
    assert gaps == [Gap("removed", ("a",)), Gap("removed", ("b",))]
