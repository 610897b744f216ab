"""The publisher's retries, credentials and errors."""

import asyncio
import contextlib
import math
import os
import pickle
import ssl
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest
import trustme
from aiohttp import web

from cluster import DEADLINE_S, Cluster, running
from listener import Listener
from proxy import Proxy
from roomcast import ALL, AsyncPublisher, Published, Publisher, PublishError, RoomcastError, Tls
from roomcast._version import HEADER, NEEDED
from test_session import serving

# Like a prefork server, it creates the publisher at import and uses it in threads of its workers.
PREFORK = """
import multiprocessing.pool, sys, roomcast
publisher = roomcast.Publisher(sys.argv[3:], namespace=sys.argv[1], token=sys.argv[2])
def work(_):
    publish = lambda n: publisher.publish("room", "n", n, key=str(n))
    return multiprocessing.pool.ThreadPool(4).map(publish, range(20))
with multiprocessing.get_context("fork").Pool(3) as pool:
    results = sum(pool.map(work, range(3)), [])
print(len({each.offset for each in results}), sum(each.duplicate for each in results))
"""


async def test_a_lost_response_creates_no_second_event(cluster: Cluster, namespace: str) -> None:
    async with (
        Proxy(cluster.api_ports) as proxy,
        AsyncPublisher(proxy.address, namespace=namespace, token=cluster.api_token) as publisher,
    ):
        epoch = (await publisher.publish("room", "n", 1)).offset.split(".")[0].encode()
        proxy.cut_at = epoch
        assert (await publisher.publish("room", "n", 2)).duplicate
        with Publisher(proxy.address, namespace=namespace, token=cluster.api_token) as blocking:
            proxy.cut_at = epoch
            assert (await asyncio.to_thread(blocking.publish, "room", "n", 3)).duplicate


async def test_a_rejected_retry_leaves_the_outcome_unknown(cluster: Cluster, namespace: str) -> None:
    tokens: list[str] = []
    async with (
        Proxy(cluster.api_ports) as proxy,
        AsyncPublisher(
            proxy.address,
            namespace=namespace,
            token=lambda: tokens[0] if tokens and not proxy.cut_at else cluster.api_token,
        ) as publisher,
    ):
        proxy.cut_at = (await publisher.publish("room", "n", 1)).offset.split(".")[0].encode()
        tokens.append("outdated")
        with pytest.raises(PublishError, match=r"^unknown_outcome.*unauthenticated") as failure:
            await publisher.publish("room", "n", 2)
        tokens.clear()
        assert (await publisher.publish("room", "n", 2, key=failure.value.key)).duplicate


def test_forked_workers_and_their_threads_share_a_publisher(cluster: Cluster, namespace: str) -> None:
    command = [sys.executable, "-c", PREFORK, namespace, cluster.api_token, *cluster.apis]
    assert subprocess.check_output(command, text=True, timeout=DEADLINE_S) == "20 40\n"


