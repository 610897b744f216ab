"""A graceful stop of a real host loses no message, and the other servers notice a crash."""

import asyncio
import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from celery import Celery

from cluster import DEADLINE_S, Cluster, claim_ports, until
from manager_world import Options, Peer, World, received, serve
from nginx import is_listening
from proxy import Proxy
from roomcast.manager import _crashes
from roomcast.manager._chunks import Chunk

DELAY_S = 0.4
"""A publish takes twice this time, which is longer than any host needs to exit."""
EXPECTED = [("n", 0), ("n", 1), ("n", 2)]

GUNICORN = "gunicorn --log-level error --bind 127.0.0.1:PORT --worker-class"
UVICORN = "uvicorn --log-level error --ws wsproto --port PORT asgi:app"
GRANIAN = "granian --no-log --port PORT --interface"
# Each host has a command and the transport of its client.
SERVERS = {
    "gunicorn sync": (f"{GUNICORN} sync wsgi:app", "websocket"),
    "gunicorn gthread": (f"{GUNICORN} gthread --threads 4 --preload wsgi:app", "websocket"),
    "gunicorn gevent": (f"{GUNICORN} gevent wsgi:app", "websocket"),
    "gunicorn uvicorn": (f"{GUNICORN} uvicorn_worker.UvicornWorker asgi:app", "websocket"),
    "gunicorn asgi": (f"{GUNICORN} asgi asgi:app", "websocket"),
    "uvicorn": (UVICORN, "websocket"),
    "uvicorn polling": (UVICORN, "polling"),
    "uvicorn workers": (f"{UVICORN} --workers 2", "websocket"),
    "granian asgi": (f"{GRANIAN} asgi asgi:app", "websocket"),
    "granian wsgi": (f"{GRANIAN} wsgi --blocking-threads 4 wsgi:app", "polling"),
    "multiprocessing": ("child PORT", "websocket"),
    "no signal handler": ("flask --app wsgi run --port PORT", "websocket"),
}


class Scene:
    """An application that reaches the cluster through a proxy, and a client of another server."""

    def __init__(self, world: World, proxy: Proxy, options: Options, observer: Peer) -> None:
        self.world, self.proxy, self.observer = world, proxy, observer
        folder = str(Path(__file__).with_name("hosted"))
        self._env = {"OPTIONS": json.dumps(options | {"nodes": proxy.address}), "PYTHONPATH": folder}

    def start(self, command: str, **env: str) -> subprocess.Popen[bytes]:
        return self.world.spawn([sys.executable, "-B", "-m", *command.split()], env=self._env | env)

    async def serve(self, host: str, last_event: str = "") -> tuple[subprocess.Popen[bytes], Peer]:
        """Starts a server and its client, and then slows the way to the cluster."""
        command, transport = SERVERS[host]
        self._port = port = self.world.enter_context(claim_ports()).getsockname()[1] + 1
        mode = "gevent" if "gevent" in host else "threading"
        process = self.start(command.replace("PORT", str(port)), MODE=mode, LAST_EVENT=last_event)
        await until(lambda: is_listening(port))
        peer = await self.world.peer(f"http://127.0.0.1:{port}", transport=transport)
        peer.io.reconnection = False
        self.proxy.delay_s = DELAY_S
        return process, peer

    async def terminate(self, host: str, process: subprocess.Popen[bytes]) -> None:
        process.terminate()
        # The main thread of Granian's WSGI worker waits without a timeout, and only it runs handlers.
        # The worker therefore misses a signal that the kernel gives to another thread, also without Roomcast.
        async with asyncio.timeout(DEADLINE_S):
            while host == "granian wsgi" and process.poll() is None and is_listening(self._port):
                os.killpg(process.pid, signal.SIGTERM)
                await asyncio.sleep(DELAY_S)

    async def expect(self, process: subprocess.Popen[bytes]) -> None:
        await received([self.observer], *EXPECTED[-1])
        await until(lambda: process.poll() is not None)
        assert self.observer.events == EXPECTED


