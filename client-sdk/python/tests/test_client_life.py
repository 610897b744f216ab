"""The client with a slow store, a changing user and a node that it cannot use."""

import asyncio
import os
import threading
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from cluster import DEADLINE_S, Cluster, running, until
from listener import Listener
from proxy import Proxy
from roomcast import AsyncPublisher, Disconnected, FileStore, Gap, Handshake, PublishError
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


async def test_requests_are_not_sent_as_another_user(cluster: Cluster, namespace: str, proxy: Proxy) -> None:
    user = "ada"
    async with Listener(cluster, namespace, urls=proxy.url, token=lambda: cluster.token(sub=user)) as client:
        await client.join("room")
        with proxy.offline():
            user = "bob"
            await until(lambda: not client.connected)
            requests = asyncio.gather(
                client.publish("room", "n", "publish"),
                client.call("publish", {"rooms": ["room"]}, "n", "call"),
                client.emit("publish", {"rooms": ["room"]}, "n", "emit"),
                return_exceptions=True,
            )
        assert [getattr(result, "code", None) for result in await requests] == ["user_changed"] * 3
        await client.publish("room", "n", "bob")
        await client.expect("bob")
        assert client.gaps == [Gap("other_identity")]


async def test_a_publish_is_not_retried_with_another_users_cookie(cluster: Cluster, proxy: Proxy) -> None:
    class Cookies(Application):
        async def admit(self, auth: Any, handshake: Handshake) -> str:  # type: ignore[override]
            return handshake.cookies["user"]

        def on_publish(self, *_: object) -> object:
            return {"offset": "published"}

    headers = {"cookie": "user=ada"}
    async with (
        serving(cluster, cluster.apis, Cookies) as backend,
        Listener(cluster, backend.namespace, urls=proxy.url, headers=headers) as client,
    ):
        headers["cookie"], proxy.cut_at = "user=bob", b"published"
        with pytest.raises(PublishError, match=r"^unknown_outcome.*user_changed"):
            await client.publish("room", "n")
        await client.publish("room", "n")


async def test_a_msgpack_node_is_reported(namespace: str, tmp_path: Path) -> None:
    with running(tmp_path, 1, "--parser=msgpack") as node:
        await node.ready()
        for token in (None, node.token(), node.token):
            with pytest.raises(Disconnected, match=r"^unsupported_parser: this node uses the msgpack parser"):
                await Listener(node, namespace, token=token).__aenter__()
