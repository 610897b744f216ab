"""The check of the nodes' version, against mock servers."""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from types import SimpleNamespace
from typing import Any

import grpc
import pytest
import socketio
from aiohttp import web

from cluster import DEADLINE_S, until
from roomcast import AsyncPublisher, Backend, Client, Disconnected, Publisher, PublishError, RoomcastError
from roomcast._endpoints import Endpoints
from roomcast._proto import backend_pb2 as protocol
from roomcast._version import HEADER
from roomcast.manager._connection import Channel
from roomcast.manager._outbox import Outbox
from test_session import serving

OLD = [
    (None, r"^version_mismatch: .* runs Roomcast 0\.4 or earlier .* needs 0\.5 or later; upgrade the nodes"),
    ("0.3", r"^version_mismatch: .* runs Roomcast 0\.3, but"),
]
NEW = ["0.5", "0.10", "1.0"]
# A failure without `roomcast-code`.
PROXY = "proxy"

Publish = Callable[[], Awaitable[object]]


@contextlib.asynccontextmanager
async def grpc_port(version: str | None, codes: list[str | None]) -> AsyncIterator[str]:
    """Each call takes a code from the list. None is a success."""

    async def begin(context: Any) -> None:
        stated = ((HEADER, version),) if version else ()
        if (code := codes.pop(0)) == PROXY:
            await context.abort(grpc.StatusCode.UNAVAILABLE, "no upstream")
        if code:
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, "no", (*stated, ("roomcast-code", code)))
        await context.send_initial_metadata(stated)

    async def serve(messages: Any, context: Any) -> AsyncIterator[bytes]:
        await begin(context)
        yield protocol.ToBackend(welcome={}).SerializeToString()
        yield protocol.ToBackend(call=1, admit={}).SerializeToString()
        async for message in messages:
            if protocol.FromBackend.FromString(message).HasField("goodbye"):
                return

    services: Any = {
        "roomcast.v1.Backend": {"Serve": grpc.stream_stream_rpc_method_handler(serve)},
    }
    server = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler(*it) for it in services.items()])
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        yield f"127.0.0.1:{port}"
    finally:
        await server.stop(None)


@contextlib.asynccontextmanager
async def http_port(version: str | None, codes: list[str | None]) -> AsyncIterator[str]:
    async def publish(_: web.Request) -> web.Response:
        stated = {HEADER: version} if version else {}
        if (code := codes.pop(0)) == PROXY:
            return web.json_response({"message": "Bad Gateway"}, status=502)
        if code:
            failure = {"ok": False, "error": {"code": code, "message": "no"}}
            return web.json_response(failure, status=400, headers=stated)
        return web.json_response({"ok": True, "offset": "e.1.0"}, headers=stated)

    node = SimpleNamespace(
        attach=lambda app: app.router.add_post("/v1/publish", publish), shutdown=lambda: asyncio.sleep(0)
    )
    async with serving(node) as url:
        yield url.removeprefix("http://")


@contextlib.asynccontextmanager
async def publishing(kind: str, version: str | None, codes: list[str | None]) -> AsyncIterator[Publish]:
    async with http_port(version, codes) as node:
        if kind == "async":
            async with AsyncPublisher(node, timeout=DEADLINE_S) as publisher:
                yield lambda: publisher.publish("room", "n")
        elif kind == "blocking":
            with Publisher(node, timeout=DEADLINE_S) as blocking:
                yield lambda: asyncio.to_thread(blocking.publish, "room", "n")
        else:
            outbox = Outbox(Channel(Endpoints(node, None, None), "/", None), logging.getLogger(), bool)
            yield lambda: asyncio.wrap_future(outbox.ping())


@pytest.mark.parametrize("kind", ["async", "blocking", "manager"])
@pytest.mark.parametrize(("version", "message"), OLD)
@pytest.mark.parametrize("code", [None, "invalid"])
async def test_a_publisher_sends_one_request_to_an_older_node_and_fails_only_what_was_not_applied(
    caplog: pytest.LogCaptureFixture, kind: str, version: str | None, message: str, code: str | None
) -> None:
    codes = [code, None]
    async with publishing(kind, version, codes) as publish:
        with pytest.raises(RoomcastError, match=message) if code else contextlib.nullcontext():
            await publish()
        with pytest.raises(RoomcastError, match=message):
            await publish()
    assert (codes, caplog.text.count("upgrade the nodes")) == ([None], 1)


@pytest.mark.parametrize("kind", ["async", "blocking"])
async def test_a_mismatch_does_not_hide_an_unknown_outcome(kind: str) -> None:
    async with publishing(kind, None, ["timeout"]) as publish:
        with pytest.raises(PublishError, match=r"^unknown_outcome: .*version_mismatch"):
            await publish()


@pytest.mark.parametrize("kind", ["async", "blocking", "manager"])
@pytest.mark.parametrize("version", NEW)
async def test_a_publisher_accepts_a_newer_node_after_the_error_of_a_proxy(kind: str, version: str) -> None:
    codes = [PROXY, None, None]
    async with publishing(kind, version, codes) as publish:
        await publish()
        await publish()
    assert not codes


class Admitting(Backend):
    namespace = "/"
    has_admitted = False

    def admit(self, _: object) -> bool:
        self.has_admitted = True
        self.stop()
        return True


@pytest.mark.parametrize(("version", "message"), OLD)
@pytest.mark.parametrize("code", [None, "forbidden"])
async def test_a_backend_handles_no_call_of_an_older_node(
    version: str | None, message: str, code: str | None
) -> None:
    backend = Admitting()
    async with grpc_port(version, [code]) as node:
        with pytest.raises(RoomcastError, match=message):
            await backend.run(node)
    assert not backend.has_admitted


async def test_a_backend_accepts_a_newer_node_after_the_error_of_a_proxy() -> None:
    backend = Admitting()
    async with grpc_port("0.10", [PROXY, None]) as node:
        await backend.run(node)
    assert backend.has_admitted


def greeting(name: str, version: str | None, connects: list[str]) -> Any:
    """A server whose first event has this name, and the arguments of a session."""
    server = socketio.AsyncServer(async_mode="aiohttp", always_connect=True)

    async def connect(sid: str, *_: object) -> None:
        connects.append(sid)
        session = {"id": "id", "pid": "pid", "recovered": False, "reason": "new", "version": version}
        await server.emit(name, (session, {"resume": "e.7.0"}), to=sid)

    server.on("connect", connect)
    return server


@pytest.mark.parametrize(
    ("name", "version", "message"),
    [*(("roomcast:session", *old) for old in OLD), ("chat", "0.5", "or another Socket.IO server")],
)
async def test_a_client_stops_at_an_older_node_and_stores_nothing(
    name: str, version: str | None, message: str
) -> None:
    connects: list[str] = []
    saved: list[str] = []
    store = SimpleNamespace(load=lambda: None, save=saved.append)
    async with serving(greeting(name, version, connects)) as url:
        with pytest.raises(Disconnected, match=message):
            await Client(url, on_gap=print, store=store, timeout=DEADLINE_S).__aenter__()
    assert (len(connects), saved) == (1, [])


@pytest.mark.parametrize("version", NEW)
async def test_a_client_accepts_a_newer_node(version: str) -> None:
    async with (
        serving(greeting("roomcast:session", version, [])) as url,
        Client(url, on_gap=print, timeout=DEADLINE_S) as client,
    ):
        await until(lambda: client.id == "id")