@pytest.fixture
async def scene(world: World, cluster: Cluster, options: Options) -> Scene:
    _, observer = await serve(world, options)
    return Scene(world, await world.enter_async_context(Proxy(cluster.api_ports)), options, observer)


@pytest.fixture
def queueing(monkeypatch: pytest.MonkeyPatch) -> set[str]:
    """The senders whose silence would be a gap for the observer."""
    senders, add = set[str](), _crashes.CrashDetector.add

    def record(detector: _crashes.CrashDetector, chunk: Chunk, at_ms: int) -> bool:
        (senders.add if chunk.may_queue else senders.discard)(chunk.sender)
        return add(detector, chunk, at_ms)

    monkeypatch.setattr(_crashes.CrashDetector, "add", record)
    return senders


async def assert_goodbye(scene: Scene, queueing: set[str]) -> None:
    await until(lambda: not queueing)
    assert scene.observer.connects == 1


@pytest.mark.parametrize("host", SERVERS)
async def test_a_server_stores_its_queue_before_it_stops(scene: Scene, queueing: set[str], host: str) -> None:
    # That event waits for the whole queue, so most cases have none.
    last_event = "stopped" if host == "uvicorn workers" else ""
    process, peer = await scene.serve(host, last_event)
    # Only a process that will flush may leave its messages in the queue.
    has_own_handlers, has_queued = await peer.call("count")
    assert has_own_handlers
    assert not (has_queued and host == "no signal handler")
    await scene.terminate(host, process)
    # Some hosts wait for their WebSockets.
    if not host.startswith("gunicorn"):
        await received([scene.observer], *EXPECTED[-1])
    if SERVERS[host][1] == "websocket":
        await peer.end()
    await received([scene.observer], *EXPECTED[-1])
    await until(lambda: process.poll() is not None)
    assert [event for event in scene.observer.events if event[0] == "n"] == EXPECTED
    if last_event:
        await received([scene.observer], last_event)
    await assert_goodbye(scene, queueing)


@pytest.mark.parametrize("kind", ["sync", "gthread", "gevent", "asgi"])
async def test_a_kill_at_the_end_of_a_graceful_stop_loses_nothing(
    scene: Scene, queueing: set[str], kind: str
) -> None:
    _, peer = await scene.serve(f"gunicorn {kind}")
    await peer.io.emit("stop and crash", namespace="/control")
    await received([scene.observer], *EXPECTED[-1])
    await assert_goodbye(scene, queueing)


async def test_a_crash_with_a_queue_makes_the_clients_of_other_servers_reconnect(
    scene: Scene, queueing: set[str], caplog: pytest.LogCaptureFixture
) -> None:
    process, peer = await scene.serve("uvicorn")
    await until(lambda: queueing)
    with scene.proxy.offline():
        _, has_queued = await peer.call("count")
        assert has_queued
        process.kill()
        await until(lambda: scene.observer.connects == 2)
    assert scene.observer.events == []
    assert "another server has vanished" in caplog.text


@pytest.mark.parametrize("pool", ["prefork", "threads", "gevent", "solo"])
async def test_a_warm_shutdown_of_celery_loses_nothing(scene: Scene, pool: str) -> None:
    broker = (await scene.world.redis()).partition("?")[0]
    scene.proxy.delay_s = DELAY_S
    options = "--concurrency 1 --without-mingle --without-gossip --without-heartbeat"
    process = scene.start(f"celery --quiet --app tasks worker --pool {pool} {options}", BROKER=broker)
    with Celery(broker=broker) as client:
        await asyncio.to_thread(client.send_task, "count")
    await received([scene.observer], *EXPECTED[0])
    process.terminate()
    await scene.expect(process)


@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver"])
async def test_a_pool_of_multiprocessing_loses_nothing(scene: Scene, method: str) -> None:
    scene.proxy.delay_s = DELAY_S
    await scene.expect(scene.start(f"tasks {method}"))
