"""The backend's admission, handlers and operations."""

import asyncio
import contextlib
import functools
import pickle
import uuid
from collections.abc import AsyncIterator
from typing import Any

import grpc
import pytest

from cluster import Cluster, until
from listener import Listener
from proxy import Proxy
from roomcast import ALL, Ack, Backend, Disconnected, Gap, Handshake, Refused, RoomcastError, on


class Application(Backend):
    def __init__(self) -> None:
        super().__init__()
        self.namespace = f"/backend-{uuid.uuid4().hex[:8]}"
        self.bound: list[str] = []
        self.gone: list[str] = []

    async def admit(self, auth: Any) -> str:
        if auth.get("banned"):
            raise Refused("banned", "this user is banned")
        if auth.get("truncated"):
            raise Refused("banned", "\ud83d")
        return "ada"

    async def connected(self, call: int, socket: Any) -> None:
        self.bound.append(socket.id)

    def disconnected(self, socket: str) -> Any:
        self.gone.append(socket)

    async def on_join(self, call: int, socket: str, rooms: Any, options: Any = None) -> object:
        joined = await self.join(call, rooms, **(options or {}))
        if options and options["after"]:
            assert joined["offset"] == options["after"]
            # The client must also cope with a backend that reports an offset after the replay.
            joined["offset"] = joined["offset"].split(".")[0] + ".zzzz.0"
        return joined

    async def on_reverse(self, call: int, socket: str, value: bytes) -> bytes:
        return value[::-1]

    def on_repeat(self, call: int, socket: str, text: str, count: int) -> str:
        return text * count

    async def on_refuse(self, call: int, socket: str, code: str, message: str) -> None:
        raise Refused(code, message)

    async def on_fail(self, call: int, socket: str, message: str) -> None:
        raise ValueError(message)


class OtherCallbacks(Application):
    def connected(self, call: int, socket: Any) -> None:  # type: ignore[override]
        self.bound.append(socket.id)

    async def disconnected(self, socket: str) -> None:
        self.gone.append(socket)


@contextlib.asynccontextmanager
async def serving(
    cluster: Cluster, nodes: str | list[str], kind: type[Application] = Application
) -> AsyncIterator[Application]:
    backend = kind()
    task = asyncio.create_task(backend.run(nodes, token=cluster.api_token))
    try:
        yield backend
    finally:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task


async def test_a_backend_keeps_its_sockets_when_its_stream_breaks(cluster: Cluster) -> None:
    async with Proxy(cluster.api_ports) as proxy, serving(cluster, proxy.address) as backend:
        with pytest.raises(Disconnected, match="banned: this user"):
            await Listener(cluster, backend.namespace, auth={"banned": True}).__aenter__()
        async with Listener(cluster, backend.namespace) as client:
            with pytest.raises(RoomcastError, match="invalid"):
                await client.call("reverse")
            with proxy.offline():
                backend.bound.clear()
            await until(lambda: client.id in backend.bound)
            assert await client.call("reverse", b"\1\2") == b"\2\1"
        await until(lambda: client.id in backend.gone)


@pytest.mark.parametrize("missed", [3, 10])
async def test_a_backends_join_replays_or_reports_a_gap(forgetful: Cluster, missed: int) -> None:
    async with (
        serving(forgetful, forgetful.apis) as backend,
        forgetful.publisher(backend.namespace) as publisher,
        Proxy(forgetful.ports) as proxy,
        Listener(forgetful, backend.namespace, urls=proxy.url) as client,
    ):
        await client.join(["a", "b"])
        with proxy.offline():
            await forgetful.end_sessions(backend.namespace)
            for number in range(missed):
                await publisher.publish("ab"[number % 2], "n", number)
        await client.expect(*range(missed)[-5:])
        # The client learns of a gap even if it has not called `Client.join`.
        await client.emit("join", "c", {"after": None})
        await until(lambda: Gap("incomplete", ("c",)) in client.gaps)
    # The node's notice reports the gap again if it follows the backend's acknowledgement.
    assert set(client.room_gaps[:-1]) == ({Gap("incomplete", ("a", "b"))} if missed > 5 else set())


