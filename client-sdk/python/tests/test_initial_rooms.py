"""The option `rooms`, which the client names in its connect."""

from pathlib import Path
from typing import Any

import pytest

from cluster import Cluster, running
from listener import Listener
from proxy import Proxy
from roomcast import AsyncPublisher, FileStore, RoomcastError
from roomcast.client._connection import Connection


@pytest.fixture
def joins(monkeypatch: pytest.MonkeyPatch) -> list[object]:
    """Records the first argument of each `join`."""
    sent: list[object] = []
    request = Connection.request

    async def record(connection: Connection, *data: object, **options: Any) -> Any:
        if data[0] == "join":
            sent.append(data[1])
        return await request(connection, *data, **options)

    monkeypatch.setattr(Connection, "request", record)
    return sent


@pytest.mark.parametrize("is_lost", [False, True])
async def test_rooms_start_at_the_connect_without_a_join(
    cluster: Cluster,
    namespace: str,
    publisher: AsyncPublisher,
    proxy: Proxy,
    joins: list[object],
    is_lost: bool,
) -> None:
    rooms = ["room-a", "room-b"]
    await publisher.publish(rooms, "n", "before the start")
    async with Listener(cluster, namespace, urls=proxy.url, rooms=rooms) as client:
        with proxy.offline():
            if is_lost:
                await cluster.end_sessions(namespace)
            await publisher.publish(rooms, "n", 1)
        await client.publish("room-b", "n", 2)
        await client.expect(1, 2)
    assert (client.rooms, client.room_gaps) == (frozenset(rooms), [])
    assert joins == ([rooms] if is_lost else [])


async def test_a_room_with_a_token_and_a_forbidden_room_get_a_join(
    cluster: Cluster, namespace: str, joins: list[object]
) -> None:
    tokens = {"live": cluster.token(room_grant={"room": "live", "allow": "history", "namespace": namespace})}
    client = Listener(cluster, namespace, rooms=["live", "room", "secret"], room_token=tokens.get)
    with pytest.raises(RoomcastError, match=r"^forbidden"):
        await client.__aenter__()
    assert not client.connected
    assert joins == ["live", "secret"]


async def test_a_new_room_follows_the_replay_of_a_stored_one(
    cluster: Cluster, namespace: str, publisher: AsyncPublisher, tmp_path: Path, joins: list[object]
) -> None:
    store = FileStore(tmp_path / "position")
    async with Listener(cluster, namespace, rooms="room", store=store):
        pass
    await cluster.end_sessions(namespace)
    await publisher.publish("room", "n", 1)
    async with Listener(cluster, namespace, rooms=["room-b", "room"], store=store) as client:
        await publisher.publish("room-b", "n", 2)
        await client.expect(1, 2)
    assert joins == ["room", "room-b"]


async def test_rooms_that_do_not_fit_the_connect_are_joined(namespace: str, tmp_path: Path) -> None:
    with running(tmp_path, 1) as node:
        await node.ready()
        rooms = {f"room{number:0200}" for number in range(42)}
        async with (
            Proxy(node.ports) as proxy,
            Listener(node, namespace, urls=proxy.url, rooms=rooms) as client,
        ):
            assert (client.rooms, proxy.connections) == (frozenset(rooms), 1)
