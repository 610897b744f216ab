"""Only the first calls of an outage wait. The tests count attempts, each of which reads the token."""

import asyncio
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
import socketio

from cluster import DEADLINE_S, Cluster, claim_ports, running, until
from manager_world import Options, World, received, send, serve
from proxy import Proxy
from roomcast import AsyncPublisher, Publisher, PublishError, RoomcastError, _outage
from roomcast.manager import AsyncRoomcastManager, _base, _library, _outbox
from test_publisher import http_node

WORKER = """
import contextlib, sys, roomcast.manager
roomcast._outage.TIMEOUT_S = 600
with contextlib.suppress(roomcast.RoomcastError):
    roomcast.manager.RoomcastManager(sys.argv[1], "acme", write_only=True).emit("n", None)
"""


@pytest.fixture(autouse=True)
def without_other_limits(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """A test times out if a call waits for one of these limits."""
    _outage.breaker.cache_clear()
    monkeypatch.setattr(_outage, "TIMEOUT_S", 10 * DEADLINE_S)
    monkeypatch.setattr(_outage, "OUTAGE_MEMORY_S", 10 * DEADLINE_S)
    monkeypatch.setattr(_base, "CONNECT_WAIT_MAX_S", 10 * DEADLINE_S)
    # The exit of the test run must not wait that long for a queue whose node has gone.
    monkeypatch.setattr(_outbox, "_RUNNING", running_outboxes := set[_outbox.Outbox]())
    yield
    for outbox in running_outboxes.copy():
        outbox._connection.stopped = True


async def publish(kind: Any, nodes: list[str], **options: Any) -> None:
    """Uses a new publisher, as a web application may do for each request."""
    if kind is AsyncPublisher:
        async with kind(nodes, **options) as publisher:
            await publisher.publish("room", "n")
    else:
        with kind(nodes, **options) as publisher:
            await asyncio.to_thread(publisher.publish, "room", "n")


@pytest.mark.parametrize("kind", [Publisher, AsyncPublisher])
async def test_a_publisher_stops_retrying_while_connections_are_refused(kind: Any, tmp_path: Path) -> None:
    with running(tmp_path, 1) as cluster:
        await cluster.ready()
        token = Mock(return_value=cluster.api_token)
        cluster.nodes[0].kill()
        with pytest.raises(PublishError, match=r"^unavailable.*ConnectionRefusedError"):
            await publish(kind, cluster.apis, token=token)
        assert token.call_count > 1
        token.reset_mock()
        for _ in range(3):
            with pytest.raises(PublishError):
                await publish(kind, cluster.apis, token=token)
        assert token.call_count == 3

        patient = asyncio.create_task(publish(kind, cluster.apis, token=token, timeout=DEADLINE_S))
        await asyncio.sleep(1.5 * _outage.REFUSED_MAX_S)
        cluster.nodes[0].start()
        await patient
        await publish(kind, cluster.apis, token=token)


async def test_a_closed_idle_connection_and_an_unknown_host_are_certain_failures(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with http_node(AsyncMock(return_value=None)) as node:
        publisher = AsyncPublisher(node)
        await publisher.publish("room", "n")
    monkeypatch.setattr(_outage, "REFUSED_MAX_S", 0)
    monkeypatch.setattr("socket.getaddrinfo", Mock(side_effect=socket.gaierror("no such host")))
    with pytest.raises(PublishError, match=r"^unavailable.*no such host"):
        await publisher.publish("room", "n")


async def test_a_publisher_rests_between_its_attempts_at_a_silent_cluster(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    token = Mock(return_value=cluster.api_token)
    async with Proxy(cluster.api_ports) as proxy:
        with proxy.offline(), monkeypatch.context() as patches:
            patches.setattr(_outage, "TIMEOUT_S", 0.5)
            patches.setattr(_outage, "REST_FACTOR", 10 * DEADLINE_S)
            with pytest.raises(PublishError, match=r"^unknown_outcome"):
                await publish(AsyncPublisher, [proxy.address], token=token)
            token.reset_mock()
            with pytest.raises(PublishError, match=r"^unavailable: the event was not sent") as raised:
                await publish(AsyncPublisher, [proxy.address], token=token)
        assert not token.called
        assert raised.value.retry_after
        clock = Mock(monotonic=lambda: time.monotonic() + raised.value.retry_after)
        monkeypatch.setattr(_outage, "time", clock)
        await publish(AsyncPublisher, [proxy.address], token=token, attempt_timeout=DEADLINE_S)


def test_a_failed_call_is_no_outage_if_the_cluster_has_responded_meanwhile() -> None:
    breaker, started_at = _outage.Breaker(), time.monotonic() - 1
    breaker.responded()
    breaker.failed(RoomcastError("unknown_outcome", "no response"), started_at, DEADLINE_S)
    assert not breaker.admit()


async def test_a_workers_emits_fail_at_once_and_arrive_after_the_outage(world: World, tmp_path: Path) -> None:
    cluster = world.enter_context(running(tmp_path, 1))
    await cluster.ready()
    options: Options = {"nodes": cluster.apis, "channel": "acme", "token": cluster.api_token}
    server, peer = await serve(world, options)
    worker = AsyncRoomcastManager(**options, write_only=True)
    cluster.nodes[0].kill()
    for number in range(200):
        with pytest.raises(RoomcastError, match=r"^unavailable.*stay queued"):
            await worker.emit("n", number, "/control")
    await server.emit("local", namespace="/control")
    await received([peer], "local")
    cluster.nodes[0].start()
    await received([peer], "n", 199)
    await until(lambda: not worker._outbox.is_stalled)
    await worker.emit("n", 200, "/control")
    await received([peer], "n", 200)
    assert peer.events == [("local",), *(("n", number) for number in range(201))]


def test_a_worker_that_knows_of_its_failures_exits_at_once() -> None:
    with claim_ports() as claim:
        command = [sys.executable, "-c", WORKER, f"127.0.0.1:{claim.getsockname()[1] + 1}"]
        log = subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_S, check=True).stderr
    assert "messages that may be lost" in log


async def test_a_cancelled_last_request_reports_its_queue(
    cluster: Cluster, options: Options, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(_library, "stop_check", lambda: lambda: True)
    async with Proxy(cluster.api_ports) as proxy:
        options["nodes"] = proxy.address
        socketio.AsyncServer(manager := AsyncRoomcastManager(**options), async_mode="asgi")
        with proxy.offline():
            request = asyncio.create_task(manager._tracked(manager.emit)("n", None))
            await until(lambda: manager._outbox.is_unflushed)
            request.cancel()
            await asyncio.wait([request])
        assert "messages that may be lost" in caplog.text
        await manager.flush()


async def test_a_slow_queue_is_reported(
    options: Options, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(_outbox, "CHUNK_BYTES_MAX", 1000)
    await send(options, "n", "x" * 5000)
    assert "have waited" not in caplog.text
    monkeypatch.setattr(_outbox, "DELAY_REPORT_S", 0)
    await send(options, "n", "x" * 5000)
    assert "have waited" in caplog.text


async def test_a_server_without_its_cluster_does_not_hold_new_clients(
    world: World, caplog: pytest.LogCaptureFixture
) -> None:
    port = world.enter_context(claim_ports()).getsockname()[1] + 1
    _, peer = await serve(world, {"nodes": f"127.0.0.1:{port}", "channel": "acme"}, wait=False)
    await until(lambda: caplog.text.count("a client must reconnect") > 1)
    assert not peer.connects
