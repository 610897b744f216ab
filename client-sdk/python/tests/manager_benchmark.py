"""Measures `RoomcastManager` on three nodes and `RedisManager` on one Redis without persistence.

Run it with `make bench-python`. Each event goes from one server to a client of a second server.
"""

import asyncio
import statistics
import tempfile
import time
from pathlib import Path
from typing import Any

import socketio

from cluster import DEADLINE_S, running
from manager_world import MODES, World, emit, subscribed
from roomcast.manager import RoomcastManager

SAMPLES, BURST = 300, 5000
PAYLOAD = "x" * 100


async def measure_servers(mode: str, options: dict[str, Any]) -> str:
    async with World() as world, asyncio.timeout(5 * DEADLINE_S):
        urls = [world.server(mode, **options) for _ in range(2)]
        sender, receiver = await world.peer(urls[0]), await world.peer(urls[1], "/")
        if "url" in options:
            await subscribed(options["url"], 2)
        arrivals: asyncio.Queue[float] = asyncio.Queue()
        receiver.io.on("n", lambda _: arrivals.put_nowait(time.perf_counter()))

        async def seconds(count: int) -> float:
            start = time.perf_counter()
            await sender.call("run", repr([emit("n", PAYLOAD, "/")]), count)
            return max([await arrivals.get() for _ in range(count)]) - start

        cuts = statistics.quantiles([1000 * await seconds(1) for _ in range(SAMPLES)], n=100)
        return f"{BURST / await seconds(BURST):7.0f} events/s   p50 {cuts[49]:.2f} ms   p99 {cuts[98]:.2f} ms"


def measure_worker(manager: Any) -> str:
    start = time.perf_counter()
    for _ in range(SAMPLES):
        manager.emit("n", PAYLOAD)
    return f"{SAMPLES / (time.perf_counter() - start):7.0f} events/s"


async def main() -> None:
    async with World() as world:
        cluster = world.enter_context(running(Path(world.enter_context(tempfile.TemporaryDirectory())), 3))
        await cluster.ready()
        sides: dict[Any, dict[str, Any]] = {
            socketio.RedisManager: {"url": await world.redis()},
            RoomcastManager: {"nodes": cluster.apis, "channel": "bench", "token": cluster.api_token},
        }
        for mode in MODES:
            for manager, options in sides.items():
                print(f"{mode:11}{manager.name:9}{await measure_servers(mode, options)}")
        for manager, options in sides.items():
            print(f"write_only {manager.name:9}{measure_worker(manager(**options, write_only=True))}")


if __name__ == "__main__":
    asyncio.run(main())
