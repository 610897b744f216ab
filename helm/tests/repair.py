"""Runs the init containers of `restore` and `recover` as processes, on loopback."""

from __future__ import annotations

import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

from objects import Doc, find, pod

# Long enough for a busy machine; no check depends on it.
PATIENCE = 120

Process = subprocess.Popen[bytes]


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return f"127.0.0.1:{probe.getsockname()[1]}"


class Container:
    """The chart's init container, with a local directory and local addresses."""

    def __init__(self, docs: list[Doc], binary: str, data: Path) -> None:
        spec = pod(find(docs, "StatefulSet"))["initContainers"][-1]
        self.binary, self.arguments = binary, spec["command"][1:]
        address = free_address()
        names = [entry["name"] for entry in spec["env"] if entry["name"].startswith("ROOMCAST_")]
        self.env = {name: str(data) if name.endswith("_DIR") else address for name in names}

    @contextmanager
    def start(self, arguments: list[str]) -> Iterator[Process]:
        with subprocess.Popen([self.binary, *arguments], env=self.env, stdout=subprocess.PIPE,
                              stderr=subprocess.PIPE) as process:
            try:
                yield process
            finally:
                process.kill()

    def run(self, *arguments: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        return subprocess.run([self.binary, *arguments], env=self.env, input=stdin,
                              capture_output=True, timeout=PATIENCE, check=False)

    def serve(self, api: str, client: str) -> AbstractContextManager[Process]:
        """Runs a node on the directory."""
        return self.start(["serve", "--api-addr", api, "--client-addr", client, "--groups", "1",
                           "--mode", "development", "--peer-addr", self.env["ROOMCAST_ADVERTISE_PEER"]])

    def backup(self) -> bytes:
        """Runs a node until it has given a backup."""
        api = free_address()
        with self.serve(api, free_address()):
            deadline = time.monotonic() + PATIENCE
            while time.monotonic() < deadline:
                done = self.run("backup", "--api", api, "--to", "-")
                if done.returncode == 0:
                    return done.stdout
                time.sleep(0.5)
        return b""


def says(process: Process, word: bytes) -> bool:
    return process.stderr is not None and word in process.stderr.readline()


def check_repair(restoring: list[Doc], recovering: list[Doc], binary: str,
                 claim: Callable[[str, str, bool], None]) -> None:
    with tempfile.TemporaryDirectory() as scratch:
        backup = Container(restoring, binary, Path(scratch) / "old").backup()
        restore = Container(restoring, binary, Path(scratch) / "new")
        wait = restore.arguments[:-1]
        with restore.start([*wait, free_address()]) as waiting:
            claim("restore", "waits on an empty disk", says(waiting, b"waiting"))
            cut = restore.run("restore", "--from", "-", stdin=backup[:-1])
            claim("restore", "rejects a truncated backup", cut.returncode != 0)
            sent = restore.run("restore", "--from", "-", stdin=backup)
            claim("restore", f"reads standard input: {sent.stderr!r}", sent.returncode == 0)
            claim("restore", "then starts the node",
                  sent.returncode == 0 and waiting.wait(PATIENCE) == 0)
        claim("restore", "gives a working node", sent.returncode == 0 and bool(restore.backup()))
        claim("restore", "survives a restart", restore.run(*wait, free_address()).returncode == 0)
        again = restore.run("restore", "--from", "-", stdin=backup)
        claim("restore", "keeps a disk with data", b"is not empty" in again.stderr)

        client = free_address()
        with restore.serve(free_address(), client):
            joins = Container(restoring, binary, Path(scratch) / "empty").run(*wait, client)
            claim("restore", "lets an empty disk join a cluster", joins.returncode == 0)

        recover = Container(recovering, binary, Path(scratch) / "new")
        with recover.start(recover.arguments) as paused:
            claim("recover", "pauses the node", says(paused, b"paused"))
            done = recover.run("recover", "--accept-missing-events")
            claim("recover", f"works during the pause: {done.stderr!r}", done.returncode == 0)
            paused.terminate()
            claim("recover", "does not start the node on SIGTERM", paused.wait(PATIENCE) == 1)