async def test_a_join_that_overtakes_a_replay_keeps_its_own_replay(cluster: Cluster) -> None:
    async with serving(cluster, cluster.apis) as backend, cluster.publisher(backend.namespace) as publisher:
        start = await publisher.publish("b", "start")
        await publisher.publish("b", "n", "replayed")
        for _ in range(20):
            await asyncio.gather(*(publisher.publish("a", "filler", "x" * 1000) for _ in range(50)))
        async with Listener(cluster, backend.namespace) as client:
            await client.join("a", after=start.offset)
            await client.join("b", after=start.offset)
            await publisher.publish("b", "n", "live")
            await client.expect("replayed", "live")
        assert client.gaps == []


async def test_callbacks_may_be_plain_functions_or_coroutines(
    cluster: Cluster, caplog: pytest.LogCaptureFixture
) -> None:
    async with serving(cluster, cluster.apis, OtherCallbacks) as backend:
        async with Listener(cluster, backend.namespace) as client:
            assert await client.call("repeat", "a", 2) == "aa"
        await until(lambda: client.id in backend.gone)
    assert client.id in backend.bound
    assert "a handler failed" not in caplog.text


async def test_an_error_with_a_lone_surrogate_reaches_the_client(cluster: Cluster) -> None:
    async with serving(cluster, cluster.apis) as backend:
        async with Listener(cluster, backend.namespace) as client:
            with pytest.raises(RoomcastError, match=r"^no\?: é\?$"):
                await client.call("refuse", "no\ud83d", "é\ud83d")
        with pytest.raises(Disconnected, match=r"banned: \?$"):
            await Listener(cluster, backend.namespace, auth={"truncated": True}).__aenter__()


async def test_the_text_of_an_exception_stays_in_the_backend(
    cluster: Cluster, caplog: pytest.LogCaptureFixture
) -> None:
    async with serving(cluster, cluster.apis) as backend, Listener(cluster, backend.namespace) as client:
        with pytest.raises(RoomcastError, match=r"^internal: the handler failed$"):
            await client.call("fail", "secret")
        with pytest.raises(RoomcastError, match=r"^internal: the handler failed$"):
            await client.call("repeat", "a", "not a number")
        with pytest.raises(RoomcastError, match=r"^invalid: the event has the wrong number"):
            await client.call("repeat")
    assert "secret" in caplog.text


async def test_admit_sees_the_handshake_and_keeps_the_verified_identity(cluster: Cluster) -> None:
    seen: list[Any] = []

    class Inspecting(Application):
        async def admit(self, auth: Any, handshake: Handshake) -> bool:  # type: ignore[override]
            seen.append(handshake)
            return True

        async def connected(self, call: int, socket: Any) -> None:
            await self.emit(call, "n", socket.identity)

    options = {
        "urls": f"{cluster.urls[0]}?shop=a%20b",
        "token": cluster.token(sub="bob", role="admin"),
        "headers": {"X-Shop": "7", "Cookie": 'odd={"a": 1}; flag; session="a\\054b"; session=second'},
    }
    async with (
        serving(cluster, cluster.apis, Inspecting) as backend,
        Listener(cluster, backend.namespace, **options) as client,
    ):
        await client.expect("bob")
    assert (seen[0].headers["x-shop"], seen[0].query["shop"], seen[0].claims["role"]) == ("7", "a b", "admin")
    assert seen[0].cookies == {"odd": '{"a": 1}', "session": "a,b"}


async def test_an_admit_that_returns_false_rejects_the_client(cluster: Cluster) -> None:
    class Closed(Application):
        async def admit(self, auth: Any) -> Any:
            return False

    async with serving(cluster, cluster.apis, Closed) as backend:
        with pytest.raises(Disconnected, match=r"^forbidden"):
            await Listener(cluster, backend.namespace).__aenter__()


