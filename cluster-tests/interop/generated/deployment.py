"""One node with an API token, a webhook application and Socket.IO clients."""

import contextlib
import json
import os
import queue
import secrets
import threading
import time
import urllib.request
from collections.abc import Iterator
from dataclasses import dataclass
from http.client import HTTPResponse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import websocket
from launcher import HOST, Document, Node

DEADLINE_S = 60
# The webhook application's response to each type of request.
WEBHOOK_RESPONSES: dict[str, Any] = {
    "connect": {"identity": "bob", "data": {"plan": "free"}, "recovery": "offered"},
    "connected": {"operations": [{"join": ["a", "b"]}, {"leave": ["b"]}, {"set_data": {"plan": "pro"}}]},
    "event": {"operations": [{"emit": {"rooms": ["a"], "event": "e", "args": [1]}}], "answer": ["done"]},
    "disconnect": {},
}


@dataclass
class WebhookRequest:
    headers: dict[str, str]
    body: Any


@dataclass
class Deployment:
    node: Node
    token: str
    webhook_requests: "queue.Queue[WebhookRequest]"

    @property
    def url(self) -> str:
        return f"http://{HOST}:{self.node.api_port}"

    def get(self, route: str) -> HTTPResponse:
        request = urllib.request.Request(f"{self.url}/v1/{route}")
        request.add_header("authorization", f"Bearer {self.token}")
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        response: HTTPResponse = opener.open(request, timeout=DEADLINE_S)
        return response

    def wait_until_ready(self) -> None:
        deadline = time.monotonic() + DEADLINE_S
        while time.monotonic() < deadline and not self.node.failure():
            with contextlib.suppress(OSError), self.get("status") as response:
                if json.load(response)["ready"]:
                    return
            time.sleep(0.1)
        raise TimeoutError(self.node.failure() or "the node did not become ready")


class Client:
    """A Socket.IO client that acknowledges each event with its arguments."""

    def __init__(self, node: Node, namespace: str) -> None:
        self.prefix = f"{namespace},"
        self.acks: queue.Queue[Any] = queue.Queue()
        url = f"ws://{HOST}:{node.client_port}/socket.io/?EIO=4&transport=websocket"
        self.socket = websocket.create_connection(url, timeout=DEADLINE_S, http_no_proxy=[HOST])
        self.socket.recv()
        self.socket.send(f'40{self.prefix}{{"identity":"ann"}}')
        connected = str(self.socket.recv())
        assert connected.startswith("40"), connected
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()

    def read(self) -> None:
        with contextlib.suppress(OSError, websocket.WebSocketException):
            while packet := str(self.socket.recv()):
                head, bracket, rest = packet.partition("[")
                ack_id = head.partition(",")[2]
                if packet == "2":
                    self.socket.send("3")
                elif packet.startswith("43"):
                    self.acks.put(json.loads(bracket + rest))
                elif packet.startswith("42") and ack_id:
                    self.socket.send(f"43{self.prefix}{ack_id}{json.dumps(json.loads(bracket + rest)[1:])}")

    def call(self, *arguments: object) -> Any:
        self.socket.send(f"42{self.prefix}0{json.dumps(arguments)}")
        return self.acks.get(timeout=DEADLINE_S)

    def close(self) -> None:
        self.socket.send(f"41{self.prefix}")
        self.socket.send_close()
        self.reader.join(DEADLINE_S)
        if self.socket.sock:
            self.socket.sock.close()


@contextlib.contextmanager
def deploy(folder: Path) -> Iterator[Deployment]:
    """Starts the node. The webhook application serves the namespace `/hooks`."""
    requests: queue.Queue[WebhookRequest] = queue.Queue()

    class Application(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers["content-length"])))
            requests.put(WebhookRequest(dict(self.headers), body))
            self.send_response_only(200)
            self.end_headers()
            self.wfile.write(json.dumps(WEBHOOK_RESPONSES[body["type"]]).encode())

    token = secrets.token_hex(32)
    (folder / "tokens").write_text(f"tests all {token}")
    (folder / "webhook-secret").write_text(f"whsec_{secrets.token_hex(32)}")
    with ThreadingHTTPServer((HOST, 0), Application) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        command = [os.environ["ROOMCAST_BIN"], "serve"]
        webhooks = {"/hooks": f"http://{HOST}:{server.server_port}/"}
        files = {"api_token_file": "tokens", "webhook_secret_file": "webhook-secret"}
        document = Document("development", {"webhooks": webhooks, **files})
        try:
            with Node.cluster(folder, 1, command, {}, document) as [node]:
                deployment = Deployment(node, token, requests)
                deployment.wait_until_ready()
                yield deployment
        finally:
            server.shutdown()
