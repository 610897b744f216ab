"""The client with a slow store, a changing user and a node that it cannot use."""

import asyncio
import itertools
import os
import threading
import time
import uuid
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import jwt
import pytest

from cluster import DEADLINE_S, Cluster, running, until
from listener import Listener
from proxy import Proxy
from roomcast import AsyncPublisher, Disconnected, FileStore, Handshake, PublishError
from roomcast.client._user import User
from test_backend import Application, serving


async def test_a_blocking_store_does_not_hold_an_acknowledgement_behind_a_backlog(
    cluster: Cluster, namespace: str, publisher: AsyncPublisher
) -> None:
    start = await publisher.publish("room", "start")
    await asyncio.gather(*(publisher.publish("room", "n", number) for number in range(200)))
    store = SimpleNamespace(load=lambda: None, save=lambda _: time.sleep(0.1))
    async with Listener(cluster, namespace, store=store) as client:
        await client.join("room", after=start.offset)
        await client.publish("room", "after the replay")
        assert len(client.events) < 190
        store.save = lambda _: None


async def test_a_slow_disk_does_not_block_the_event_loop(
    cluster: Cluster, namespace: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    joined, replace = threading.Event(), os.replace

    def slow_replace(source: str, target: str) -> None:
        assert joined.wait(DEADLINE_S)
        replace(source, target)

    monkeypatch.setattr("os.replace", slow_replace)
    async with Listener(cluster, namespace, store=FileStore(tmp_path / "position")) as client:
        await client.join("room")
        joined.set()
    assert '"room"' in (tmp_path / "position").read_text()


@pytest.mark.parametrize("was_sent", [False, True])
async def test_a_publish_is_not_sent_as_another_user(
    cluster: Cluster, namespace: str, proxy: Proxy, was_sent: bool
) -> None:
    users = itertools.chain(["ada"], itertools.repeat("bob"))
    client = Listener(cluster, namespace, urls=proxy.url, token=lambda: cluster.token(sub=next(users)))
    async with Listener(cluster, namespace) as observer, client:
        await observer.join("room")
        if was_sent:
            proxy.cut_at = b'"ok":true'
        else:
            with proxy.offline():
                await until(lambda: not client.connected)
        with pytest.raises(PublishError if was_sent else Disconnected, match="user_changed"):
            await client.publish("room", "n", 1)
        with pytest.raises(Disconnected, match=r"^user_changed"):
            await client.wait()
        await observer.publish("room", "n", 2)
        await observer.expect(*([1, 2] if was_sent else [2]))


async def test_only_other_credentials_change_the_user(cluster: Cluster, proxy: Proxy) -> None:
    class Cookies(Application):
        async def admit(self, auth: Any, handshake: Handshake) -> str:  # type: ignore[override]
            return handshake.cookies.get("user") or uuid.uuid4().hex

    headers = {"cookie": "theme=dark"}
    async with (
        serving(cluster, cluster.apis, Cookies) as backend,
        Listener(cluster, backend.namespace, urls=proxy.url, headers=headers) as client,
    ):
        with proxy.offline():
            first = client.id
        await until(lambda: client.id != first)
        with proxy.offline():
            headers["cookie"] = "user=bob"
            await cluster.end_sessions(backend.namespace)
        with pytest.raises(Disconnected, match=r"^user_changed"):
            await asyncio.wait_for(client.wait(), DEADLINE_S)


def test_a_node_without_identity_hashes_is_no_other_user() -> None:
    user = User()
    for number, is_current in enumerate([False, True, False]):
        user.connects_with({"token": jwt.encode({"sub": "ada", "n": number}, "k" * 32)}, {})
        session = {"id": number, "reason": "expired"} | ({"identity_hash": "a"} if is_current else {})
        user.begin_session(session, {"at": 1} if is_current else {})
    assert user.key_scope == 0
    user.connects_with({}, {})
    with pytest.raises(Disconnected, match=r"^user_changed"):
        user.begin_session({"id": "guest", "reason": "expired"}, {})


async def test_a_msgpack_node_is_reported(
    cluster: Cluster, namespace: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with running(tmp_path, 1, "--parser=msgpack") as node:
        await node.ready()
        with pytest.raises(Disconnected, match=r"^unsupported_parser.*--parser json"):
            await Listener(node, namespace).__aenter__()
        monkeypatch.setattr("random.sample", lambda urls, _: urls)
        async with Listener(cluster, namespace, urls=node.urls + cluster.urls) as client:
            await client.join("room")