async def test_a_type_error_in_a_decorated_handler_is_logged(
    cluster: Cluster, caplog: pytest.LogCaptureFixture
) -> None:
    class Decorated(Application):
        @functools.wraps(Application.on_repeat)
        def on_twice(self, *args: Any) -> Any:
            raise TypeError("a bug")

    async with (
        serving(cluster, cluster.apis, Decorated) as backend,
        Listener(cluster, backend.namespace) as client,
    ):
        with pytest.raises(RoomcastError, match=r"^internal"):
            await client.call("twice", "a")
    assert "a bug" in caplog.text


def test_a_new_backend_can_be_passed_to_another_process() -> None:
    backend = Application()
    assert pickle.loads(pickle.dumps(backend)).namespace == backend.namespace


class Named(Application):
    @on("my event")
    @on("my:event")
    def on_mine(self, call: int, socket: str, *args: object) -> Ack:
        return Ack(*args)

    async def on_quit(self, call: int, socket: str) -> None:
        await self.emit(call, "n", "for the others", to=ALL, exclude=socket)
        await self.emit(call, "n", b"bye")
        await self.disconnect(call)


class CatchAll(Named):
    @on("*")
    def on_any(self, call: int, socket: str, name: str, *args: object) -> object:
        return name, *args


@pytest.mark.parametrize("kind", [Named, CatchAll])
async def test_a_backend_handles_any_name_and_emits(cluster: Cluster, kind: type[Named]) -> None:
    async with (
        serving(cluster, cluster.apis, kind) as backend,
        Listener(cluster, backend.namespace) as client,
        Listener(cluster, backend.namespace) as other,
    ):
        assert await client.call("my event", 1, b"2") == (1, b"2")
        assert await client.call("my:event") is None
        for name in ("mine", "any", "*"):
            if kind is CatchAll:
                # A tuple is one argument.
                assert await client.call(name, 1) == [name, 1]
            else:
                with pytest.raises(RoomcastError, match=r"^unknown_event"):
                    await client.call(name)
        await client.emit("quit")
        with pytest.raises(Disconnected, match=r"^server_disconnect"):
            await client.wait()
        assert client.values == [b"bye"]
        await other.expect("for the others")
        with pytest.raises(ValueError, match="expected to="):
            await backend.emit(0, "n")


async def test_admit_may_have_further_parameters_with_defaults(cluster: Cluster) -> None:
    class Defaulting(Application):
        async def admit(self, auth: Any, identity: str = "bob") -> str:
            return identity

        async def connected(self, call: int, socket: Any) -> None:
            await self.emit(call, "n", socket.identity)

    async with (
        serving(cluster, cluster.apis, Defaulting) as backend,
        Listener(cluster, backend.namespace) as client,
    ):
        await client.expect("bob")


async def test_a_client_cannot_join_the_private_room_of_another(cluster: Cluster) -> None:
    async with (
        serving(cluster, cluster.apis) as backend,
        Listener(cluster, backend.namespace) as client,
        Listener(cluster, backend.namespace) as other,
    ):
        with pytest.raises(RoomcastError, match=r"^forbidden: a socket cannot join"):
            await client.join(["room", str(other.id)])
        await client.join([str(client.id), "A" * 22])


async def test_an_oversized_acknowledgement_fails_only_its_call(cluster: Cluster) -> None:
    async with serving(cluster, cluster.apis) as backend, Listener(cluster, backend.namespace) as client:
        with pytest.raises(RoomcastError, match=r"^too_large"):
            await client.call("repeat", "x", 9_000_000)


async def test_a_wrong_token_ends_the_backend(cluster: Cluster) -> None:
    tasks = asyncio.all_tasks()
    with pytest.raises(grpc.aio.AioRpcError, match="UNAUTHENTICATED"):
        await Application().run(cluster.apis, token="wrong")
    await until(lambda: asyncio.all_tasks() <= tasks)
