"""Concurrent calls of an `AsyncPublisher` share requests, but no failures."""

import asyncio
import json
import threading
from collections.abc import Awaitable, Iterable
from contextvars import ContextVar
from pathlib import Path
from typing import Any

import pytest

from cluster import DEADLINE_S, Cluster, until
from listener import Listener
from nginx import nginx
from proxy import Proxy
from roomcast import AsyncPublisher, Published
from roomcast._batches import BATCH_BYTES_MAX, RUNNING_MAX
from roomcast._pool import Pool
from test_publisher import http_node


class Requests:
    """Records the requests, and holds them until `gather` has queued all of its calls."""

    def __init__(self) -> None:
        self.sent: list[tuple[list[Any], dict[str, str]]] = []
        self.proceed = threading.Event()
        self.proceed.set()

    async def gather(self, calls: Iterable[Awaitable[object]]) -> list[Any]:
        self.proceed.clear()
        results = asyncio.gather(*calls, return_exceptions=True)
        await asyncio.sleep(0)
        self.proceed.set()
        return await results


@pytest.fixture
def requests(monkeypatch: pytest.MonkeyPatch) -> Requests:
    recorded, real = Requests(), Pool.post

    def post(pool: Pool, node: str, body: bytes, path: str, headers: dict[str, str], timeout: Any) -> Any:
        request = json.loads(body)
        assert "publishes" not in request or len(body) < BATCH_BYTES_MAX + 200
        recorded.sent.append((request.get("publishes", [request]), headers))
        assert recorded.proceed.wait(DEADLINE_S)
        return real(pool, node, body, path, headers, timeout)

    monkeypatch.setattr(Pool, "post", post)
    return recorded


def codes(results: list[Any]) -> list[str | None]:
    return [None if isinstance(each, Published) else each.code for each in results]


def in_log_order(values: Iterable[int], results: list[Published]) -> list[int]:
    positions = ([int(part, 36) for part in each.offset.split(".")[1:]] for each in results)
    return [value for _, value in sorted(zip(positions, values, strict=True))]


async def test_each_call_of_a_batch_has_its_own_offset_or_error(
    cluster: Cluster, namespace: str, publisher: AsyncPublisher, requests: Requests
) -> None:
    await publisher.publish("other", "n", key="used")
    async with Listener(cluster, namespace, rooms=["room"]) as client:
        calls = [publisher.publish("room", "n", number, key=number) for number in range(300)]
        calls.insert(150, publisher.publish("room", "n", "changed", key="used"))
        results = await requests.gather(calls)
        assert codes(results) == [None] * 150 + ["key_reused"] + [None] * 150
        assert len(requests.sent) < 20
        del results[150]
        await client.expect(*in_log_order(range(300), results))


async def test_a_lost_response_to_a_batch_creates_no_second_event(
    cluster: Cluster, namespace: str, requests: Requests
) -> None:
    async with (
        Listener(cluster, namespace, rooms=["room"]) as client,
        Proxy(cluster.api_ports) as proxy,
        AsyncPublisher(proxy.address, namespace=namespace, token=cluster.api_token) as publisher,
    ):
        proxy.cut_at = b'"outcomes"'
        results = await requests.gather(publisher.publish("room", "n", number) for number in range(20))
        retries = [events[0] for events, _ in requests.sent if events[0].get("age_ms")]
        assert sum(each.duplicate for each in results) == len(retries) == 20 - RUNNING_MAX
        await publisher.publish("room", "n", 20)
        await until(lambda: 20 in client.values)
        assert sorted(client.values) == list(range(21))


@pytest.mark.parametrize(
    "directives", ["client_max_body_size 2k;", "location = /v1/publish-batch { return 404; }"]
)
async def test_a_proxy_that_rejects_batches_fails_no_call(
    cluster: Cluster, namespace: str, tmp_path: Path, requests: Requests, directives: str
) -> None:
    async with (
        nginx(tmp_path, cluster.apis[0], directives) as url,
        AsyncPublisher(url, namespace=namespace, token=cluster.api_token, timeout=DEADLINE_S) as publisher,
    ):
        results = await requests.gather(publisher.publish("room", "n", number) for number in range(50))
    assert codes(results) == [None] * 50
    assert sorted(len(events) for events, _ in requests.sent) == [1] * 50 + [50 - RUNNING_MAX]


async def test_an_unknown_outcome_within_a_batch_stays_unknown(requests: Requests) -> None:
    errors = {10: ["unknown_outcome", "forbidden"], 11: ["unavailable", "forbidden"], 12: ["overloaded"]}

    async def respond(request: Any) -> str | None:
        left = errors.get(request["args"][0])
        return left.pop(0) if left else None

    async with http_node(respond) as node, AsyncPublisher(node, timeout=DEADLINE_S) as publisher:
        results = await requests.gather(publisher.publish("room", "n", number) for number in range(14))
    assert codes(results) == [None] * 10 + ["unknown_outcome", "forbidden", None, None]


async def test_a_batch_has_one_token_and_no_cancelled_call(requests: Requests) -> None:
    token = ContextVar[str]("token")

    async def respond(_: object) -> None:
        pass

    async def publish(name: str) -> object:
        token.set(name)
        return await publisher.publish("room", name)

    async with http_node(respond) as node, AsyncPublisher(node, token=token.get) as publisher:
        requests.proceed.clear()
        calls = [asyncio.create_task(publish(name)) for name in "a" * 10 + "b" * 10]
        await asyncio.sleep(0)
        calls[-1].cancel()
        await asyncio.wait(calls[-1:])
        requests.proceed.set()
        await asyncio.gather(*calls[:-1])
    sent = [(each["event"], headers["authorization"]) for events, headers in requests.sent for each in events]
    assert sorted(sent) == [("a", "Bearer a")] * 10 + [("b", "Bearer b")] * 9
