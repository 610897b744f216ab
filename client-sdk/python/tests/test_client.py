"""The client's handlers, gaps, tokens and errors."""

import asyncio
from pathlib import Path
from typing import Any

import pytest

from cluster import DEADLINE_S, Cluster, running, until
from listener import Listener
from proxy import Proxy
from roomcast import (
    ALL,
    AsyncPublisher,
    Client,
    Disconnected,
    Event,
    FileStore,
    Gap,
    PublishError,
    RoomcastError,
)


async def test_arguments_and_metadata_arrive_unchanged(cluster: Cluster, namespace: str) -> None:
    args = ("é😀", [bytes(n) for n in range(10)], 10**99, None, {"offset": "forged"}, "a.1.0")
    tasks = asyncio.all_tasks()
    async with Listener(cluster, namespace) as client:
        await client.join("room")
        published = await client.publish("room", "n", *args)
        await client.expect(args[0])
        page = await client.call("history", "room")
    assert client.events[0].at == page["events"][0]["at"]
    sender = {"identity": "ada", "id": client.id, "data": None}
    assert client.events == [Event("n", args, published.offset, ("room",), "client", sender)]
    await until(lambda: asyncio.all_tasks() <= tasks)


async def test_a_handlers_result_is_the_acknowledgement(cluster: Cluster, namespace: str) -> None:
    client = Listener(cluster, namespace)
    client.on("*")(lambda event: (event.name, sum(event.args)))
    async with client:
        response = await cluster.post(
            "/v1/emit-with-ack", namespace=namespace, all=True, event="add", args=[1, 2]
        )
    assert [each["args"] for each in response["answers"]] == [["add", 3]]


async def test_a_handler_can_make_requests_while_the_queue_is_full(
    cluster: Cluster, namespace: str, publisher: AsyncPublisher, proxy: Proxy
) -> None:
    client = Listener(cluster, namespace, urls=proxy.url, queue_bytes_max=5000)

    @client.on("flood")
    async def flood(_: Event) -> None:
        for number in range(20):
            await client.publish("room", "n", number)
        await client.join("room-b", after=start.offset)

    start = await publisher.publish("room-b", "start")
    await publisher.publish("room-b", "n", "replayed")
    async with client:
        await client.join("room")
        await client.publish("room", "flood")
        await client.expect(*range(20), "replayed")
    assert proxy.connections > 1
    assert client.gaps == []


async def test_a_resume_includes_events_outside_rooms(
    cluster: Cluster, namespace: str, publisher: AsyncPublisher, proxy: Proxy
) -> None:
    async with Listener(cluster, namespace, urls=proxy.url) as client:
        with proxy.offline():
            await publisher.publish(ALL, "n", 1)
            await publisher.publish(str(client.id), "n", 2)
        await client.expect(1, 2)
    assert client.gaps == []


async def test_a_lost_session_reports_each_room_that_cannot_continue(
    cluster: Cluster, namespace: str, publisher: AsyncPublisher, proxy: Proxy
) -> None:
    teams = ["red"]
    tokens = {"dm": cluster.token(room_grant={"room": "dm", "allow": "history", "namespace": namespace})}
    rooms = ["room", "room-left", "live", "team:red", "dm"]
    async with Listener(
        cluster, namespace, urls=proxy.url, token=lambda: cluster.token(teams=teams), room_token=tokens.get
    ) as client:
        await client.join(rooms)
        await client.leave("room-left")
        teams.clear()
        with proxy.offline():
            await cluster.end_sessions(namespace)
            for room in rooms:
                await publisher.publish(room, "n", room)
        await client.expect("room", "dm")
        await publisher.publish("live", "n", "later")
        await client.expect("room", "dm", "later")
    assert client.gaps == [Gap("unknown"), Gap("incomplete", ("live",)), Gap("removed", ("team:red",))]
    assert client.rooms == {"room", "live", "dm"}


async def test_a_removal_during_an_absence_follows_the_events_of_its_room(
    cluster: Cluster, namespace: str, publisher: AsyncPublisher, proxy: Proxy
) -> None:
    earlier: list[list[object]] = []

    def on_gap(_: Gap) -> None:
        earlier.append(client.values)

    async with Listener(cluster, namespace, urls=proxy.url, on_gap=on_gap) as client:
        await client.join("room")
        with proxy.offline():
            await publisher.publish("room", "n", 1)
            await cluster.post("/v1/sockets-leave", namespace=namespace, all=True, leave=["room"])
            await publisher.publish("room", "n", 2)
        await until(lambda: earlier)
    assert earlier == [[1]]
    assert not client.rooms


