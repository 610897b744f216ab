"""Runs real nodes in production mode, on loopback."""

import asyncio
import contextlib
import os
import secrets
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import aiohttp
import jwt

from roomcast import AsyncPublisher

sys.path.append(str(Path(__file__).resolve().parents[3] / "cluster-tests/launchers"))
from launcher import Document, Node, Setting, apply, claim_ports

__all__ = ["DEADLINE_S", "ROOT", "Cluster", "claim_ports", "running", "until"]

ROOT = Path(__file__).resolve().parents[3]
DEADLINE_S = 60
CLOCK_SKEW_S = 30
AUDIENCE = "tests"
POLICY = """
["/test-*"]
"room*" = { allow = "join publish history sender", except = true }
"live" = "join"
"team:{teams}" = "join publish history"

["/"]
"room*" = "join"
"""


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(DEADLINE_S):
        while not condition():
            await asyncio.sleep(0.01)


class Cluster:
    def __init__(self, folder: Path, nodes: list[Node], document: Document) -> None:
        self.folder, self.nodes, self.document = folder, nodes, document
        self.api_token = (folder / "tokens").read_text().split()[-1]
        self.secret = (folder / "secret").read_text()
        self.ports = [node.client_port for node in nodes]
        self.urls = [f"http://127.0.0.1:{port}" for port in self.ports]
        self.api_ports = [node.api_port for node in nodes]
        self.apis = [f"127.0.0.1:{port}" for port in self.api_ports]

    def _run(self, *flags: str) -> None:
        command = [os.environ["ROOMCAST_BIN"], *flags]
        subprocess.run(command, cwd=self.folder, env={}, check=True, timeout=DEADLINE_S)

    async def apply(self, policy: str | None = None, **settings: Setting) -> None:
        """Changes the document. The files that it names are read again."""
        policy = self.document.policy if policy is None else policy
        self.document = replace(self.document, settings={**self.document.settings, **settings}, policy=policy)
        await asyncio.to_thread(apply, self.nodes, self.document)

    def backup(self) -> None:
        self._run("backup", "--api", self.apis[0], "--token-file", "tokens", "--to", "backup")

    async def restore(self) -> None:
        """Replaces a cluster of one node with its backup."""
        [node] = self.nodes
        node.kill()
        shutil.rmtree(node.data_dir)
        self._run("restore", *node.identity, "--from", "backup")
        node.start()
        await self.apply()
        await self.ready()

    async def ready(self) -> None:
        async with aiohttp.ClientSession() as http, asyncio.timeout(DEADLINE_S):
            for node, url in zip(self.nodes, self.urls, strict=True):
                while True:
                    assert not (failure := node.failure()), failure
                    with contextlib.suppress(aiohttp.ClientError):
                        async with http.get(f"{url}/readyz", ssl=False, raise_for_status=True):
                            break
                    await asyncio.sleep(0.05)

    async def restart(self, node: int, how: signal.Signals) -> None:
        """SIGTERM drains the node."""
        self.nodes[node].process.send_signal(how)
        await until(lambda: self.nodes[node].process.poll() is not None)
        self.nodes[node].start()
        await self.ready()

    def token(self, valid_s: int = 3600, **claims: object) -> str:
        now = int(time.time())
        expiry = now + valid_s - CLOCK_SKEW_S
        # A restore in this very second must not revoke the token.
        times = {"iat": min(now + 1, expiry - 1), "exp": expiry}
        return jwt.encode({"sub": "ada", "aud": AUDIENCE, **times, **claims}, self.secret)

    def publisher(self, namespace: str) -> AsyncPublisher:
        return AsyncPublisher(self.apis, namespace=namespace, token=self.api_token, timeout=DEADLINE_S)

    async def post(self, path: str, **body: object) -> Any:
        headers = {"authorization": f"Bearer {self.api_token}"}
        async with aiohttp.request(
            "POST", f"http://{self.apis[0]}{path}", json=body, headers=headers
        ) as reply:
            assert reply.ok, await reply.text()
            return await reply.json()

    async def end_sessions(self, namespace: str) -> None:
        await self.post("/v1/disconnect-sockets", namespace=namespace, all=True)


@contextlib.contextmanager
def running(folder: Path, size: int, *flags: str, **settings: Setting) -> Iterator[Cluster]:
    """`flags` are for each node, and `settings` for the document."""
    tokens = f"tests all 0{secrets.token_hex(32)}"
    files = {"tokens": tokens, "secret": secrets.token_hex(32)}
    for name, text in files.items():
        (folder / name).write_text(text)
    access = {"api_token_file": "tokens", "jwt_secret_file": "secret", "jwt_audience": AUDIENCE}
    backends = {"/backend-*": "tests", "/python-socketio//test-*": "tests"}
    document = Document(settings={**access, "backends": backends, **settings}, policy=POLICY)
    command = [os.environ["ROOMCAST_BIN"], "serve", "--groups=1", *flags]
    with Node.cluster(folder, size, command, {}, document) as nodes:
        yield Cluster(folder, nodes, document)
