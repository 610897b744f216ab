"""Runs nginx with its defaults in front of an API port."""

import asyncio
import contextlib
import os
import shutil
import socket
from collections.abc import AsyncIterator
from pathlib import Path

from cluster import claim_ports, until


def is_listening(port: int) -> bool:
    with contextlib.suppress(ConnectionRefusedError), socket.create_connection(("127.0.0.1", port)):
        return True
    return False


@contextlib.asynccontextmanager
async def nginx(folder: Path, node: str, directives: str = "") -> AsyncIterator[str]:
    """Yields the URL."""
    program = shutil.which("nginx", path=f"{os.environ['PATH']}:/usr/sbin")
    assert program, "these tests need nginx"
    with claim_ports() as claim:
        port = claim.getsockname()[1] + 1
        paths = (f"{kind}_temp_path .;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        server = f"listen 127.0.0.1:{port}; {directives} location / {{ proxy_pass http://{node}; }}"
        http = f"access_log off; {' '.join(paths)} server {{ {server} }}"
        (folder / "nginx.conf").write_text(f"events {{}} http {{ {http} }}")
        settings = "daemon off; master_process off; pid nginx.pid;"
        command = [program, "-p", str(folder), "-c", "nginx.conf", "-e", "error.log", "-g", settings]
        process = await asyncio.create_subprocess_exec(*command)
        try:
            await until(lambda: is_listening(port))
            yield f"http://127.0.0.1:{port}"
        finally:
            process.kill()
            await process.wait()
