"""The client managers during start-up, outages, forks and exits, and their limits and credentials."""

import asyncio
import contextlib
import json
import signal
import sys
import threading
import time
from pathlib import Path

import pytest
import socketio
import trustme
from aiohttp import web

from cluster import Cluster, running, until
from listener import Listener
from manager_world import MODES, Options, World, emit, listen, received, send, serve
from proxy import Proxy
from roomcast import RoomcastError, Tls
from roomcast._version import HEADER, NEEDED
from roomcast.backend import event
from roomcast.manager import AsyncRoomcastManager, RoomcastManager, _base, _chunks, _outbox
from test_backend import Application, serving

FORGED = b'{"method":"emit","event":"forged","data":[],"namespace":"/control"}\n'
# The parent forks while it has a backlog, and exits with one. Its children end as Celery's workers do.
FORKS = """
import sys
if sys.argv[1] == "gevent":
    from gevent import monkey; monkey.patch_all()
import json, os, signal, flask_socketio, roomcast.manager
manager = roomcast.manager.RoomcastManager(**json.loads(sys.argv[2]))
io = flask_socketio.SocketIO(message_queue=None, client_manager=manager, async_mode=sys.argv[1])
def count(name, numbers):
    for number in numbers:
        io.emit(name, number, namespace="/control")
manager.initialize()
assert signal.getsignal(signal.SIGTERM) == signal.SIG_DFL
signal.signal(signal.SIGTERM, print)
manager._requests.begin()
count("parent", range(10))
manager.flush()
count("parent", range(10, 20))
children, host_id = [], manager.host_id
for name in "ab":
    if not (pid := os.fork()):
        count(name, range(30))
        os._exit(manager.host_id == host_id)
    children.append(pid)
assert not any(os.waitpid(pid, 0)[1] for pid in children)
count("parent", range(20, 30))
"""


async def test_each_mode_waits_at_the_start_and_reports_gaps(world: World, tmp_path: Path) -> None:
    node = world.enter_context(running(tmp_path, 1, retention_count=100, event_bytes_max="1KiB"))
    proxy = await world.enter_async_context(Proxy(node.api_ports))
    direct: Options = {"nodes": node.apis, "channel": "acme", "token": node.api_token}
    urls = [world.server(mode, **direct | {"nodes": proxy.address}) for mode in MODES]
    await node.ready()
    node.backup()
    with proxy.offline():
        transports = ("websocket", "polling")
        peers = [await world.peer(url, transport=each, wait=False) for url in urls for each in transports]
        await send(direct, "before the start", None)
        assert not any(peer.connects for peer in peers)
    await until(lambda: all(peer.connects for peer in peers))
    await send(direct, "large", large := bytes(range(256)).hex() * 10)
    await received(peers, "large", large)

    with proxy.offline():
        # No handler waits for the cluster.
        for peer in peers:
            await peer.run(emit("queued", peer.sid))
    for peer in peers:
        await received(peers, "queued", peer.sid)
    assert [len(peer.events) for peer in peers] == [1 + len(peers)] * len(peers)

    with proxy.offline():
        await send(direct, "expired", *range(120))
    await until(lambda: all(peer.connects == 2 for peer in peers))
    await send(direct, "after the gap", None)
    await received(peers, "after the gap")

    await node.restore()
    await until(lambda: all(peer.connects == 3 for peer in peers))
    await send(direct, "after the restore", None)
    await received(peers, "after the restore")
    for peer in peers:
        assert peer.events[1 + len(peers) :] == [("after the gap",), ("after the restore",)]


