"""An ASGI application. With `LAST_EVENT`, it also emits while it shuts down."""

import os
import signal

import socketio
from common import NUMBERS, OPTIONS, PAUSE_S, handlers

from roomcast.manager import AsyncRoomcastManager

at_import = handlers()
# Uvicorn waits for a pending poll, which the next ping ends.
server = socketio.AsyncServer(AsyncRoomcastManager(**OPTIONS), async_mode="asgi", ping_interval=2)
assert handlers() == at_import
at_startup: list[object] = []


async def count(_: str) -> tuple[bool, bool]:
    for number in NUMBERS:
        await server.emit("n", number, namespace="/control")
        await server.sleep(PAUSE_S)
    return handlers() == at_startup, server.manager._outbox.is_unflushed


async def stop() -> None:
    if event := os.environ["LAST_EVENT"]:
        await server.emit(event, namespace="/control")


async def stop_and_crash(_: str) -> None:
    """The kill stands for the end of the host's graceful timeout."""
    os.kill(os.getpid(), signal.SIGTERM)
    await server.sleep(PAUSE_S)
    await count("")
    os.kill(os.getpid(), signal.SIGKILL)


server.on("stop and crash", stop_and_crash, namespace="/control")
server.on("count", count, namespace="/control")
app = socketio.ASGIApp(server, on_startup=lambda: at_startup.extend(handlers()), on_shutdown=stop)
