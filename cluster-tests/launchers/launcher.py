"""Starts node processes on loopback, for every Python test and benchmark."""

import contextlib
import json
import os
import random
import socket
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal, Self

SECRET = "only-for-test-clusters-on-loopback"
HOST = "127.0.0.1"
# The blocks of ports are those of cluster-tests/src/ports.rs, so that all languages can test at once.
BLOCK, LOWEST, HIGHEST = 20, 11_000, 29_000
PORTS_PER_NODE = 3
# A node under a profiler on a busy machine can take a minute to start.
APPLY_TIMEOUT_S = 120

Setting = str | int | Sequence[str] | Mapping[str, str]


def claim_ports() -> socket.socket:
    """Claims the 19 ports after the returned listener's. They stay free while a node is down."""
    for base in random.sample(range(LOWEST, HIGHEST, BLOCK), 100):
        with contextlib.suppress(OSError), socket.create_server((HOST, base)) as guard:
            for port in range(base + 1, base + BLOCK):
                socket.create_server((HOST, port)).close()
            return guard.dup()
    raise OSError("no block of ports is free")


@dataclass(frozen=True)
class Document:
    """The cluster's document. Its paths are relative to the nodes' folder."""

    mode: Literal["production", "development"] = "production"
    settings: Mapping[str, Setting] = field(default_factory=dict)
    policy: str = ""

    def text(self) -> str:
        # With these separators, a JSON object is an inline table of TOML.
        encode = json.JSONEncoder(ensure_ascii=False, separators=(", ", " = ")).encode
        return "".join(f"{key} = {encode(value)}\n" for key, value in self.settings.items()) + self.policy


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
        cls,
        folder: Path,
        size: int,
        command: Sequence[str],
        env: Mapping[str, str],
        document: Document | None,
        binary: str | None = None,
    ) -> Iterator[list[Self]]:
        """Runs `command` with each node's own flags, applies the document, and kills the nodes at the end.

        It does not wait until the nodes are ready. `binary` is passed to `apply`. A release before 0.5
        has no document, and takes its mode from `command`.
        """
        command = [*command, f"--mode={document.mode}"] if document else command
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
            if document:
                apply(nodes, document, binary, creates=True)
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


def apply(
    nodes: Sequence[Node], document: Document, binary: str | None = None, *, creates: bool = False
) -> str:
    """Runs `roomcast apply`, and returns its output when the document is in effect on all nodes.

    The default of `binary` is ROOMCAST_BIN. `creates` lets empty nodes bootstrap the cluster.
    """
    file = nodes[0].folder / "cluster.toml"
    file.write_text(document.text(), encoding="utf-8")
    seeds = ",".join(f"{HOST}:{node.peer_port}" for node in nodes)
    command = [binary or os.environ["ROOMCAST_BIN"], "apply", str(file), f"--seeds={seeds}", "--yes"]
    command += ["--confirm", f"--mode={document.mode}", f"--timeout={APPLY_TIMEOUT_S}s"]
    command += ["--create"] if creates else []
    env = {"ROOMCAST_SECRET": SECRET, **nodes[0].env}
    pipe = subprocess.PIPE
    with subprocess.Popen(command, env=env, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as process:
        try:
            for _ in range(2 * APPLY_TIMEOUT_S):
                with contextlib.suppress(subprocess.TimeoutExpired):
                    output, errors = process.communicate(timeout=1)
                    assert process.returncode == 0, f"roomcast apply failed:\n{output}{errors}"
                    return output
                # Creating needs every node, so its failure is the reason to report.
                for node in nodes if creates else []:
                    assert not (failure := node.failure()), failure
        finally:
            process.kill()
    raise TimeoutError("roomcast apply has not exited")
