"""The client replaces a dead connection, and keeps a slow one."""

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any

import pytest
from aiohttp import web

from cluster import DEADLINE_S, until
from roomcast import Client
from roomcast._version import NEEDED
from roomcast.client import _socket
from test_session import serving

SILENT_CHECKS = 10


class Node:
    """A mock that sends only what the test tells it to. Its heartbeat never expires."""

    def __init__(self) -> None:
        self.connections: list[tuple[web.WebSocketResponse, Any]] = []
        self.requests: list[str] = []
        self.pings = 0

    async def handle(self, request: web.Request) -> web.WebSocketResponse:
        await (websocket := web.WebSocketResponse(autoping=False)).prepare(request)
        self.connections.append((websocket, request.transport))
        await websocket.send_str('0{"pingInterval":100000000,"pingTimeout":100000000}')
        await websocket.receive()
        session = {"id": "id", "pid": "pid", "recovered": True, "reason": "new", "version": NEEDED}
        await websocket.send_str("40{}")
        await websocket.send_str("42" + json.dumps(["roomcast:session", session, {"resume": "e.7.0"}]))
        async for message in websocket:
            if message.type is web.WSMsgType.PING:
                self.pings += 1
            elif '["publish"' in message.data:
                self.requests.append(message.data)
        return websocket

    async def acknowledge(self) -> None:
        await self.connections[-1][0].send_str('431[{"ok":true,"offset":"e.8.0"}]')


@contextlib.asynccontextmanager
async def connected(monkeypatch: pytest.MonkeyPatch, check_s: float) -> AsyncIterator[tuple[Node, Client]]:
    monkeypatch.setattr(_socket, "CHECK_EVERY_S", check_s, raising=False)
    node = Node()
    server = SimpleNamespace(
        attach=lambda app: app.router.add_get("/socket.io/", node.handle), shutdown=lambda: asyncio.sleep(0)
    )
    async with serving(server) as url, Client(url, on_gap=print, timeout=DEADLINE_S) as client:
        yield node, client


def socket_of(client: Client) -> Any:
    assert client._session.connection
    return client._session.connection._socket


async def test_a_publish_is_repeated_on_a_new_connection(monkeypatch: pytest.MonkeyPatch) -> None:
    async with connected(monkeypatch, 0.001) as (node, client):
        # The next connection waits for the test.
        monkeypatch.setattr(_socket, "CHECK_EVERY_S", 10 * DEADLINE_S)
        publish = asyncio.create_task(client.publish("room", "n"))
        await until(lambda: len(node.connections) == 2 and len(node.requests) == 2)
        await node.acknowledge()
        assert (await publish).offset == "e.8.0"
    assert node.requests[0] == node.requests[1]


@pytest.mark.parametrize("sign", ["pong", "part of a message"])
async def test_any_byte_keeps_the_connection(monkeypatch: pytest.MonkeyPatch, sign: str) -> None:
    """The test runs the checks."""
    async with connected(monkeypatch, 10 * DEADLINE_S) as (node, client):
        socket, (websocket, transport) = socket_of(client), node.connections[0]
        assert not any(socket._is_dead() for _ in range(100))
        publish = asyncio.create_task(client.publish("room", "n"))
        await until(lambda: node.requests)
        for part in (b"\x81", b"\x03", b"6", b" ", b" "):
            assert not any(socket._is_dead() for _ in range(SILENT_CHECKS))
            await until(lambda: node.pings)
            if sign == "pong":
                node.pings = 0
                await websocket.pong()
                await until(lambda: socket._ping_s is None)
            else:
                transport.write(part)
                await until(lambda: not socket._silent_s)
        await node.acknowledge()
        await publish


async def test_a_large_upload_gets_more_time(monkeypatch: pytest.MonkeyPatch) -> None:
    async with connected(monkeypatch, 10 * DEADLINE_S) as (node, client):
        await client.emit("n", "x" * 200_000)
        publish = asyncio.create_task(client.publish("room", "n", "x" * 200_000))
        await until(lambda: node.requests)
        assert 100 < [socket_of(client)._is_dead() for _ in range(200)].index(True) < 120
        await node.acknowledge()
        await publish
