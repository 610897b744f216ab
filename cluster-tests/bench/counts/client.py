"""A blocking Socket.IO client over WebSocket, which sends nothing on its own."""

import json
import socket
from contextlib import suppress
from typing import Any

from cluster import DEADLINE_S, HOST, Disturbed, Node

UPGRADE = (
    f"GET /socket.io/?EIO=4&transport=websocket&roomcast=1 HTTP/1.1\r\nHost: {HOST}\r\n"
    "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
    "Sec-WebSocket-Key: Y291bnRzIG9mIG5vZGVzIQ==\r\n\r\n"
).encode()
OPEN, PING, PONG = "0", "2", "3"
CONNECT, DISCONNECT, EVENT, BINARY_EVENT = "40", "41", "42", "451-"
# Every request has the acknowledgement ID 0.
REQUEST, BINARY_REQUEST, ACK = "420", "451-0", "430"


def packet(kind: str, data: object) -> str:
    return kind + json.dumps(data, separators=(",", ":"))


def frame(message: str | bytes) -> bytes:
    kind, body = (0x81, message.encode()) if isinstance(message, str) else (0x82, message)
    length = bytes([0x80 | len(body)]) if len(body) < 126 else b"\xfe" + len(body).to_bytes(2)
    return bytes([kind]) + length + bytes(4) + body


class Client:
    def __init__(self, node: Node) -> None:
        self.auth: dict[str, object] = {}
        self.is_pinged = False
        self.socket = socket.create_connection((HOST, node.client_port), DEADLINE_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        self.socket.sendall(UPGRADE)

    def expect_open(self) -> None:
        status = self.input.readline()
        if not status.startswith(b"HTTP/1.1 101"):
            raise Disturbed(f"a node rejected a handshake: {status!r}")
        while self.input.readline().strip():
            pass
        self.expect(OPEN)

    def send(self, *messages: str | bytes) -> None:
        self.socket.sendall(b"".join(map(frame, messages)))

    def receive(self) -> bytes:
        head = self.input.read(2)
        if len(head) < 2:
            raise Disturbed("a node closed a client's connection")
        length = head[1] if head[1] < 126 else int.from_bytes(self.input.read(2 if head[1] == 126 else 8))
        return self.input.read(length)

    def expect(self, kind: str) -> Any:
        """Returns the data of the next packet. A ping before it remains for `expect_ping`."""
        message = self.receive()
        if message == PING.encode() and kind != PING:
            self.is_pinged = True
            message = self.receive()
        if not message.startswith(kind.encode()):
            raise Disturbed(f"a client received {message[:200]!r}; expected: a packet of type {kind}")
        return json.loads(message[len(kind) :] or "null")

    def expect_ack(self) -> None:
        result = self.expect(ACK)[0]
        if not result["ok"]:
            raise Disturbed(f"a node rejected a request: {result}")

    def expect_ping(self) -> None:
        if not self.is_pinged:
            self.expect(PING)
        self.is_pinged = True

    def pong(self) -> None:
        self.is_pinged = False
        self.send(PONG)

    def drop(self) -> None:
        """Closes the connection. The session stays recoverable."""
        self.input.close()
        self.socket.close()

    def disconnect(self) -> None:
        with suppress(OSError):
            self.send(DISCONNECT)
        self.drop()
