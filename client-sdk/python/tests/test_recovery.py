"""Every queue recovers under continuing load, after outages that are shorter and longer than its timeouts.

The timeouts are shortened to `TIMEOUT_S`. `OUTAGE_S=40` runs one outage with the real timeouts instead.
"""

import asyncio
import itertools
import os
import threading
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from cluster import DEADLINE_S, POLICY, Cluster, running, until
from listener import Listener
from manager_world import Options, World, received, serve
from proxy import Proxy
from roomcast import ALL, AsyncPublisher, Gap, Publisher, PublishError, Refused, RoomcastError, _outage, _pool
from roomcast.manager import AsyncRoomcastManager
from test_backend import serving
from test_publisher import http_node

REAL_OUTAGE_S = float(os.environ.get("OUTAGE_S", "0"))
TIMEOUT_S = 2
OUTAGES_S = [REAL_OUTAGE_S] if REAL_OUTAGE_S else [TIMEOUT_S / 4, TIMEOUT_S * 1.5]
CALL_EVERY_S = 0.05
DELAY_S = 0.06
"""A round trip outlasts the pause between two calls, so a queue is never idle."""
SUCCESSES = 10

Send = Callable[[int], Awaitable[object]]


@pytest.fixture(autouse=True)
def short_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    _outage.breaker.cache_clear()
    if not REAL_OUTAGE_S:
        for name in ("_outage.TIMEOUT_S", "backend._operations.OPERATION_TIMEOUT_S"):
            monkeypatch.setattr(f"roomcast.{name}", TIMEOUT_S)


async def load(proxy: Proxy, send: Send) -> dict[int, str | None]:
    """Calls `send` throughout each outage, until calls succeed again. Returns the code of each call."""
    codes, numbers = dict[int, str | None](), itertools.count()

    async def call(number: int) -> None:
        try:
            await send(number)
            codes[number] = None
        except (RoomcastError, Refused) as error:
            codes[number] = error.code

    async def produce() -> None:
        while True:
            calls.create_task(call(next(numbers)))
            await asyncio.sleep(CALL_EVERY_S)

    async def works() -> None:
        start = next(numbers)
        await until(lambda: sum(not code for number, code in codes.items() if number > start) >= SUCCESSES)

    proxy.delay_s = DELAY_S
    async with asyncio.TaskGroup() as calls:
        producer = calls.create_task(produce())
        await works()
        for outage_s in OUTAGES_S:
            with proxy.offline():
                await asyncio.sleep(outage_s)
            await works()
        producer.cancel()
    return codes


async def check(arrived: Callable[[], list[Any]], codes: dict[int, str | None]) -> None:
    """An event arrives once if its call has succeeded, and never if the call has failed for certain."""
    succeeded = {number for number, code in codes.items() if not code}
    await until(lambda: succeeded.issubset(arrived()))
    assert len(set(arrived())) == len(arrived())
    assert {codes[number] for number in arrived()} <= {None, "unknown_outcome"}


async def test_a_publisher(cluster: Cluster, namespace: str) -> None:
    async with Proxy(cluster.api_ports) as proxy, Listener(cluster, namespace, rooms="room") as client:
        publisher = AsyncPublisher(proxy.address, namespace=namespace, token=cluster.api_token)
        codes = await load(proxy, lambda number: publisher.publish("room", "n", number))
        await check(lambda: client.values, codes)


async def test_a_client(cluster: Cluster, namespace: str, proxy: Proxy) -> None:
    async with Listener(cluster, namespace, rooms="room", urls=proxy.url) as client:
        client._timeout = 30 if REAL_OUTAGE_S else TIMEOUT_S
        codes = await load(proxy, lambda number: client.publish("room", "n", number))
        await check(lambda: client.values, codes)
    assert REAL_OUTAGE_S or "unavailable" in codes.values()


async def test_a_backend(cluster: Cluster) -> None:
    async with (
        Proxy(cluster.api_ports) as proxy,
        serving(cluster, proxy.address) as backend,
        Listener(cluster, backend.namespace) as client,
    ):
        codes = await load(proxy, lambda number: backend.emit(0, "n", number, to=ALL))
        await check(lambda: client.values, codes)
    assert REAL_OUTAGE_S or "unavailable" in codes.values()


async def test_a_manager(world: World, cluster: Cluster, options: Options) -> None:
    _, peer = await serve(world, options)
    proxy = await world.enter_async_context(Proxy(cluster.api_ports))
    options["nodes"] = proxy.address
    worker = AsyncRoomcastManager(**options, write_only=True)
    codes = await load(proxy, lambda number: worker.emit("n", number, "/control"))
    await received([peer], "n", max(codes))
    assert peer.events == [("n", number) for number in sorted(codes)]


@pytest.mark.parametrize("size", [5000, 3000], ids=["alone", "in batches"])
async def test_a_backlog_of_publishes_does_not_serve_those_that_are_about_to_expire(
    monkeypatch: pytest.MonkeyPatch, size: int
) -> None:
    """Each publish that gets a connection has time for its response. The others fail unsent."""
    requests: list[object] = []

    async def respond(request: object) -> None:
        requests.append(request)
        await asyncio.sleep(0.3)

    monkeypatch.setattr(_pool, "CONNECTIONS_MAX", 1)
    async with http_node(respond) as node, AsyncPublisher(node, timeout=4) as publisher:
        calls = (publisher.publish("room", "n", "x" * size) for _ in range(100))
        codes = [getattr(each, "code", None) for each in await asyncio.gather(*calls, return_exceptions=True)]
    assert (set(codes), codes.count(None)) == ({None, "unavailable"}, len(requests))