@pytest.mark.parametrize("reconnects", [False, True])
async def test_a_lost_permission_is_a_gap(
    cluster: Cluster, namespace: str, proxy: Proxy, reconnects: bool
) -> None:
    teams = ["red"]
    async with Listener(
        cluster, namespace, urls=proxy.url, token=lambda: cluster.token(teams=teams)
    ) as client:
        await client.join(["room", "team:red"])
        if reconnects:
            with proxy.offline():
                teams.clear()
        else:
            await client.call("token", cluster.token())
        await until(lambda: client.gaps)
    assert client.gaps == [Gap("removed", ("team:red",))]
    assert client.rooms == {"room"}


async def test_a_gap_survives_a_crash_and_a_lost_acknowledgement(
    forgetful: Cluster, namespace: str, tmp_path: Path
) -> None:
    def crash(gap: Gap) -> None:
        if gap.rooms:
            raise OSError("the database is down")

    store = FileStore(tmp_path / "position", fsync=True)
    async with Listener(forgetful, namespace, store=store) as client:
        await client.join("room")
    async with forgetful.publisher(namespace) as publisher:
        for number in range(20):
            await publisher.publish("room", "n", number)
    with pytest.raises(OSError, match="the database is down"):
        async with Listener(forgetful, namespace, store=store, on_gap=crash) as client:
            await client.wait()
    assert client.values == []
    async with Proxy(forgetful.ports) as proxy:
        proxy.cut_at = b'"complete"'
        async with Listener(forgetful, namespace, store=store, urls=proxy.url) as client:
            await client.expect(*range(15, 20))
            await until(lambda: client.room_gaps)
    assert client.room_gaps == [Gap("incomplete", ("room",))]


async def test_an_event_whose_handler_failed_is_delivered_again(
    cluster: Cluster, namespace: str, publisher: AsyncPublisher, tmp_path: Path
) -> None:
    store = FileStore(tmp_path / "position")
    async with Listener(cluster, namespace, store=store) as client:
        await client.join("live")
    for number in (1, 0, 2):
        await publisher.publish("live", "n", number)
    client = Listener(cluster, namespace, store=store)
    client.on("n")(lambda event: 1 / event.args[0])
    with pytest.raises(ZeroDivisionError):
        async with client:
            await client.wait()
    async with Listener(cluster, namespace, store=store) as client:
        await client.expect(0, 2)
    assert client.gaps == []


@pytest.mark.parametrize("subscriber", [None, "worker"])
async def test_a_failure_at_a_clients_event_is_a_gap_and_blocks_no_reader(
    cluster: Cluster, namespace: str, tmp_path: Path, subscriber: str | None, caplog: pytest.LogCaptureFixture
) -> None:
    options: Any = {"store": FileStore(tmp_path / "position"), "subscriber": subscriber}
    handled: list[int] = []

    def reader(**more: Any) -> Listener:
        client = Listener(cluster, namespace, **options, **more)
        client.on("n")(lambda event: handled.append(event.args[0]["number"]))
        return client

    def reload(_: Gap) -> None:
        raise OSError("the database is down")

    async with Listener(cluster, namespace, token=cluster.token(sub="eve")) as user:
        async with reader() as first:
            await first.join("room")
        for value in ({"number": 1}, "a string", {"number": 2}):
            await user.publish("room", "n", value)
        # The position passes the event only after its gap is handled.
        with pytest.raises(OSError, match="the database is down"):
            async with reader(on_gap=reload) as failing:
                await failing.wait()
        async with reader() as second:
            await until(lambda: 2 in handled)
        await user.publish("room", "n", {"number": 3})
        async with reader() as restarted:
            await until(lambda: 3 in handled)
    assert (handled, second.gaps, restarted.gaps) == ([1, 2, 3], [Gap("handler_failed", ("room",))], [])
    assert "TypeError" in caplog.text


