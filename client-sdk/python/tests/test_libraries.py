"""The package does not depend on process-wide settings, or silently on the internals of other libraries."""

import signal
import ssl
import subprocess
import tomllib
from pathlib import Path
from typing import Any

import engineio.packet
import pytest
import socketio
import uvicorn

from cluster import DEADLINE_S, ROOT, Cluster, running
from listener import Listener
from manager_world import Options, World, received, serve
from roomcast import AsyncPublisher, Tls
from roomcast.manager import AsyncRoomcastManager, RoomcastManager, _library
from roomcast.manager._exit import OpenRequests

UNUSED = "127.0.0.1:1"


def test_the_lowest_declared_versions_are_tested() -> None:
    package = ROOT / "client-sdk/python"
    declared = tomllib.loads((package / "pyproject.toml").read_text())["project"]["dependencies"]
    tested = (package / "tests/versions/lowest.txt").read_text().splitlines()
    assert {each.partition(",")[0].replace(">=", "==") for each in declared} <= set(tested)


async def test_the_client_ignores_the_settings_of_a_server(
    cluster: Cluster, namespace: str, publisher: AsyncPublisher, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(socketio.packet.Packet, "allow_binary_packets", False, raising=False)
    monkeypatch.setattr(socketio.packet.Packet, "max_binary_attachment_count", 1, raising=False)
    monkeypatch.setattr(engineio.packet.Packet, "json", None)
    async with Listener(cluster, namespace) as client:
        await client.join("room")
        await publisher.publish("room", "n", [b"a", b"b"])
        await client.expect([b"a", b"b"])


@pytest.mark.parametrize("member", ["_thread", "_publish", "_listen"])
def test_a_missing_member_of_a_manager_is_named(member: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(socketio.PubSubManager, member)
    with pytest.raises(RuntimeError, match=rf"python-socketio 5\..*PubSubManager.{member} is missing"):
        RoomcastManager(UNUSED, "acme")


@pytest.mark.parametrize("member", ["environ", "sockets"])
def test_a_missing_member_of_a_server_is_named(member: str) -> None:
    server = socketio.AsyncServer(async_mode="asgi")
    delattr(server if member == "environ" else server.eio, member)
    with pytest.raises(RuntimeError, match=f"{member} is missing"):
        AsyncRoomcastManager(UNUSED, "acme").set_server(server)


def test_an_unknown_format_of_messages_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(socketio.PubSubManager, "emit", lambda self, *_, **__: self._publish({"to": "room"}))
    _library._has_wire_format.cache_clear()
    with pytest.raises(RuntimeError, match="unknown format"):
        RoomcastManager(UNUSED, "acme")


async def test_a_worker_emits_only_to_the_named_room(world: World, options: Options) -> None:
    (_, member), (_, other) = [await serve(world, options) for _ in range(2)]
    worker = AsyncRoomcastManager(**options, write_only=True)
    await worker.emit("private", None, "/control", to=member.sid)
    await worker.emit("public", None, "/control")
    await received([member, other], "public")
    assert (member.events, other.events) == ([("private",), ("public",)], [("public",)])


async def test_the_room_0_is_not_everyone(world: World, options: Options) -> None:
    (server, member), (_, other) = [await serve(world, options) for _ in range(2)]
    await server.enter_room(member.sid, 0, "/control")
    await server.emit("private", to=0, namespace="/control")
    await server.emit("public", namespace="/control")
    await received([member, other], "public")
    assert (member.events, other.events) == ([("private",), ("public",)], [("public",)])


def test_a_blocking_server_rejects_empty_recipients() -> None:
    server = socketio.Server(RoomcastManager(UNUSED, "acme"), async_mode="threading")
    with pytest.raises(ValueError, match=r"the recipients are \[\]"):
        server.send("text", to=[])


def certify(folder: Path, options: str) -> None:
    command = f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc {options}"
    subprocess.run(command.split(), cwd=folder, capture_output=True, check=True, timeout=DEADLINE_S)


async def test_the_manager_accepts_a_ca_without_key_usage(
    world: World, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The test sets the default of Python 3.13 and later."""
    create = ssl.create_default_context

    def create_strict(**options: Any) -> ssl.SSLContext:
        context = create(**options)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    monkeypatch.setattr(ssl, "create_default_context", create_strict)
    leaf = "-addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1"
    certify(tmp_path, "-subj /CN=CA -keyout ca.key -out ca")
    certify(tmp_path, f"-subj /CN=node -CA ca -CAkey ca.key -keyout key -out cert {leaf}")
    node = world.enter_context(running(tmp_path, 1, "--api-tls-cert-file=cert", "--api-tls-key-file=key"))
    await node.ready()
    worker = AsyncRoomcastManager(
        node.apis, "acme", write_only=True, token=node.api_token, tls=Tls(tmp_path / "ca")
    )
    await worker.emit("n", None)


async def test_nothing_is_queued_after_uvicorn_has_begun_to_stop() -> None:
    server, requests = uvicorn.Server(uvicorn.Config("unused:app", log_config=None)), OpenRequests()
    previous = signal.signal(signal.SIGTERM, server.handle_exit)
    try:
        requests.begin()
        may_queue = [requests.will_flush]
        signal.raise_signal(signal.SIGTERM)
        assert [*may_queue, requests.will_flush] == [True, False]
    finally:
        signal.signal(signal.SIGTERM, previous)
