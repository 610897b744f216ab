"""The backend while its application stops or fails, and while its stream breaks."""

import asyncio
import contextlib
import signal
from collections.abc import AsyncIterator, Iterator
from typing import Any

import pytest

from cluster import DEADLINE_S, Cluster, running, until
from listener import Listener
from proxy import Proxy
from roomcast import Disconnected, Refused, RoomcastError
from roomcast.backend import event
from test_backend import Application, serving


class Slow(Application):
    task: asyncio.Task[None]

    def __init__(self) -> None:
        super().__init__()
        self.steps: list[object] = []
        self.proceed = asyncio.Event()

    async def on_slow(self, call: int, socket: str) -> str:
        self.steps.append("started")
        await self.proceed.wait()
        await self.join(call, ["joined", "left"])
        await self.leave(call, "left")
        await self.emit(call, "n", "left", to="left")
        await self.operate(call, emit={"event": event("n", "private")})
        await self.emit(call, "n", "joined", to="joined")
        self.steps.append("finished")
        return "slow"

    async def on_echo(self, call: int, socket: str, value: object) -> None:
        await self.emit(call, "n", value)

    async def on_note(self, call: int, socket: str, value: object) -> None:
        await asyncio.sleep(0)
        self.steps.append(value)


@contextlib.asynccontextmanager
async def slow(
    cluster: Cluster, nodes: str | list[str], namespace: str = "", grace_period: float = DEADLINE_S
) -> AsyncIterator[Slow]:
    backend = Slow()
    backend.namespace = namespace or backend.namespace
    backend.task = asyncio.create_task(backend.run(nodes, token=cluster.api_token, grace_period=grace_period))
    try:
        yield backend
    finally:
        backend.proceed.set()
        backend.stop()
        await asyncio.wait([backend.task])


async def start(client: Listener, backend: Slow) -> asyncio.Task[Any]:
    call = asyncio.create_task(client.call("slow"))
    await until(lambda: backend.steps)
    return call


@pytest.mark.parametrize("cancels", [False, True])
async def test_a_stop_lets_a_started_handler_finish(cluster: Cluster, cancels: bool) -> None:
    async with (
        slow(cluster, cluster.apis) as old,
        Listener(cluster, old.namespace) as client,
        Listener(cluster, old.namespace) as other,
    ):
        call = await start(client, old)
        if cancels:
            old.task.cancel()
        else:
            await asyncio.to_thread(old.stop, signal.SIGTERM, None)
        async with slow(cluster, cluster.apis, old.namespace) as new:
            await other.call("note", 1)
            assert (new.steps, old.task.done()) == ([1], False)
            old.proceed.set()
            assert await call == "slow"
            await client.expect("private", "joined")
            await until(old.task.done)
            assert old.task.cancelled() if cancels else old.task.exception() is None


async def test_deploys_lose_no_event(cluster: Cluster) -> None:
    async with contextlib.AsyncExitStack() as stack:
        backends = [await stack.enter_async_context(slow(cluster, cluster.apis))]
        namespace = backends[0].namespace
        clients = [Listener(cluster, namespace, urls=url) for url in cluster.urls]
        for client in clients:
            await stack.enter_async_context(client)
        sent = []
        for deploy, node in enumerate(cluster.apis):
            for number in range(30):
                sent.append([number % 3, deploy, number])
                await clients[number % 3].emit("note", sent[-1])
            await until(lambda: backends[-1].steps)
            backends[-1].stop()
            backends.append(await stack.enter_async_context(slow(cluster, node, namespace)))
        await until(lambda: sum(len(backend.steps) for backend in backends) >= len(sent))
    handled: list[Any] = [step for backend in backends for step in backend.steps]
    assert sorted(handled, key=lambda step: step[0]) == sorted(sent)


async def test_the_grace_period_limits_a_stop(cluster: Cluster, caplog: pytest.LogCaptureFixture) -> None:
    async with (
        slow(cluster, cluster.apis, grace_period=0.1) as backend,
        Listener(cluster, backend.namespace) as client,
    ):
        call = await start(client, backend)
        backend.stop()
        await backend.task
        with pytest.raises(RoomcastError, match=r"^unknown_outcome"):
            await call
    assert "the stop cancels 1 running handlers" in caplog.text


async def test_a_backend_stops_without_a_node(cluster: Cluster) -> None:
    async with Proxy(cluster.api_ports) as proxy:
        with proxy.offline():
            for delay in (None, 0, 0.1):
                async with slow(cluster, proxy.address, grace_period=1000) as backend:
                    if delay is not None:
                        await asyncio.sleep(delay)
                await backend.task