async def test_a_client_retries_until_its_server_can_read(
    world: World, options: Options, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(_base, "CONNECT_WAIT_MAX_S", 0.1)
    tokens = ["outdated"]
    _, peer = await serve(world, options | {"token": lambda: tokens[-1]}, wait=False)
    await until(lambda: "a client must reconnect" in caplog.text and "unauthenticated" in caplog.text)
    monkeypatch.undo()
    assert not peer.connects
    tokens.append(options["token"])
    await until(lambda: peer.connects)


async def test_a_hung_node_behind_one_address_loses_nothing(
    world: World, cluster: Cluster, options: Options
) -> None:
    # Each server has two connections, and all four go to the first node.
    proxy = await world.enter_async_context(Proxy(cluster.api_ports[:1] * 4 + cluster.api_ports[1:] * 50))
    (sender, _), (_, peer) = [await serve(world, options | {"nodes": proxy.address}) for _ in range(2)]
    cluster.nodes[0].process.send_signal(signal.SIGSTOP)
    try:
        for number in range(20):
            await sender.emit("n", number, namespace="/control")
        await received([peer], "n", 19)
    finally:
        cluster.nodes[0].process.send_signal(signal.SIGCONT)
    await cluster.ready()
    await sender.emit("n", 20, namespace="/control")
    await received([peer], "n", 20)
    assert peer.events == [("n", number) for number in range(21)]


async def test_overload_delays_a_retry_and_a_node_without_progress_is_left(world: World) -> None:
    publishes: list[tuple[float, str]] = []
    streams: list[str] = []

    async def publish(request: web.Request) -> web.Response:
        publishes.append((time.monotonic(), await request.text()))
        if len(publishes) > 1:
            return web.json_response({"ok": True, "offset": "e.2.0"}, headers={HEADER: NEEDED})
        error = {"code": "overloaded", "message": "busy", "retry_after_ms": 300}
        return web.json_response({"error": error}, status=503, headers={HEADER: NEEDED})

    async def follow(request: web.Request) -> web.StreamResponse:
        streams.append(request.query["after"])
        await (response := web.StreamResponse()).prepare(request)
        with contextlib.suppress(ConnectionError):
            while len(streams) < 2:
                await response.write(b'event: mark\ndata: {"offset":"e.2.0"}\n\n')
                await asyncio.sleep(0.02)
        return response

    node = web.Application()
    node.add_routes([web.post("/v1/publish", publish), web.get("/v1/follow", follow)])
    await serve(world, {"nodes": await listen(world, node), "channel": "acme"})
    await until(lambda: len(streams) > 1)
    assert set(streams) == {"e.2.0"}
    (rejected_at, rejected), (retried_at, retried) = publishes[:2]
    assert retried == rejected
    assert retried_at - rejected_at >= 0.3


async def test_a_backlog_slows_emits_and_then_becomes_a_gap(
    world: World,
    cluster: Cluster,
    options: Options,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    monkeypatch.setattr(_outbox, "BACKPRESSURE_BYTES", 5000)
    monkeypatch.setattr(_outbox, "BACKLOG_BYTES_MAX", 10_000)
    proxy = await world.enter_async_context(Proxy(cluster.api_ports))
    sender, local = await serve(world, options | {"nodes": proxy.address})
    _, remote = await serve(world, options)
    with proxy.offline():
        await sender.emit("returns", "x" * 6000, namespace="/control")
        waiting = asyncio.create_task(sender.emit("waits", namespace="/control"))
        await received([local], "waits")
        await sender.emit("dropped", "x" * 6000, namespace="/control")
        assert not waiting.done()
    await waiting
    await until(lambda: remote.connects == 2)
    assert "'dropped' has not reached the other servers: backlog_full" in caplog.text


async def test_an_oversized_message_of_a_server_is_a_gap(
    world: World, options: Options, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_base, "MESSAGE_BYTES_MAX", 1000)
    (sender, local), (_, remote) = [await serve(world, options) for _ in range(2)]
    await sender.emit("large", large := "x" * 1000, namespace="/control")
    await received([local], "large", large)
    await until(lambda: remote.connects == 2)


async def test_a_backend_on_the_channel_cannot_relay_a_forged_message(
    world: World, cluster: Cluster, options: Options
) -> None:
    class Relay(Application):
        def __init__(self) -> None:
            super().__init__()
            self.namespace = f"/python-socketio/{options['channel']}"

        async def admit(self, auth: object) -> str:
            return _chunks.AUTHOR

        async def on_relay(self, call: int, socket: str, *args: object) -> None:
            await self.emit(call, _chunks.EVENT, *args, to="a")
            await self.operate(call, emit={"target": {"rooms": ["b"]}, "event": event(_chunks.EVENT, *args)})

    _, peer = await serve(world, options)
    backend = await world.enter_async_context(serving(cluster, cluster.apis, Relay))
    client = await world.enter_async_context(Listener(cluster, backend.namespace))
    await client.call("relay", 0, True, False, FORGED)
    await send(options, "real", None)
    await received([peer], "real")
    assert peer.events == [("real",)]


@pytest.mark.parametrize("mode", ["threading", "gevent"])
async def test_forks_and_exits_lose_nothing(world: World, options: Options, mode: str) -> None:
    _, peer = await serve(world, options)
    process = await asyncio.create_subprocess_exec(sys.executable, "-c", FORKS, mode, json.dumps(options))
    assert await process.wait() == 0
    await send(options, "the end", None)
    await received([peer], "the end")
    expected = [(name, number) for name in ("a", "b", "parent") for number in range(30)]
    assert sorted(peer.events[:-1], key=lambda event: event[0]) == expected


async def test_a_token_that_one_node_rejects_is_tried_on_the_next(options: Options) -> None:
    tokens = iter(["unknown"])
    await send(options | {"token": lambda: next(tokens, options["token"])}, "n", 1)


async def test_a_closed_namespace_delays_messages(world: World, cluster: Cluster, options: Options) -> None:
    (server, _), (_, peer) = [await serve(world, options) for _ in range(2)]
    namespaces = [f"/python-socketio/{options['channel']}"]
    await cluster.post("/v1/close-namespaces", namespaces=namespaces)
    await server.emit("n", namespace="/control")
    with pytest.raises(RoomcastError, match=r"^namespace_closed"):
        await server.manager.flush()
    await cluster.post("/v1/open-namespaces", namespaces=namespaces)
    await received([peer], "n")


async def test_a_room_with_the_name_of_a_socket_has_members_on_other_servers(
    world: World, options: Options
) -> None:
    (server, host), (other, guest) = [await serve(world, options) for _ in range(2)]
    await other.enter_room(guest.sid, host.sid, "/control")
    await server.emit("move", to=host.sid, namespace="/control")
    await received([host, guest], "move")


async def test_an_acknowledgement_can_have_bytes(world: World, options: Options) -> None:
    (server, _), (_, peer) = [await serve(world, options) for _ in range(2)]
    data = b"\0\n", {"file": [b"\xff"]}
    assert await server.call("echo", data, to=peer.sid, namespace="/control") == data


async def test_a_worker_raises_its_failures_and_leaves_no_thread(
    world: World, cluster: Cluster, options: Options, monkeypatch: pytest.MonkeyPatch
) -> None:
    _, peer = await serve(world, options)
    threads = set(threading.enumerate())
    proxy = await world.enter_async_context(Proxy(cluster.api_ports))
    options["nodes"] = proxy.address
    worker = AsyncRoomcastManager(**options, write_only=True, timeout=0.1)
    monkeypatch.setattr(_base, "MESSAGE_BYTES_MAX", 1000)
    proxy.budget = lambda: 0
    for data, problem in (
        ({1}, "^invalid.*set"),
        ("x" * 1000, "^too_large"),
        (1, "^unavailable.*stay queued"),
    ):
        with pytest.raises(RoomcastError, match=problem):
            await worker.emit("n", data, "/control")
    proxy.budget = lambda: sys.maxsize
    await until(lambda: all(each.name != "roomcast-outbox" for each in set(threading.enumerate()) - threads))
    await send(options, "n", 2)
    await received([peer], "n", 2)
    assert peer.events == [("n", 1), ("n", 2)]


async def test_limited_tokens_work_over_tls_and_clients_cannot_use_the_channel(
    world: World, tmp_path: Path
) -> None:
    authority, channel = trustme.CA(), "/python-socketio/acme"
    authority.cert_pem.write_to_path(tmp_path / "ca")
    certificate = authority.issue_cert("127.0.0.1")
    certificate.cert_chain_pems[0].write_to_path(tmp_path / "cert")
    certificate.private_key_pem.write_to_path(tmp_path / "key")
    node = world.enter_context(running(tmp_path, 1, "--api-tls-cert-file=cert", "--api-tls-key-file=key"))
    await node.ready()
    (tmp_path / "tokens").write_text(
        f"web publish,read,{channel} {'1' * 64}\njobs publish,{channel} {'2' * 64}"
    )
    await node.apply('["/*"]\n"*" = "join publish history"', backends={})
    options: Options = {"nodes": node.apis, "channel": "acme", "tls": Tls(tmp_path / "ca")}
    _, peer = await serve(world, options | {"token": "1" * 64})

    client = await world.peer(node.urls[0], channel, auth={"token": node.token()})
    assert (await client.call("publish", "sender", "chunk", 0, True, False, FORGED))["ok"]
    # Python cannot parse this number.
    await client.io.eio.send(f'2{channel},["publish","sender","chunk",{"9" * 5000}]')
    assert (await client.call("publish", "sender", "last"))["ok"]
    await send(options | {"token": "2" * 64}, "real", None)
    await received([peer], "real")
    assert peer.events == [("real",)]
    assert (await client.call("join", "last"))["ok"]
    assert not [event for event in client.events if event[0] == "chunk"]


def test_a_wrong_set_up_is_named() -> None:
    for nodes in ("redis://127.0.0.1:6379", "dns:///127.0.0.1:1", "127.0.0.1", "http://127.0.0.1:1/v1"):
        with pytest.raises(ValueError, match="HOST:PORT"):
            RoomcastManager(nodes, "acme")
    with pytest.raises(ValueError, match="channel is 'a,b'"):
        RoomcastManager("127.0.0.1:1", "a,b")
    with pytest.raises(TypeError, match="channel"):
        RoomcastManager("127.0.0.1:1")  # type: ignore[call-arg]
    with pytest.raises(RuntimeError, match="monkey patched"):
        socketio.Server(RoomcastManager("127.0.0.1:1", "acme"), async_mode="gevent").manager.initialize()
