"""An ASGI application that also emits while it shuts down."""

import socketio
from common import NUMBERS, OPTIONS, handlers

from roomcast.manager import AsyncRoomcastManager

at_import = handlers()
# Uvicorn waits for a pending poll, which the next ping ends.
server = socketio.AsyncServer(AsyncRoomcastManager(**OPTIONS), async_mode="asgi", ping_interval=2)
assert handlers() == at_import
at_startup: list[object] = []


async def count(_: str) -> tuple[bool, bool]:
    for number in NUMBERS:
        await server.emit("n", number, namespace="/control")
    return handlers() == at_startup, server.manager._outbox.is_unflushed


async def stop() -> None:
    await server.emit("stopped", namespace="/control")


server.on("count", count, namespace="/control")
app = socketio.ASGIApp(server, on_startup=lambda: at_startup.extend(handlers()), on_shutdown=stop)
