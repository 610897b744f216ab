"""Starts three nodes on loopback, places their leaders and reads their status."""

import http.client
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[2] / "launchers"))
import launcher

HOST = launcher.HOST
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


class Node(launcher.Node):
    def request(self, port: int, path: str, body: object = None) -> tuple[int, bytes]:
        if failure := self.failure():
            raise Failed(failure)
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
def start_cluster(binary: Path, command: Sequence[str]) -> Iterator[list[Node]]:
    # The latency of a busy disk would change the size of batches.
    fits = MEMORY_DISK.is_dir() and shutil.disk_usage(MEMORY_DISK).free > MEMORY_DISK_FREE_MIN
    env = {"PATH": os.environ["PATH"], "TOKIO_WORKER_THREADS": "2"}
    document = launcher.Document("development", {"lease": "60s"})
    with (
        tempfile.TemporaryDirectory("-counts", dir=MEMORY_DISK if fits else None) as root,
        Node.cluster(Path(root), NODES, command, env, document, str(binary)) as nodes,
    ):
        for node in nodes:
            wait_for(f"node {node.id} to be ready", node.is_ready)
        yield nodes
