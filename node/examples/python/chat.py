"""A chat served from Python: login, rooms, private messages. `make example` runs it behind three nodes.

    python chat.py 127.0.0.1:4001 127.0.0.1:4002 127.0.0.1:4003

It dials one of the nodes and serves the namespace /chat on all of them. When that node or this
program dies, no socket is disconnected. Nodes in production want a token: ROOMCAST_API_TOKEN_FILE
names a file whose first line is one. The package `roomcast` is in client-sdk/python.
"""

import asyncio
import re
import signal
import sys
from typing import Any

import grpc
from roomcast.backend import Backend, Handshake, Refused, event

NAME = re.compile(r"[\w .-]{1,24}")


class Chat(Backend):
    namespace = "/chat"
    name = "chat.py"

    def __init__(self) -> None:
        super().__init__()
        self.identities: dict[str, str] = {}  # By socket; told anew when sockets are bound to us.

    def admit(self, auth: Any, handshake: Handshake) -> str | bool:
        if handshake.claims:
            return True  # The client keeps the identity of its verified token.
        name = auth.get("identity")
        if isinstance(name, str) and NAME.fullmatch(name):
            return name
        raise Refused("forbidden", "choose a name of 1 to 24 letters")

    async def connected(self, call: int, socket: Any) -> None:
        name = self.identities[socket.id] = socket.identity
        if f"@{name}" not in socket.rooms:
            await self.join(call, f"@{name}")

    def disconnected(self, socket: str) -> None:
        self.identities.pop(socket, None)

    async def on_join(self, call: int, socket: str, room: str, options: Any = None) -> object:
        if not isinstance(room, str):
            raise Refused("invalid", "join one room at a time")
        if room.startswith("@"):
            raise Refused("forbidden", "rooms with @ are mailboxes")
        return await self.join(call, room, **(options or {}))

    async def on_say(self, call: int, socket: str, line: dict[str, Any], key: str) -> object:
        if line["room"].startswith("@"):
            raise Refused("forbidden", "whisper to one person")
        line = {**line, "nick": self.identities[socket]}  # Nobody speaks for somebody else.
        # Unlike with emit(), this key belongs to the client's identity.
        emit = {"target": {"rooms": [line["room"]]}, "event": event("chat", line), "key": key}
        return {"ok": True, "offset": await self.operate(call, emit=emit)}

    async def on_whisper(self, call: int, socket: str, name: str, text: str) -> object:
        said = {"from": self.identities[socket], "text": text}
        return {"ok": True, "offset": await self.emit(call, "whisper", said, to=f"@{name}")}


if __name__ == "__main__":
    chat = Chat()
    signal.signal(signal.SIGTERM, chat.stop)
    try:
        asyncio.run(chat.run(sys.argv[1:] or ["127.0.0.1:4001"]))
    except grpc.aio.AioRpcError as error:
        sys.exit(f"chat.py: {error.details()}; ROOMCAST_API_TOKEN_FILE has to name a file with a token")
