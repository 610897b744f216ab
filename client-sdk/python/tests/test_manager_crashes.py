"""The other servers notice a server that vanishes with its queue, and only such a server."""

import asyncio
import random

import pytest

from cluster import Cluster, until
from manager_world import Options, World, received, send, serve
from proxy import Proxy
from roomcast.manager import _crashes
from roomcast.manager._chunks import Chunk
from roomcast.manager._crashes import HEARTBEAT_S, PAUSE_MAX_S, SENDER_SILENCE_MAX_S, CrashDetector


class Log:
    """Feeds a detector, and counts its gaps."""

    def __init__(self) -> None:
        self.gaps, self._at_ms, self._detector = 0, 0, CrashDetector()

    def add(self, sender: str, *, after_s: float = 0, may_queue: bool = True) -> None:
        self._at_ms += int(after_s * 1000)
        self.gaps += self._detector.add(Chunk(sender, 0, True, b"", may_queue), self._at_ms)

    def idle(self, seconds: int) -> None:
        for _ in range(seconds):
            self.add("reader", after_s=1, may_queue=False)


def test_the_workers_of_a_failed_machine_cause_one_gap() -> None:
    log = Log()
    for worker in range(8):
        log.add(str(worker), after_s=HEARTBEAT_S / 8)
    log.idle(SENDER_SILENCE_MAX_S - HEARTBEAT_S)
    assert log.gaps == 0
    log.idle(3 * SENDER_SILENCE_MAX_S)
    assert log.gaps == 1


def test_only_a_crash_is_a_gap_among_outages_and_goodbyes() -> None:
    for seed in range(200):
        rng, log = random.Random(seed), Log()
        senders = [str(number) for number in range(rng.randint(1, 6))]
        crashed = rng.choice([None, senders[0]])
        for step in range(40):
            # The whole cluster may be down, or its clock may step back.
            log.add("reader", after_s=rng.choice([HEARTBEAT_S] * 4 + [3600, -PAUSE_MAX_S]), may_queue=False)
            for sender in senders:
                log.add(sender)
            if step > 0 and senders and rng.random() < 0.2 and (gone := senders.pop()) != crashed:
                log.add(gone, may_queue=False)
        for sender in set(senders) - {crashed}:
            log.add(sender, may_queue=False)
        log.idle(2 * SENDER_SILENCE_MAX_S)
        assert log.gaps == (crashed is not None), seed


async def test_an_emit_is_queued_only_while_the_other_servers_would_notice_a_crash(
    world: World, cluster: Cluster, options: Options
) -> None:
    proxy = await world.enter_async_context(Proxy(cluster.api_ports))
    server, first = await serve(world, options | {"nodes": proxy.address})
    outbox = server.manager._outbox
    assert outbox.promise()
    await first.end()
    await until(lambda: not outbox._is_watched)
    with proxy.offline():
        local = await world.peer(first.io.connection_url)
        waiting = asyncio.create_task(server.emit("n", namespace="/control"))
        await received([local], "n")
        await asyncio.wait([waiting], timeout=0.1)
        assert not waiting.done()
    await waiting
    await until(outbox.promise)


async def test_an_idle_server_sends_heartbeats(
    world: World, options: Options, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_crashes, "HEARTBEAT_S", 0)
    server, peer = await serve(world, options)
    await send(options, "n", 1)
    await received([peer], "n", 1)
    # The follower's pings would also advance the position.
    server.manager.thread.cancel()
    monkeypatch.setattr(outbox := server.manager._outbox, "ping", lambda: None)
    start = outbox._position
    await until(lambda: outbox._position > start + 3 * len(b"ping\n"))
