"""Starts node processes on loopback, for every Python test and benchmark."""

import contextlib
import random
import socket
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Self

SECRET = "only-for-test-clusters-on-loopback"
HOST = "127.0.0.1"
# The blocks of ports are those of cluster-tests/src/ports.rs, so that all languages can test at once.
BLOCK, LOWEST, HIGHEST = 20, 11_000, 29_000
PORTS_PER_NODE = 3


def claim_ports() -> socket.socket:
    """Claims the 19 ports after the returned listener's. They stay free while a node is down."""
    for base in random.sample(range(LOWEST, HIGHEST, BLOCK), 100):
        with contextlib.suppress(OSError), socket.create_server((HOST, base)) as guard:
            for port in range(base + 1, base + BLOCK):
                socket.create_server((HOST, port)).close()
            return guard.dup()
    raise OSError("no block of ports is free")


@dataclass
class Node:
    id: int
    client_port: int
    api_port: int
    peer_port: int
    # The working directory of all nodes, which has their server logs and data directories.
    folder: Path
    initial_cluster: str
    command: Sequence[str]
    env: Mapping[str, str]
    process: "subprocess.Popen[bytes]" = field(init=False)

    @classmethod
    @contextlib.contextmanager
    def cluster(
        cls, folder: Path, size: int, command: Sequence[str], env: Mapping[str, str]
    ) -> Iterator[list[Self]]:
        """Runs `command` with each node's own flags, and kills the nodes at the end. It does not wait."""
        assert size * PORTS_PER_NODE < BLOCK, f"a block has too few ports for {size} nodes"
        with claim_ports() as guard, contextlib.ExitStack() as stack:
            first = guard.getsockname()[1] + 1
            ports = {id: first + (id - 1) * PORTS_PER_NODE for id in range(1, size + 1)}
            members = ",".join(f"{id}={HOST}:{port + 2}" for id, port in ports.items())
            nodes = [
                cls(id, port, port + 1, port + 2, folder, members, command, env)
                for id, port in ports.items()
            ]
            for node in nodes:
                node.start()
                stack.callback(node.kill)
            yield nodes

    @property
    def data_dir(self) -> Path:
        return self.folder / f"data-{self.id}"

    @property
    def log(self) -> Path:
        return self.folder / f"node-{self.id}.log"

    @property
    def identity(self) -> list[str]:
        """The flags that `serve` and `restore` share."""
        return [
            f"--node-id={self.id}",
            f"--data-dir={self.data_dir}",
            f"--initial-cluster={self.initial_cluster}",
            f"--peer-addr={HOST}:{self.peer_port}",
        ]

    def start(self) -> None:
        addresses = [f"--client-addr={HOST}:{self.client_port}", f"--api-addr={HOST}:{self.api_port}"]
        command = [*self.command, *self.identity, *addresses]
        with self.log.open("a") as log:
            env = {"ROOMCAST_SECRET": SECRET, **self.env}
            self.process = subprocess.Popen(command, cwd=self.folder, env=env, stdout=log, stderr=log)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def failure(self) -> str | None:
        """Describes the exit of a node that no longer runs."""
        if self.process.poll() is None:
            return None
        log = self.log.read_text(errors="replace")[-2000:]
        return f"node {self.id} exited with code {self.process.returncode}:\n{log}"