async def test_a_silent_node_is_skipped(
    cluster: Cluster, namespace: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("random.choice", lambda nodes: nodes[0])
    async with Proxy(cluster.api_ports) as proxy:
        with proxy.offline():
            with pytest.raises(PublishError, match="unknown_outcome") as failure:
                async with AsyncPublisher(proxy.address, token=cluster.api_token, timeout=0.2) as publisher:
                    await publisher.publish("room", "n")
            # Celery sends exceptions between processes.
            assert vars(pickle.loads(pickle.dumps(failure.value))) == vars(failure.value)
            nodes = [proxy.address, *cluster.apis]
            async with AsyncPublisher(
                nodes, namespace=namespace, token=cluster.api_token, attempt_timeout=1
            ) as publisher:
                assert (await publisher.publish("room", "n", key=failure.value.key)).offset


async def test_a_hung_connection_to_the_only_address_is_replaced(cluster: Cluster, namespace: str) -> None:
    options: Any = {"namespace": namespace, "token": cluster.api_token, "timeout": 50}
    async with Proxy(cluster.api_ports) as proxy, AsyncPublisher(proxy.address, **options) as publisher:
        with Publisher(proxy.address, **options) as blocking:
            for _ in range(2):
                in_thread = asyncio.to_thread(blocking.publish, "room", "n")
                await asyncio.gather(publisher.publish("room", "n"), in_thread)
                proxy.hang()


def test_a_publish_blocks_no_other_greenlet(cluster: Cluster, namespace: str) -> None:
    worker = str(Path(__file__).with_name("green_worker.py"))
    library = os.environ.get("GREEN_LIBRARY", "gevent")
    command = [sys.executable, worker, library, str(cluster.api_ports[0]), namespace, cluster.api_token]
    output = subprocess.check_output(command, text=True, timeout=DEADLINE_S)
    assert output.split() == ["50", "key_reused", "too_large", "too_large"]
    with Publisher(cluster.apis, namespace=namespace, token=cluster.api_token) as publisher:
        assert publisher.publish(ALL, "n", {"я": [1.5, b"\xff"]}, exclude="room", key="both").duplicate


@contextlib.asynccontextmanager
async def http_node(respond: Callable[[Any], Awaitable[str | dict[str, Any] | None]]) -> AsyncIterator[str]:
    """Yields the address. `respond` takes a publish, and returns an error, its code, or None."""

    async def outcome(publish: object) -> dict[str, object]:
        if error := await respond(publish):
            fields = {"code": error} if isinstance(error, str) else error
            return {"ok": False, "error": {"message": "failed", **fields}}
        return {"ok": True, "offset": "e.1.0", "duplicate": False}

    async def publish(request: web.Request) -> web.Response:
        body = await outcome(await request.json())
        return web.json_response(body, status=200 if body["ok"] else 503, headers={HEADER: NEEDED})

    async def batch(request: web.Request) -> web.Response:
        outcomes = await asyncio.gather(*map(outcome, (await request.json())["publishes"]))
        return web.json_response({"ok": True, "outcomes": outcomes}, headers={HEADER: NEEDED})

    routes = [web.post("/v1/publish", publish), web.post("/v1/publish-batch", batch)]
    node = SimpleNamespace(attach=lambda app: app.add_routes(routes), shutdown=lambda: asyncio.sleep(0))
    async with serving(node) as url:
        yield url.removeprefix("http://")


async def test_a_retry_just_before_the_timeout_keeps_a_rejection_certain(monkeypatch: Any) -> None:
    async def reject(_: object) -> str:
        await asyncio.sleep(0.02)
        return "overloaded"

    async with http_node(reject) as node, AsyncPublisher(node, timeout=2) as publisher:
        ends_at = time.monotonic() + 2
        monkeypatch.setattr("roomcast._retry.pause", lambda *_: max(ends_at - time.monotonic() - 0.005, 1e-2))
        with pytest.raises(PublishError) as raised:
            await publisher.publish("a", "n")
    assert raised.value.code == "overloaded"


def test_the_steps_of_an_attempt_share_the_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    clock, opened = Mock(), Mock()
    clock.monotonic.return_value = 0

    def take_4_seconds(*_: object) -> Mock:
        clock.monotonic.return_value += 4
        return opened

    for module in ("publisher", "_pool", "_outage"):
        monkeypatch.setattr(f"roomcast.{module}.time", clock)
    monkeypatch.setattr("roomcast._http.connect", take_4_seconds)
    monkeypatch.setattr("roomcast._http.post", take_4_seconds)
    monkeypatch.setattr("roomcast._http.result", lambda *_: {"offset": "e.1.0"})
    Publisher("127.0.0.1:1", timeout=10, attempt_timeout=5).publish("room", "n")
    assert [call.args[0] for call in opened.sock.settimeout.call_args_list] == [5, 2]


@pytest.mark.parametrize("kind", [Publisher, AsyncPublisher])
async def test_a_retry_states_its_age_only_after_an_unknown_outcome(kind: Any) -> None:
    codes = ["key_expired", "overloaded", "unknown_outcome", "overloaded"]
    ages: list[int] = []

    async def reject(request: Any) -> str:
        ages.append(request.get("age_ms", 0))
        return codes.pop()

    async def publish(node: str) -> None:
        if kind is AsyncPublisher:
            async with kind(node, timeout=DEADLINE_S) as publisher:
                await publisher.publish("a", "n")
        else:
            with kind(node, timeout=DEADLINE_S) as publisher:
                await asyncio.to_thread(publisher.publish, "a", "n")

    async with http_node(reject) as node:
        with pytest.raises(PublishError, match=r"^unknown_outcome.*key_expired"):
            await publish(node)
    assert 0 == ages[0] == ages[1] < ages[2] < ages[3]


async def test_text_is_sent_as_utf_8(cluster: Cluster, namespace: str, publisher: AsyncPublisher) -> None:
    text = "я" * 200_000 + "😀\\\ud83d"
    async with Listener(cluster, namespace) as client:
        await client.join("room")
        await publisher.publish("room", "n", text)
        await client.publish("room", "n", [text])
        # The node replaces a client's lone surrogate, which some libraries cannot receive.
        await client.expect(text, [text.replace("\ud83d", "\ufffd")])


async def test_numbers_that_json_lacks_become_null(
    cluster: Cluster, namespace: str, publisher: AsyncPublisher
) -> None:
    text = 'NaN \\", -Infinity'
    sent, expected = [math.nan, text, {"NaN": math.inf}, -math.inf], [None, text, {"NaN": None}, None]
    async with Listener(cluster, namespace) as client:
        await client.join("room")
        await publisher.publish("room", "n", sent)
        await client.publish("room", "n", sent)
        await client.expect(expected, expected)


def test_permanent_failures_are_raised(cluster: Cluster, namespace: str) -> None:
    with Publisher(cluster.apis, namespace=namespace, token=cluster.api_token) as publisher:
        first = publisher.publish("room", "n", 1, key="k")
        assert publisher.publish("room", "n", 1, key="k") == Published(first.offset, duplicate=True)
        with pytest.raises(PublishError, match="key_reused"):
            publisher.publish("room", "n", 2, key="k")
        for size in (2 << 20, 9 << 20):
            with pytest.raises(PublishError, match="too_large"):
                publisher.publish("room", "n", bytes(size))
        with pytest.raises(ValueError, match="rooms is empty"):
            publisher.publish([], "n")
        with pytest.raises(TypeError, match="contains a set"):
            publisher.publish("room", "n", {1})


def test_the_token_file_can_be_rotated(
    cluster: Cluster, namespace: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "token"
    monkeypatch.setenv("ROOMCAST_API_TOKEN_FILE", str(file))
    with Publisher(cluster.apis, namespace=namespace) as publisher:
        file.write_text("outdated")
        with pytest.raises(PublishError, match="unauthenticated"):
            publisher.publish("room", "n")
        file.write_text(f"# a comment\r\n\r\nshop publish {cluster.api_token}\r\n", encoding="utf-8-sig")
        assert publisher.publish("room", "n").offset


async def test_tls_verifies_the_node(namespace: str, tmp_path: Path) -> None:
    authority, ca_file = trustme.CA(), tmp_path / "ca.pem"
    authority.cert_pem.write_to_path(ca_file)
    certificate = authority.issue_cert("127.0.0.1")
    certificate.cert_chain_pems[0].write_to_path(tmp_path / "cert")
    certificate.private_key_pem.write_to_path(tmp_path / "key")
    flags = [f"--{port}-tls-{part}-file={part}" for port in ("api", "client") for part in ("cert", "key")]
    with running(tmp_path, 1, *flags) as node:
        node.urls = [url.replace("http", "https") for url in node.urls]
        await node.ready()
        async with (
            Listener(node, namespace, ssl_context=ssl.create_default_context(cafile=ca_file)) as client,
            AsyncPublisher(
                node.apis, namespace=namespace, token=node.api_token, tls=Tls(ca_file)
            ) as publisher,
        ):
            await client.join("room")
            await publisher.publish("room", "n", 1)
            await publisher.publish("room", "n", "excluded", exclude=str(client.id))
            url, tls = f"https://{node.apis[0]}", Tls(ca_data=ca_file.read_text())
            with Publisher(url, namespace=namespace, token=node.api_token, tls=tls) as blocking:
                blocking.publish("room", "n", 2)
            await client.expect(1, 2)
        with pytest.raises(PublishError, match=r"^unavailable.*certificate verify failed"):
            Publisher(url, token=node.api_token).publish("room", "n")
        # The node does not read the body, so one attempt in 400 sees a reset instead of the TLS alert.
        for _ in range(4):
            with pytest.raises(PublishError) as failed:
                Publisher(node.apis, token=node.api_token).publish("room", "n")
            if failed.value.code != "unknown_outcome":
                break
        failed.match(r"^unavailable.*may need TLS")
        with pytest.raises(RoomcastError, match=r"^unavailable.*certificate verify failed"):
            await asyncio.wait_for(Listener(node, namespace, timeout=3600).__aenter__(), DEADLINE_S)