async def test_a_cancelled_subtask_at_a_clients_event_is_a_gap(cluster: Cluster, namespace: str) -> None:
    async def wait_for_subtask(_: object) -> None:
        subtask = asyncio.create_task(asyncio.sleep(60))
        subtask.cancel()
        await subtask

    reader = Listener(cluster, namespace)
    reader.on("cancel")(wait_for_subtask)
    async with Listener(cluster, namespace, token=cluster.token(sub="eve")) as user, reader:
        await reader.join("room")
        await user.publish("room", "cancel")
        await user.publish("room", "n", 1)
        await reader.expect(1)
    assert reader.room_gaps == [Gap("handler_failed", ("room",))]


async def test_a_subscriber_continues_by_its_name_until_it_is_taken_over(
    cluster: Cluster, namespace: str, publisher: AsyncPublisher
) -> None:
    async with Listener(cluster, namespace, subscriber="mail") as first:
        await first.join("live")
        await publisher.publish("live", "n", 1)
        await first.expect(1)
    await publisher.publish("live", "n", 2)
    async with Listener(cluster, namespace, subscriber="mail") as second:
        await second.expect(2)
        async with Listener(cluster, namespace, subscriber="mail") as third:
            with pytest.raises(Disconnected, match="taken_over"):
                await second.wait()
            await publisher.publish("live", "n", 3)
            await until(lambda: 3 in third.values)
    assert second.gaps == third.gaps == []


async def test_a_restarted_subscriber_skips_nothing_if_its_store_is_one_session_behind(
    cluster: Cluster, namespace: str, publisher: AsyncPublisher, proxy: Proxy, tmp_path: Path
) -> None:
    path = tmp_path / "position"
    options = {"urls": proxy.url, "subscriber": "mail", "store": FileStore(path)}
    async with Listener(cluster, namespace, **options) as first:
        await first.join("room")
        await until(lambda: first._inbox.handled.rooms.get("room") is not None)
        before_the_events = path.read_text()
        await publisher.publish("room", "n", 1)
        await first.expect(1)
        with proxy.offline():
            await cluster.end_sessions(namespace)
            await publisher.publish("room", "n", 2)
        await first.expect(1, 2)
    # A process leaves this position behind if it stops while its first handler is slow.
    path.write_text(before_the_events)
    async with Listener(cluster, namespace, **options) as second:
        await publisher.publish("room", "n", 3)
        await second.expect(1, 2, 3)
    assert second.room_gaps == []


async def test_a_subscribers_handled_loss_is_not_reported_again(namespace: str, tmp_path: Path) -> None:
    with running(tmp_path, 1, retention_count=5, subscriber_events=5) as node:
        await node.ready()
        async with Listener(node, namespace, subscriber="mail") as first:
            await first.join("live")
        async with node.publisher(namespace) as publisher:
            for number in range(20):
                await publisher.publish("live", "n", number)
            async with Listener(node, namespace, subscriber="mail") as second:
                await second.join("live")
                await until(lambda: second.gaps == [Gap("limit")])
            async with Listener(node, namespace, subscriber="mail") as third:
                await publisher.publish("live", "n", 20)
                await third.expect(20)
    assert third.gaps == []


async def test_an_expiring_token_is_renewed_on_the_open_connection(
    cluster: Cluster, namespace: str, proxy: Proxy
) -> None:
    calls: list[None] = []

    async def token() -> str:
        calls.append(None)
        if len(calls) == 2:
            raise OSError("the login service is down")
        return cluster.token(valid_s=14) if len(calls) == 1 else cluster.token(teams=["renewed"])

    async with Listener(cluster, namespace, urls=proxy.url, token=token) as client:
        await until(lambda: len(calls) == 3)
        await client.join("team:renewed")
    assert proxy.connections == 1


async def test_a_room_token_is_renewed_also_after_a_restart(
    cluster: Cluster, namespace: str, publisher: AsyncPublisher, tmp_path: Path
) -> None:
    grant = {"room": "dm", "allow": "history", "namespace": namespace}
    tokens: list[str] = []

    def room_token(_: str) -> str:
        # The first token has expired by the client's clock, but is within the node's leeway.
        tokens.append(
            cluster.token(3600 if tokens else 29, room_grant=grant, jti=f"{namespace}{len(tokens)}")
        )
        return tokens[-1]

    options: Any = {"room_token": room_token, "store": FileStore(tmp_path / "position")}
    for count in (2, 3):
        async with Listener(cluster, namespace, **options) as client:
            if count == 2:
                await client.join("dm")
            await until(lambda: len(tokens) == count)  # noqa: B023
            # The node handles a socket's requests in order.
            await client.publish("room", "after the renewal")
            await cluster.post("/v1/revoke", token=f"{namespace}{count - 2}")
            await publisher.publish("dm", "n", count)
            await client.expect(count)
        assert client.gaps == []


