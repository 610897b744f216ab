"""Every event arrives once and in order through faults. SEEDS=100 searches longer."""

import asyncio
import contextlib
import itertools
import os
import random
import signal
import sqlite3
import sys
from pathlib import Path

import pytest

from cluster import Cluster, until
from listener import Listener
from proxy import Proxy
from roomcast import AsyncPublisher, Event, FileStore, Publisher
from test_batches import in_log_order

ROOMS = ["room-a", "room-b", "room-c"]
SEEDS = range(int(os.environ.get("SEEDS") or 4))


async def test_kills_and_drains_lose_nothing(
    cluster: Cluster, namespace: str, publisher: AsyncPublisher
) -> None:
    clients = [Listener(cluster, namespace, urls=url) for url in cluster.urls]
    clients += [Listener(cluster, namespace, subscriber="worker"), Listener(cluster, namespace)]

    async def faults() -> None:
        for how, node in itertools.product((signal.SIGKILL, signal.SIGTERM), range(3)):
            await cluster.restart(node, how)
            await until(lambda: all(client.connected for client in clients))

    async with contextlib.AsyncExitStack() as stack:
        blocking = stack.enter_context(Publisher(cluster.apis, namespace=namespace, token=cluster.api_token))
        for client in clients:
            await stack.enter_async_context(client)
            await client.join("room")
            client.gaps.clear()
        sent, running = list[int](), asyncio.create_task(faults())
        while not running.done():
            count = len(sent)
            await publisher.publish("room", "n", count)
            await asyncio.to_thread(blocking.publish, "room", "n", count + 1)
            await clients[-1].publish("room", "n", count + 2)
            burst = range(count + 3, count + 15)
            batched = await asyncio.gather(*(publisher.publish("room", "n", number) for number in burst))
            sent += [count, count + 1, count + 2, *in_log_order(burst, batched)]
        await running
        for client in clients:
            await client.expect(*sent)
            assert client.gaps == []


@pytest.fixture
def short_backoff(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("roomcast._retry.DELAY_MAX_S", 0.05)


@pytest.mark.usefixtures("short_backoff")
@pytest.mark.parametrize("seed", SEEDS)
async def test_cuts_restarts_and_lost_sessions_lose_nothing(
    cluster: Cluster, namespace: str, publisher: AsyncPublisher, proxy: Proxy, tmp_path: Path, seed: int
) -> None:
    choices, cuts = random.Random(seed), random.Random(seed)
    proxy.budget = lambda: cuts.randrange(500, 5000)
    options = {"urls": proxy.url, "store": FileStore(tmp_path / "position")}
    options |= {"subscriber": "worker"} if seed % 2 else {}
    start = await publisher.publish(ROOMS, "n", "before the start")
    if seed % 4 >= 2:
        # The rooms start in a connect, so the joins below find them in the store and ignore `after`.
        async with Listener(cluster, namespace, rooms=ROOMS, **options | {"urls": cluster.urls}) as first:
            await until(lambda: first._inbox.handled.rooms.keys() == set(ROOMS))
    sent: list[int] = []
    received: list[int] = []

    async def publish() -> None:
        for _ in range(choices.randrange(1, 15)):
            rooms = choices.sample(ROOMS, choices.randint(1, 2))
            await publisher.publish(rooms, "n", len(sent), choices.choice(["text", b"\0binary"]))
            sent.append(len(sent))

    async def handle(event: Event) -> None:
        await asyncio.sleep(cuts.random() / 200)
        received.append(event.args[0])

    for remaining in reversed(range(4)):
        await publish()
        client = Listener(cluster, namespace, queue_bytes_max=choices.choice([8000, 1 << 20]), **options)
        client.on("n")(handle)
        async with client:
            await client.join(ROOMS, after=start.offset)
            for _ in range(2):
                await publish()
                with proxy.offline():
                    if choices.random() < 0.6:
                        await cluster.end_sessions(namespace)
                    await publish()
                await asyncio.sleep(choices.random() / 10)
            if not remaining:
                await until(lambda: sent[-1] in received)
        assert client.room_gaps == []
    assert received == sent


async def test_a_killed_process_continues_exactly_with_a_transactional_store(
    cluster: Cluster, namespace: str, publisher: AsyncPublisher, tmp_path: Path
) -> None:
    start = await publisher.publish("room", "start")
    program, database = Path(__file__).with_name("consumer.py"), tmp_path / "database"

    async def consume(node: int, crash_at: int) -> int:
        arguments = (program, cluster.urls[node], namespace, cluster.token(), database, start.offset)
        environment = {**os.environ, "CRASH_AT": str(crash_at)}
        return await (
            await asyncio.create_subprocess_exec(sys.executable, *arguments, env=environment)
        ).wait()

    for number in range(30):
        await publisher.publish("room", "n", number)
    await publisher.publish("room", "end")
    assert await consume(0, crash_at=10) == -signal.SIGKILL
    assert await consume(1, crash_at=20) == -signal.SIGKILL
    await cluster.end_sessions(namespace)
    assert await consume(2, crash_at=-1) == 0
    with contextlib.closing(sqlite3.connect(database)) as stored:
        assert [n for (n,) in stored.execute("SELECT n FROM events ORDER BY rowid")] == list(range(30))
