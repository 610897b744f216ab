"""No call depends on another caller's task, event loop, thread or process, or shares its failure."""

import asyncio
import subprocess
import sys
import threading
import time
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from cluster import DEADLINE_S, Cluster, until
from listener import Listener
from manager_world import Options, World, received, serve
from nginx import nginx
from roomcast import ALL, AsyncPublisher, PublishError, RoomcastError, _outage
from roomcast.manager import AsyncRoomcastManager
from test_backend import serving
from test_publisher import http_node

START = """
import asyncio, atexit, os, sys, threading, roomcast
options = {"nodes": sys.argv[3], "namespace": sys.argv[1], "token": sys.argv[2], "timeout": 50}
blocking, asynchronous = roomcast.Publisher(**options), roomcast.AsyncPublisher(**options)
def publish():
    assert blocking.publish("room", "n").offset != asyncio.run(asynchronous.publish("room", "n")).offset
    os.write(1, b"ok ")
publish()
"""
HOSTS = {
    "one event loop after the other": "for _ in range(4): publish()",
    "event loops in threads that outlive the main thread": """
def later():
    threading.main_thread().join()
    publish()
for _ in range(4): threading.Thread(target=later).start()
""",
    "exit handlers": "for _ in range(4): atexit.register(publish)",
    "workers of a parent that publishes": """
def busy():
    while True: blocking.publish("room", "n")
threading.Thread(target=busy, daemon=True).start()
for _ in range(3):
    if not (worker := os.fork()):
        publish()
        os._exit(0)
    os.waitpid(worker, 0)
publish()
""",
}


@pytest.mark.parametrize("host", HOSTS)
def test_a_global_publisher_works_in_every_host(cluster: Cluster, namespace: str, host: str) -> None:
    command = [sys.executable, "-c", START + HOSTS[host], namespace, cluster.api_token, cluster.apis[0]]
    assert subprocess.check_output(command, text=True, timeout=DEADLINE_S) == "ok " * 5


async def test_a_cancellation_or_a_close_ends_no_other_publish() -> None:
    requests, proceed = list[object](), asyncio.Event()

    async def respond(request: object) -> None:
        requests.append(request)
        await proceed.wait()

    async with http_node(respond) as node:
        publisher = AsyncPublisher(node, timeout=DEADLINE_S, attempt_timeout=DEADLINE_S)
        first, second = (asyncio.create_task(publisher.publish("room", "n")) for _ in range(2))
        await until(lambda: len(requests) == 2)
        first.cancel()
        await publisher.close()
        proceed.set()
        assert (await second).offset
    assert len(requests) == 2


async def test_an_unavailable_namespace_fails_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    async def respond(request: Any) -> str | None:
        return "unavailable" if request["namespace"] == "/arriving" else None

    _outage.breaker.cache_clear()
    monkeypatch.setattr(_outage, "TIMEOUT_S", 1)
    # Even on a slow machine, the mock's rejections count as quick.
    monkeypatch.setattr(_outage, "SLOW_S", DEADLINE_S)
    async with http_node(respond) as node:
        with pytest.raises(PublishError):
            await AsyncPublisher(node, namespace="/arriving").publish("room", "n")
        monkeypatch.setattr(_outage, "TIMEOUT_S", DEADLINE_S)
        assert (await AsyncPublisher(node).publish("room", "n")).offset


async def test_a_client_and_a_backend_take_calls_from_other_event_loops(cluster: Cluster) -> None:
    # In debug mode, asyncio raises if another thread touches this loop.
    asyncio.get_running_loop().set_debug(True)
    async with serving(cluster, cluster.apis) as backend, Listener(cluster, backend.namespace) as client:
        assert await asyncio.to_thread(asyncio.run, client.call("repeat", "a", 2)) == "aa"
        await asyncio.to_thread(asyncio.run, backend.emit(0, "n", 1, to=ALL))
        await client.expect(1)


async def test_a_thawed_worker_does_not_fail_for_an_old_outage(
    cluster: Cluster, options: Options, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The pause before the retry stands for the freeze."""
    token = Mock(side_effect=["outdated", cluster.api_token, cluster.api_token])
    paused, thawed = threading.Event(), threading.Event()

    def sleep(_: float) -> None:
        paused.set()
        thawed.wait(DEADLINE_S)

    # Only the test moves this clock, because the outbox can pause before the first emit waits for it.
    clock = Mock(sleep=sleep, monotonic=Mock(return_value=time.monotonic()))
    monkeypatch.setattr("roomcast.manager._connection.time", clock)
    worker = AsyncRoomcastManager(cluster.apis[0], options["channel"], write_only=True, token=token)
    with pytest.raises(RoomcastError, match="unauthenticated"):
        await worker.emit("n", 1)
    await until(paused.is_set)
    clock.monotonic.return_value += 3600
    emit = asyncio.create_task(worker.emit("n", 2))
    await asyncio.sleep(0)
    thawed.set()
    await emit


async def test_only_an_event_above_the_limit_of_nginx_fails(
    cluster: Cluster, namespace: str, tmp_path: Path
) -> None:
    async with (
        nginx(tmp_path, cluster.apis[0]) as url,
        AsyncPublisher(url, namespace=namespace, token=cluster.api_token, timeout=DEADLINE_S) as publisher,
    ):
        values = ["日" * 1500] * 300 + [bytes(900_000), "tiny"]
        calls = (publisher.publish("room", "n", value) for value in values)
        results = await asyncio.gather(*calls, return_exceptions=True)
    assert [getattr(each, "code", None) for each in results] == [None] * 300 + ["too_large", None]
    assert "HTTP status 413" in str(results[-2])


@pytest.mark.parametrize("directives", ["", "client_max_body_size 20k;"])
async def test_managers_work_behind_nginx(
    world: World, cluster: Cluster, options: Options, tmp_path: Path, directives: str
) -> None:
    options["nodes"] = await world.enter_async_context(nginx(tmp_path, cluster.apis[0], directives))
    _, peer = await serve(world, options)
    worker = AsyncRoomcastManager(**options, write_only=True)
    await asyncio.gather(*(worker.emit("n", (number, "日" * 1500), "/control") for number in range(150)))
    await worker.emit("end", None, "/control")
    await received([peer], "end")
    assert [event[1] for event in peer.events[:-1]] == list(range(150))
