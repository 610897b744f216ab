"""Starts python-socketio servers, their clients, and Redis."""

import asyncio
import contextlib
import functools
import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import aiohttp
import redis
import socketio
from aiohttp import web

from cluster import DEADLINE_S, claim_ports, until
from roomcast.manager import AsyncRoomcastManager

MODES = ("threading", "gevent", "asyncio")
Options = dict[str, Any]
Operation = tuple[str, dict[str, Any]]


class Peer:
    """An unmodified client that records events, and acknowledges each with its arguments."""

    def __init__(self, namespace: str, http: aiohttp.ClientSession) -> None:
        self.namespace = namespace
        self.events: list[tuple[Any, ...]] = []
        self.connects = 0
        self.disconnects: list[str] = []
        self.io = socketio.AsyncClient(
            reconnection_delay=0.05, randomization_factor=0, handle_sigint=False, http_session=http
        )
        self.io.on("*", self._on_event, namespace)
        self.io.on("connect", self._on_connect, namespace)
        self.io.on("disconnect", self._on_disconnect, namespace)

    @property
    def sid(self) -> str:
        return str(self.io.get_sid(self.namespace))

    async def call(self, event: str, *args: object) -> Any:
        return await self.io.call(event, args, self.namespace, DEADLINE_S)

    async def run(self, *operations: Operation) -> None:
        await self.call("run", repr(operations))

    async def end(self) -> None:
        self.io.reconnection, self.io.reconnection_attempts = False, 1
        # A polling client would wait for its pending request.
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(getattr(self.io, "shutdown", self.io.disconnect)(), 0.2)

    def _on_connect(self) -> None:
        self.connects += 1

    def _on_disconnect(self, reason: str = "unknown before python-socketio 5.12") -> None:
        self.disconnects.append(reason)

    def _on_event(self, *event: object) -> tuple[object, ...]:
        self.events.append(event)
        return event[1:]


def emit(event: str, data: object = None, namespace: str = "/control", **more: object) -> Operation:
    return "emit", {"event": event, "data": data, "namespace": namespace, **more}


async def received(peers: Iterable[Peer], *event: object) -> None:
    await until(lambda: all(event in peer.events for peer in peers))


class World(contextlib.AsyncExitStack):
    """Ends everything that it has started."""

    def server(self, mode: str, library: str | None = None, **options: object) -> str:
        """`library` is a folder with another version of python-socketio."""
        with socket.create_server(("127.0.0.1", 0)) as listener:
            listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            script, descriptor = str(Path(__file__).with_name("manager_server.py")), listener.fileno()
            command = [sys.executable, script, mode, str(descriptor), json.dumps(options)]
            self.spawn(command, descriptor, env={"PYTHONPATH": library} if library else {})
            return f"http://127.0.0.1:{listener.getsockname()[1]}"

    async def peer(
        self, url: str, namespace: str = "/control", *, transport: str = "websocket", **options: object
    ) -> Peer:
        peer = Peer(namespace, await self.enter_async_context(aiohttp.ClientSession()))
        peer.io.eio.request_timeout = DEADLINE_S
        self.push_async_callback(peer.end)
        await peer.io.connect(url, transports=[transport], wait_timeout=DEADLINE_S, **options)
        # A reconnect would give up after one second, and could then be counted twice.
        peer.io.connect = functools.partial(peer.io.connect, wait=False)
        return peer

    async def redis(self) -> str:
        port = self.enter_context(claim_ports()).getsockname()[1] + 1
        self.spawn(["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--save", ""])
        # By default, a stall of five seconds fails a request.
        await subscribed(url := f"redis://127.0.0.1:{port}?socket_timeout={DEADLINE_S}", 0)
        return url

    def spawn(
        self, command: list[str], *descriptors: int, env: Options | None = None
    ) -> subprocess.Popen[bytes]:
        """The end of the world also kills the workers of the process."""
        process = subprocess.Popen(
            command,
            pass_fds=descriptors,
            stdout=subprocess.DEVNULL,
            env=os.environ | (env or {}),
            process_group=0,
        )
        self.callback(_kill_group, self.enter_context(process).pid)
        return process


def _kill_group(pid: int) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.killpg(pid, signal.SIGKILL)


async def listen(world: World, app: web.Application) -> str:
    runner, listener = web.AppRunner(app, shutdown_timeout=0.1), socket.create_server(("127.0.0.1", 0))
    await runner.setup()
    world.push_async_callback(runner.cleanup)
    await web.SockSite(runner, listener).start()
    return f"127.0.0.1:{listener.getsockname()[1]}"


async def serve(world: World, options: Options, **connect: Any) -> tuple[Any, Peer]:
    """Starts a server in this process, and a client of that server."""
    # Like a production server, this process then has a handler for SIGTERM.
    world.callback(signal.signal, signal.SIGTERM, signal.signal(signal.SIGTERM, signal.default_int_handler))
    server = socketio.AsyncServer(AsyncRoomcastManager(**options), async_mode="aiohttp", namespaces="*")
    server.attach(app := web.Application())
    world.callback(lambda: server.manager.thread.cancel())
    return server, await world.peer(f"http://{await listen(world, app)}", **connect)


async def send(options: Options, event: str, *values: object) -> None:
    worker = AsyncRoomcastManager(**options, write_only=True)
    for value in values:
        await worker.emit(event, value, "/control")


async def subscribed(url: str, servers: int) -> None:
    """`RedisManager` admits clients before it has subscribed."""

    def is_reached() -> bool:
        with contextlib.suppress(redis.ConnectionError), redis.Redis.from_url(url) as client:
            return bool(client.pubsub_numsub("socketio") == [(b"socketio", servers)])
        return False

    await until(is_reached)