async def test_an_expired_token_costs_no_events(
    cluster: Cluster, namespace: str, publisher: AsyncPublisher
) -> None:
    short = cluster.token(valid_s=5)
    tokens = [short]

    def token() -> str:
        if not tokens:
            raise OSError("the login service is down")
        return tokens.pop()

    async with (
        Listener(cluster, namespace, token=token) as client,
        Listener(cluster, namespace, token=short) as fixed,
    ):
        with pytest.raises(Disconnected, match="token_expired"):
            await fixed.wait()
        await until(lambda: not client.connected)
        await publisher.publish(ALL, "n", 1)
        tokens += [cluster.token()] * 10
        await client.expect(1)
    assert client.gaps == []


async def test_a_revoked_token_is_replaced_once(cluster: Cluster, namespace: str) -> None:
    revoked = cluster.token(jti=namespace)
    await cluster.post("/v1/revoke", token=namespace)
    tokens = [cluster.token(), revoked]
    async with Listener(cluster, namespace, token=tokens.pop):
        assert not tokens
    with pytest.raises(Disconnected, match="token_revoked"):
        await Listener(cluster, namespace, token=lambda: revoked).__aenter__()


async def test_a_publish_whose_acknowledgement_is_lost_creates_one_event(
    cluster: Cluster, namespace: str, proxy: Proxy
) -> None:
    async with Listener(cluster, namespace, urls=proxy.url) as client:
        await client.join("room")
        proxy.cut_at = b'"ok":true'
        assert (await client.publish("room", "n", 1)).duplicate
        await client.publish("room", "n", 2)
        await client.expect(1, 2)


