"""Runs the rclone containers' scripts as processes, against rclone's own S3 server as an encrypted bucket."""

from __future__ import annotations

import os
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from backups import ENABLED, containers, ordinary_jobs
from command import expand
from objects import Doc
from render import Claim, Renderer
from repair import PATIENCE, free_address

KEYS = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test-secret"}
# Neither Kubernetes nor the shell may interpret this name.
FOLDER = "a b$(KEEP)$$'`false`"
# An rclone that damages each object after its upload.
DAMAGING = '#!/bin/sh\n"$REAL" "$@" || exit\n[ "$1" != copyto ] || printf "day 0" | "$REAL" rcat "$3"\n'
# An rclone whose bucket has room for $ROOM files.
FULL = '#!/bin/sh\n[ "$1" != copyto ] || [ "$(ls "$STORED" | wc -l)" -lt "$ROOM" ] || exit 1\nexec "$REAL" "$@"\n'


def name(day: int, cluster: str = "aaaaaaaa") -> str:
    return f"roomcast-202701{day:02}T020000Z-{cluster}.backup"


def find_rclone() -> Path | None:
    tool = Path(__file__).resolve().parents[2] / ".ci" / "tool"
    found = subprocess.run([tool, "rclone"], stdout=subprocess.PIPE, text=True, check=False)
    return Path(found.stdout.strip()) if found.returncode == 0 else None


@contextmanager
def s3_server(rclone: Path, root: Path) -> Iterator[str]:
    """Each folder of `root` is a bucket. Yields the endpoint."""
    address = free_address()
    line = [str(rclone), "serve", "s3", "--config", os.devnull, "--addr", address, "--dir-cache-time", "0",
            "--auth-key", ",".join(KEYS.values()), str(root)]
    with subprocess.Popen(line, stderr=subprocess.DEVNULL) as server:
        try:
            deadline = time.monotonic() + PATIENCE
            while time.monotonic() < deadline:
                with socket.socket() as probe:
                    if probe.connect_ex(("127.0.0.1", int(address.split(":")[1]))) == 0:
                        break
                time.sleep(0.1)
            yield f"http://{address}"
        finally:
            server.kill()


@contextmanager
def encrypting(endpoint: str) -> Iterator[str]:
    """A proxy whose ETags are not the objects' MD5, as with SSE-KMS. It forwards the signed headers unchanged."""
    class Proxy(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def forward(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            with closing(HTTPConnection(endpoint.removeprefix("http://"), timeout=PATIENCE)) as server:
                server.request(self.command, self.path, body, dict(self.headers.items()))
                response = server.getresponse()
                content = response.read()
            self.send_response_only(response.status)
            for key, value in response.getheaders():
                if key.lower() == "etag" and "partNumber=" not in self.path:
                    self.send_header(key, f'"{32 * "e"}"')
                elif key.lower() == "transfer-encoding":
                    self.send_header("Content-Length", str(len(content)))
                else:
                    self.send_header(key, value)
            self.end_headers()
            self.wfile.write(content)

        do_DELETE = do_GET = do_HEAD = do_POST = do_PUT = forward

    with ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as proxy:
        threading.Thread(target=proxy.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{proxy.server_port}"
        finally:
            proxy.shutdown()


def run(container: Doc, variables: dict[str, str]) -> subprocess.CompletedProcess[str]:
    env: dict[str, str] = {}
    for entry in container["env"]:
        env[entry["name"]] = expand(entry["value"], env)
    line = [expand(word, env) for word in container["command"]]
    return subprocess.run(line, env=env | KEYS | variables, capture_output=True, text=True,
                          timeout=PATIENCE, check=False)


def check_storage(render: Renderer, claim: Claim) -> None:
    rclone = find_rclone()
    if rclone is None:
        print("chart: the S3 scripts were not run, because rclone is missing")
        claim("S3", "needs rclone with STRICT=1", os.environ.get("STRICT") != "1")
        return
    with (tempfile.TemporaryDirectory() as folder, s3_server(rclone, Path(folder)) as server,
          encrypting(server) as endpoint):
        scratch, stored = Path(folder), Path(folder, "bucket", FOLDER)
        local = scratch / "local"
        stored.mkdir(parents=True)
        local.mkdir()
        s3 = {"path": f"bucket/{FOLDER}/", "endpoint": endpoint, "secret": "keys"}
        docs, _ = render([*ENABLED, "backup.keep=2", f"restore.backup={name(5)}"], {}, {"backup": {"s3": s3}})
        found = {each["name"]: each for job in ordinary_jobs(docs) for each in containers(job)}
        env = {"PATH": f"{rclone.parent}:{os.defpath}", "FOLDER": str(local), "DATA": str(scratch)}

        def upload(day: int, **variables: str) -> tuple[int, set[str]]:
            """Returns the exit code and the stored names."""
            (local / name(day)).write_text(f"day {day}")
            done = run(found["upload"], env | variables)
            (local / name(day)).unlink()
            return done.returncode, {file.name for file in stored.iterdir()}

        foreign = {name(1, "bbbbbbbb"), f"{name(1)}.copy", "notes.txt"}
        for each in {*foreign, name(2), name(3), name(4)}:
            (stored / each).write_text("old")
        good = {*foreign, name(4), name(5)}
        claim("upload", "keeps the newest backups of its cluster, and all other files",
              upload(5) == (0, good))
        claim("upload", "deletes nothing without access", upload(6, AWS_SECRET_ACCESS_KEY="x") == (1, good))
        wrapped = {"PATH": f"{scratch}:{os.defpath}", "REAL": str(rclone), "STORED": str(stored)}
        (scratch / "rclone").write_text(DAMAGING)
        (scratch / "rclone").chmod(0o755)
        claim("upload", "deletes only its own object if that is damaged", upload(6, **wrapped) == (1, good))
        (scratch / "rclone").write_text(FULL)
        claim("upload", "keeps the last backups in a full bucket",
              upload(6, **wrapped, ROOM=str(len(good)), KEEP="1") == (1, good))
        (stored / name(5)).unlink()
        for each in (name(2), name(3)):
            (stored / each).write_text("old")
        claim("upload", "makes room after backup.keep was lowered",
              upload(5, **wrapped, ROOM=str(len(good) + 1)) == (0, good))
        claim("upload", "keeps its backup if the clock went back",
              upload(1) == (0, {*foreign, name(1), name(5)}))

        (local / name(9, "cccccccc")).write_bytes(os.urandom(6 << 20))
        large = run(found["upload"], env | {"RCLONE_S3_UPLOAD_CUTOFF": "1M", "RCLONE_RETRIES": "1",
                                            "RCLONE_S3_PROVIDER": "Minio"})
        claim("upload", f"works in several parts: {large.stderr}", (large.returncode, large.stderr.count("ERROR")) == (0, 0))

        missing = run(found["download"], env | {"NAME": "typo"})
        claim("download", f"lists the backups if the name is wrong: {missing.stderr}",
              missing.returncode == 1 and name(5) in missing.stderr)
        done = run(found["download"], env)
        claim("download", f"fetches the backup: {done.stderr}",
              done.returncode == 0 and (local / name(5)).read_text() == "day 5")
        (scratch / "node.json").touch()
        claim("download", "is skipped if the disk has data",
              run(found["download"], env | {"NAME": "pruned"}).returncode == 0)
