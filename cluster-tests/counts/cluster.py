"""Starts three nodes on loopback, places their leaders and reads their status."""

import http.client
import json
import os
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

HOST = "127.0.0.1"
NODES = 3
DEADLINE_S = 90
MEMORY_DISK = Path("/dev/shm")
MEMORY_DISK_FREE_MIN = 2 << 30


class Disturbed(Exception):
    """The nodes did not do exactly the requested work. Another attempt may succeed."""


class Failed(Exception):
    """Another attempt would fail too."""


def wait_for(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + DEADLINE_S
    while not condition():
        if time.monotonic() > deadline:
            raise Disturbed(f"waited {DEADLINE_S} s for {what}")
        time.sleep(0.3)


@contextmanager
def running(command: Sequence[str], **options: Any) -> Iterator["subprocess.Popen[str]"]:
    with subprocess.Popen(command, text=True, **options) as process:
        try:
            yield process
        finally:
            process.kill()


@dataclass
class Node:
    id: int
    client_port: int
    api_port: int
    peer_port: int
    folder: Path
    process: "subprocess.Popen[str]"

    def request(self, port: int, path: str, body: object = None) -> tuple[int, bytes]:
        if self.process.poll() is not None:
            log = (self.folder / "log").read_text()[-2000:]
            raise Failed(f"node {self.id} exited with code {self.process.returncode}:\n{log}")
        with closing(http.client.HTTPConnection(HOST, port, timeout=DEADLINE_S)) as api:
            if body is None:
                api.request("GET", path)
            else:
                api.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
            response = api.getresponse()
            return response.status, response.read()

    def groups(self) -> list[dict[str, Any]]:
        return list(json.loads(self.request(self.api_port, "/v1/status")[1])["groups"])

    def transfer(self, group: int, to: int) -> None:
        self.request(self.api_port, "/v1/transfer-leader", {"group": group, "to": to})

    def is_ready(self) -> bool:
        try:
            return self.request(self.client_port, "/readyz")[0] == http.client.OK
        except ConnectionError:
            return False

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Lets the input of a round arrive at once, however slowly the clients send it."""
        self.process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)


def place_leaders(nodes: list[Node], busy_group: int) -> None:
    """Gives the busy group to the first node. The placement is balanced, so the nodes keep it."""

    def are_placed() -> bool:
        groups, placed = nodes[0].groups(), True
        for group in groups:
            wanted = nodes[(group["group"] - busy_group) % len(groups) % NODES].id
            leader = group.get("leader")
            placed &= leader == wanted
            if leader and leader != wanted:
                nodes[leader - 1].transfer(group["group"], wanted)
        return placed and all(node.is_ready() for node in nodes)

    wait_for("the leaders to move", are_placed)


@contextmanager
def start_cluster(command: Sequence[str]) -> Iterator[list[Node]]:
    with ExitStack() as stack:

        def reserve_port() -> int:
            holder = stack.enter_context(socket.socket())
            holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            holder.bind((HOST, 0))
            return int(holder.getsockname()[1])

        # The latency of a busy disk would change the size of batches.
        fits = MEMORY_DISK.is_dir() and shutil.disk_usage(MEMORY_DISK).free > MEMORY_DISK_FREE_MIN
        root = stack.enter_context(tempfile.TemporaryDirectory("-counts", dir=MEMORY_DISK if fits else None))
        peers = {id: reserve_port() for id in range(1, NODES + 1)}
        members = ",".join(f"{id}={HOST}:{port}" for id, port in peers.items())
        env = {"PATH": os.environ["PATH"], "TOKIO_WORKER_THREADS": "2"}
        nodes = []
        for id, peer in peers.items():
            client, api, folder = reserve_port(), reserve_port(), Path(root, str(id))
            folder.mkdir()
            flags = [
                "--mode=development",
                "--data-dir=data",
                "--lease=60s",
                f"--node-id={id}",
                f"--initial-cluster={members}",
                f"--client-addr={HOST}:{client}",
                f"--api-addr={HOST}:{api}",
                f"--peer-addr={HOST}:{peer}",
            ]
            with (folder / "log").open("w") as log:
                process = running([*command, *flags], cwd=folder, env=env, stdout=log, stderr=log)
                nodes.append(Node(id, client, api, peer, folder, stack.enter_context(process)))
        for node in nodes:
            wait_for(f"node {node.id} to be ready", node.is_ready)
        yield nodes
