"""Runs real nodes in production mode, on loopback."""

import asyncio
import contextlib
import os
import random
import secrets
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import aiohttp
import jwt

from roomcast import AsyncPublisher

ROOT = Path(__file__).resolve().parents[3]
DEADLINE_S = 60
CLOCK_SKEW_S = 30
POLICY = """
["/test-*"]
"room*" = "join publish history sender"
"live" = "join"
"team:{teams}" = "join publish history"
"""


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(DEADLINE_S):
        while not condition():
            await asyncio.sleep(0.01)


def claim_ports() -> socket.socket:
    """Claims the 19 ports after the returned listener's, as cluster-tests/src/ports.rs does."""
    for base in random.sample(range(11_000, 29_000, 20), 100):
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", base)) as guard:
            for port in range(base + 1, base + 20):
                socket.create_server(("127.0.0.1", port)).close()
            return guard.dup()
    raise OSError("no block of ports is free")


class Cluster:
    def __init__(self, folder: Path, base: int, size: int, flags: tuple[str, ...]) -> None:
        self.folder = folder
        self.api_token, self.secret = secrets.token_hex(32), secrets.token_hex(32)
        self.ports = [base + 1 + node for node in range(size)]
        self.urls = [f"http://127.0.0.1:{port}" for port in self.ports]
        self.api_ports = [port + 5 for port in self.ports]
        self.apis = [f"127.0.0.1:{port}" for port in self.api_ports]
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self._flags = flags
        for name, text in {"tokens": self.api_token, "secret": self.secret, "policy.toml": POLICY}.items():
            (folder / name).write_text(text)

    def _identity(self, node: int) -> str:
        peers = [f"127.0.0.1:{port + 10}" for port in self.ports]
        members = ",".join(f"{number}={peer}" for number, peer in enumerate(peers, 1))
        flags = f"--node-id {node + 1} --data-dir data{node} --initial-cluster {members}"
        return f"{flags} --peer-addr {peers[node]}"

    def _run(self, flags: str) -> None:
        command = [os.environ["ROOMCAST_BIN"], *flags.split()]
        subprocess.run(command, cwd=self.folder, env={}, check=True, timeout=DEADLINE_S)

    def backup(self) -> None:
        self._run(f"backup --api {self.apis[0]} --token-file tokens --to backup")

    async def restore(self) -> None:
        """Replaces a cluster of one node with its backup."""
        self.processes[0].kill()
        self.processes[0].wait()
        shutil.rmtree(self.folder / "data0")
        self._run(f"restore {self._identity(0)} --from backup")
        self.start(0)
        await self.ready()

    def start(self, node: int) -> None:
        flags = (
            f"serve {self._identity(node)} --groups 1"
            f" --client-addr 127.0.0.1:{self.ports[node]} --api-addr {self.apis[node]}"
            " --api-token-file tokens --jwt-secret-file secret --jwt-recheck 1s"
            " --policy-file policy.toml --backend-policies /backend-*=wait"
        )
        command = [os.environ["ROOMCAST_BIN"], *flags.split(), *self._flags]
        with (self.folder / f"node{node}.log").open("a") as log:
            self.processes[node] = subprocess.Popen(command, cwd=self.folder, env={}, stdout=log, stderr=log)

    async def ready(self) -> None:
        async with aiohttp.ClientSession() as http, asyncio.timeout(DEADLINE_S):
            for node, url in enumerate(self.urls):
                while True:
                    assert self.processes[node].poll() is None, (self.folder / f"node{node}.log").read_text()
                    with contextlib.suppress(aiohttp.ClientError):
                        async with http.get(f"{url}/readyz", ssl=False, raise_for_status=True):
                            break
                    await asyncio.sleep(0.05)

    async def restart(self, node: int, how: signal.Signals) -> None:
        """SIGTERM drains the node."""
        self.processes[node].send_signal(how)
        await until(lambda: self.processes[node].poll() is not None)
        self.start(node)
        await self.ready()

    def token(self, valid_s: int = 3600, **claims: object) -> str:
        expiry = int(time.time()) + valid_s - CLOCK_SKEW_S
        return jwt.encode({"sub": "ada", "exp": expiry, **claims}, self.secret)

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
        await self.post("/v1/disconnect-sockets", namespace=namespace)


@contextlib.contextmanager
def running(folder: Path, size: int, *flags: str) -> Iterator[Cluster]:
    with claim_ports() as guard:
        cluster = Cluster(folder, guard.getsockname()[1], size, flags)
        try:
            for node in range(size):
                cluster.start(node)
            yield cluster
        finally:
            for process in cluster.processes.values():
                process.kill()
                process.wait()