async def test_a_manager_sends_a_backlog_through_a_slow_link(monkeypatch: pytest.MonkeyPatch) -> None:
    async def respond(request: Any) -> None:
        if len(request["attachments"][0]) > 100_000:
            await asyncio.sleep(DEADLINE_S)

    monkeypatch.setattr("roomcast.manager._connection.SILENCE_MAX_S", 0.5)
    async with http_node(respond) as node:
        worker = AsyncRoomcastManager(node, "acme", write_only=True, timeout=DEADLINE_S)
        await worker.emit("n", "x" * 200_000)


async def test_a_manager_tries_large_chunks_again_only_after_quick_ones(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    clock, timeouts = Mock(), list[int]()
    clock.monotonic.return_value = 0

    def post(_: object, path: str, body: Any) -> object:
        sizes.append(size := len(body["attachments"][0]))
        clock.monotonic.return_value += size / bytes_per_s
        if size / bytes_per_s > 5:
            timeouts.append(size)
            raise TimeoutError
        return {"offset": "e.1.0"}

    monkeypatch.setattr("roomcast.manager._outbox.time", clock)
    monkeypatch.setattr("roomcast.manager._connection.Connection.post", post)
    worker = AsyncRoomcastManager("127.0.0.1:1", "acme", write_only=True, timeout=DEADLINE_S)
    sizes, bytes_per_s = list[int](), 50_000
    await worker.emit("n", "x" * 6_000_000)
    assert len(timeouts) == 1
    sizes, bytes_per_s = [], 200_000
    await worker.emit("n", "x" * 12_000_000)
    assert max(sizes) == timeouts[0]


async def test_the_joins_of_an_outage_time_out_together(
    cluster: Cluster, namespace: str, proxy: Proxy
) -> None:
    async with Listener(cluster, namespace, urls=proxy.url) as client:
        client._timeout = 0.5
        with proxy.offline():
            await until(lambda: not client.connected)
            # One after the other, they would take more than the deadline.
            calls = (client.join(f"room{number}") for number in range(4 * DEADLINE_S))
            errors = await asyncio.wait_for(asyncio.gather(*calls, return_exceptions=True), DEADLINE_S)
    assert {getattr(each, "code", None) for each in errors} == {"unavailable"}


async def test_a_client_continues_after_a_corrected_policy(namespace: str, tmp_path: Path) -> None:
    with running(tmp_path, 1) as node:
        await node.ready()
        async with (
            Listener(node, namespace, rooms=["room", "live"]) as client,
            node.publisher(namespace) as it,
        ):
            await node.post("/v1/sockets-leave", namespace=namespace, all=True, leave=["live"])
            await it.publish("room", "n", 1)
            await node.apply(POLICY.replace('"room*" = {', '"rom*" = {'))
            await until(lambda: len(client.gaps) == 2)
            await it.publish("room", "n", 2)
            await asyncio.sleep(2)
            await node.apply(POLICY)
            await it.publish("room", "n", 3)
            await client.expect(1, 2, 3)
            await until(lambda: not client._inbox.received.pending)
            assert client.gaps == [Gap("removed", ("live",)), Gap("removed", ("room",))]
            assert client.rooms == {"room"}

            await node.apply(POLICY.replace("/test-*", "/tset-*"))
            await until(lambda: client._session.error)
            with pytest.raises(PublishError):
                await client.publish("room", "n", "rejected")
            await it.publish("room", "n", 4)
            await node.apply(POLICY)
            await client.expect(1, 2, 3, 4)


@pytest.mark.parametrize("kind", [Publisher, AsyncPublisher])
async def test_a_publisher_sends_only_as_much_as_its_link_has_carried(
    monkeypatch: pytest.MonkeyPatch, kind: Any
) -> None:
    """The attempts of a backlog would share a slow link, and time out together."""
    started, responses, clock = list[bytes](), threading.Semaphore(0), Mock()

    def post(_: object, node: str, body: bytes, *__: object) -> object:
        started.append(body)
        assert responses.acquire(timeout=DEADLINE_S)
        return {"offset": "e.1.0"}

    def publish() -> asyncio.Task[object]:
        args = "room", "n", "x" * 100_000
        is_blocking = kind is Publisher
        return asyncio.create_task(
            asyncio.to_thread(publisher.publish, *args) if is_blocking else publisher.publish(*args)
        )

    async def admits(count: int) -> None:
        """One more publish fails unsent."""
        started.clear()
        wait_s.return_value = DEADLINE_S
        calls = [publish() for _ in range(count)]
        await until(lambda: len(started) == count)
        wait_s.return_value = 0.05
        [excess] = await asyncio.gather(publish(), return_exceptions=True)
        responses.release(count)
        await asyncio.gather(*calls)
        assert (getattr(excess, "code", None), len(started)) == ("unavailable", count)

    monkeypatch.setattr(_pool.Pool, "post", post)
    monkeypatch.setattr(_pool, "time", clock)
    monkeypatch.setattr("roomcast.publisher._Attempts.wait_s", wait_s := Mock())
    publisher = kind("127.0.0.1:1", token="token", timeout=DEADLINE_S)
    clock.monotonic.return_value = 0
    for count in (1, 1, 2):
        await admits(count)
    clock.monotonic.return_value = 3600
    await admits(1)

    # Each response lets a waiting publish start.
    wait_s.return_value = DEADLINE_S
    backlog = [publish() for _ in range(4)]
    await until(lambda: len(publisher._pool._window._waiting) == 3)
    responses.release(4)
    await asyncio.gather(*backlog)