@pytest.mark.parametrize("code", ["forbidden", "token_invalid"])
async def test_a_rejected_retry_leaves_the_outcome_unknown(
    cluster: Cluster, namespace: str, proxy: Proxy, code: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("roomcast.client._withdrawal.RETRYING_S", 0.2)
    tokens = [cluster.token(teams=["red"])]
    async with Listener(cluster, namespace, urls=proxy.url, token=lambda: tokens[-1]) as client:
        tokens.append(cluster.token() if code == "forbidden" else "nonsense")
        proxy.cut_at = b'"ok":true'
        with pytest.raises(PublishError, match=f"^unknown_outcome.*{code}"):
            await client.publish("team:red", "n")
        if code == "token_invalid":
            with pytest.raises(Disconnected, match=code):
                await client.wait()


@pytest.mark.parametrize("replays", [False, True])
async def test_a_backend_can_backfill_a_joined_room(
    cluster: Cluster, namespace: str, publisher: AsyncPublisher, replays: bool
) -> None:
    first, old = [await publisher.publish("room", "n", value) for value in ("first", "old")]
    async with Listener(cluster, namespace) as client:
        await client.join("room", after=old.offset if replays else None)
        await publisher.publish("room", "n", 1)
        await cluster.post(
            "/v1/sockets-join", namespace=namespace, rooms=["room"], join=["room"], after=first.offset
        )
        await publisher.publish("room", "n", 2)
        await client.expect(1, "old", 2)
    assert client.gaps == []


async def test_a_room_continues_in_another_log_after_one_gap(
    cluster: Cluster, forgetful: Cluster, namespace: str, publisher: AsyncPublisher, proxy: Proxy
) -> None:
    async with forgetful.publisher(namespace) as other:
        foreign = await other.publish("room", "n", 0)
    async with Listener(cluster, namespace, urls=proxy.url) as client:
        await client.join("room", after=foreign.offset)
        with proxy.offline():
            await cluster.end_sessions(namespace)
            await publisher.publish("room", "n", 1)
        await until(lambda: Gap("unknown") in client.gaps)
        await client.publish("room", "n", 2)
        await client.expect(1, 2)
    assert client.room_gaps == [Gap("incomplete", ("room",))]


@pytest.mark.parametrize("together", [False, True])
async def test_a_quiet_room_has_no_gap_after_a_lost_session(
    forgetful: Cluster, namespace: str, monkeypatch: pytest.MonkeyPatch, together: bool
) -> None:
    monkeypatch.setattr("roomcast.client._session.ACK_TIMEOUT_S", DEADLINE_S)
    async with (
        forgetful.publisher(namespace) as publisher,
        Proxy(forgetful.ports) as proxy,
        Listener(forgetful, namespace, urls=proxy.url) as client,
    ):
        start = await publisher.publish("room", "start")
        for rooms in [["room", "room-quiet"]] if together else [["room"], ["room-quiet"]]:
            await client.join(rooms, after=start.offset)
        for number in range(10):
            await publisher.publish("room", "n", number)
            await client.expect(*range(number + 1))
            if not together:
                await until(lambda: not client._inbox.received.needs_bound)
        with proxy.offline():
            await forgetful.end_sessions(namespace)
            await publisher.publish("room-quiet", "n", 10)
        await client.expect(*range(11))
    assert client.gaps == [Gap("unknown")]


@pytest.mark.parametrize("subscriber", [None, "worker"])
async def test_joins_and_leaves_survive_a_restore(
    namespace: str, tmp_path: Path, subscriber: str | None
) -> None:
    options = {"store": FileStore(tmp_path / "position"), "subscriber": subscriber}
    with running(tmp_path, 1) as node:
        await node.ready()
        async with Listener(node, namespace, **options) as client:
            await client.join(["room", "room-left"])
            await client.publish("room", "n", 0)
            await client.expect(0)
            node.backup()
            await client.join("room-joined")
            await client.leave("room-left")
        await node.restore()
        rooms = ["room-left", "room-joined", "room"]
        async with node.publisher(namespace) as publisher:
            for room in rooms:
                await publisher.publish(room, "n", f"early {room}")
            async with Listener(node, namespace, **options) as restored:
                for room in rooms:
                    await publisher.publish(room, "n", room)
                await restored.expect("early room", "early room-joined", "room-joined", "room")
    assert restored.id == client.id
    assert restored.gaps == []


async def test_rejections_have_their_codes(cluster: Cluster, namespace: str) -> None:
    with pytest.raises(Disconnected, match="token_invalid"):
        await Listener(cluster, namespace, token="nonsense").__aenter__()
    async with Listener(cluster, namespace) as client:
        with pytest.raises(RoomcastError, match="forbidden"):
            await client.join("secret")
        assert not client.rooms
        with pytest.raises(RoomcastError, match="unknown_event"):
            await client.call("nothing")
        with pytest.raises(ValueError, match="at most 10"):
            await client.publish("room", "n", [b""] * 11)
        for size in (1_010_000, 1_200_000, 20_000_000):
            with pytest.raises(PublishError, match="too_large"):
                await client.publish("room", "n", "x" * size)
            assert client.connected
        await client.join("room")
        await cluster.end_sessions(namespace)
        with pytest.raises(Disconnected, match="server_disconnect"):
            await client.wait()


@pytest.mark.parametrize("text", ["", "[]", '{"format": 2}', '{"format": 1, "namespace": "/other"}'])
async def test_a_damaged_store_is_an_error(
    cluster: Cluster, namespace: str, tmp_path: Path, text: str
) -> None:
    (tmp_path / "position").write_text(text)
    with pytest.raises(ValueError, match=r"FileStore.* cannot be used"):
        await Listener(cluster, namespace, store=FileStore(tmp_path / "position")).__aenter__()


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"urls": "127.0.0.1:3000"}, "expected http://"),
        ({"urls": "http://127.0.0.1/chat"}, "has a path"),
        ({"urls": []}, "urls is empty"),
        ({"namespace": "chat"}, "leading slash"),
        ({"auth": {"pid": "x"}}, "which the client sets"),
        ({"on_gap": None}, "expected a function"),
        ({"timeout": 0}, "positive"),
    ],
)
def test_invalid_options_are_named(options: dict[str, Any], message: str) -> None:
    options = {"urls": "http://127.0.0.1", "on_gap": print, **options}
    with pytest.raises((TypeError, ValueError), match=message):
        Client(**options)