@pytest.mark.parametrize("stops", [False, True])
async def test_a_handler_outlives_its_stream(cluster: Cluster, stops: bool) -> None:
    namespace = Slow().namespace
    async with (
        Proxy(cluster.api_ports) as proxy,
        slow(cluster, proxy.address, f"{namespace}*") as backend,
        Listener(cluster, namespace) as client,
        Listener(cluster, namespace) as other,
    ):
        call = await start(client, backend)
        with proxy.offline(), pytest.raises(RoomcastError, match=r"^unknown_outcome"):
            await call
        if stops:
            backend.stop()
            backend.proceed.set()
            await backend.task
            assert backend.steps == ["started", "finished"]
        else:
            await client.emit("note", "next")
            await other.call("note", "other")
            backend.proceed.set()
            await until(lambda: "next" in backend.steps)
            assert backend.steps == ["started", "other", "finished", "next"]
        await client.expect("private", "joined")
        async with cluster.publisher(namespace) as publisher:
            await publisher.publish(str(other.id), "n", "only")
        await other.expect("only")


@pytest.fixture(scope="module")
def impatient(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running(tmp_path_factory.mktemp("impatient"), 1, "--backend-call-timeout=2s") as node:
        asyncio.run(node.ready())
        yield node


async def test_a_handler_outlives_the_timeout_of_its_call(impatient: Cluster) -> None:
    async with slow(impatient, impatient.apis) as backend, Listener(impatient, backend.namespace) as client:
        with pytest.raises(RoomcastError, match=r"^timeout"):
            await client.call("slow")
        backend.proceed.set()
        await client.expect("private", "joined")


async def test_a_socket_is_served_if_its_connect_handler_fails_after_the_timeout(impatient: Cluster) -> None:
    async def fail(*_: object) -> None:
        await backend.proceed.wait()
        raise ConnectionError

    namespace = Slow().namespace
    async with slow(impatient, impatient.apis, f"{namespace}*") as backend:
        vars(backend)["connected"] = fail
        async with Listener(impatient, namespace) as client:
            await client.emit("note", "after the timeout")
            await until(lambda: backend.steps)
            backend.proceed.set()
            await client.emit("echo", 1)
            await client.expect(1)


async def test_an_emit_whose_result_is_lost_creates_one_event(cluster: Cluster) -> None:
    async with (
        Proxy(cluster.api_ports) as proxy,
        serving(cluster, proxy.address) as backend,
        Listener(cluster, backend.namespace) as client,
    ):
        proxy.cut_at = (await backend.emit(0, "n", 1, to=str(client.id))).split(".")[0].encode()
        for number in (2, 3):
            await backend.emit(0, "n", number, to=str(client.id))
        await client.expect(1, 2, 3)
        assert proxy.connections > 1


async def test_running_handlers_are_limited(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    async with (
        slow(cluster, cluster.apis) as backend,
        Listener(cluster, backend.namespace) as client,
        Listener(cluster, backend.namespace) as other,
    ):
        await other.call("repeat", "a", 1)
        call = await start(client, backend)
        monkeypatch.setattr("roomcast.backend._calls.CALLS_MAX", 1)
        with pytest.raises(RoomcastError, match=r"^overloaded"):
            await other.call("note", 1)
        other.stop()
        await until(lambda: other.id in backend.gone)
        backend.proceed.set()
        await call
        await client.call("note", 2)


@pytest.mark.parametrize("method", ["admit", "connected"])
async def test_only_a_deliberate_rejection_is_final(
    cluster: Cluster, method: str, caplog: pytest.LogCaptureFixture
) -> None:
    with pytest.raises(Refused, match="not connected") as unavailable:
        await Application().operate(0, emit={"event": event("n")})
    errors = [Refused("banned", ""), ConnectionError("secret"), asyncio.CancelledError(), unavailable.value]

    def fail(*_: object) -> None:
        raise errors.pop()

    async with serving(cluster, cluster.apis) as backend:
        setattr(backend, method, fail)
        with pytest.raises(Disconnected, match="banned" if method == "admit" else "server_disconnect"):
            async with Listener(cluster, backend.namespace) as client:
                await client.wait()
        if method == "connected":
            await until(lambda: len(backend.gone) >= 4)
    assert errors == []
    assert "secret" in caplog.text
