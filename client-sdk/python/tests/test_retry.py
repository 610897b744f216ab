"""Retry times and outcomes, against mock servers."""

import asyncio
import contextlib
import pickle
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
import socketio
from aiohttp import web

from cluster import DEADLINE_S
from roomcast import AsyncPublisher, Client, Publisher, PublishError, RoomcastError, _retry
from roomcast._http import NotFromNode
from roomcast._proto import backend_pb2 as protocol
from roomcast._version import NEEDED
from roomcast.backend._operations import Operations
from roomcast.backend._values import Failed
from test_publisher import http_node
from test_session import serving

TIMEOUT_S = 5000


@pytest.fixture
def pauses(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Records and skips long sleeps."""
    skipped: list[float] = []
    real = asyncio.sleep

    async def sleep(delay: float) -> None:
        if delay > 500:
            skipped.append(delay)
        await real(0 if delay > 500 else delay)

    monkeypatch.setattr("asyncio.sleep", sleep)
    monkeypatch.setattr("random.uniform", lambda low, high: (low + high) / 2)
    return skipped


@pytest.mark.parametrize("value", [None, "", "soon", -1, True, float("inf"), 10**400])
def test_an_invalid_retry_time_is_ignored(value: object) -> None:
    assert _retry.seconds(value) is None


async def test_a_publisher_waits_for_the_retry_time_within_its_timeout(pauses: list[float]) -> None:
    respond = AsyncMock(
        side_effect=[{"code": "overloaded", "retry_after_ms": ms} for ms in (10**6, 6 * 10**6)]
    )
    async with http_node(respond) as node:
        publisher = AsyncPublisher(node, timeout=TIMEOUT_S, attempt_timeout=DEADLINE_S)
        with pytest.raises(PublishError, match=r"^overloaded") as raised:
            await asyncio.wait_for(publisher.publish("room", "n"), DEADLINE_S)
    assert (pauses, pickle.loads(pickle.dumps(raised.value)).retry_after) == ([1250], 6000)


@pytest.mark.parametrize("status", [429, 503])
async def test_a_client_waits_for_the_retry_times_of_handshakes_and_requests(
    pauses: list[float], status: int
) -> None:
    server = socketio.AsyncServer(async_mode="aiohttp", always_connect=True)
    rejections = [web.Response(status=status, headers={"retry-after": "2000"})]
    errors = [{"code": "overloaded", "retry_after_ms": ms} for ms in (1_000_000, 6_000_000)]

    async def handle(request: web.Request) -> Any:
        return rejections.pop() if rejections else await server.handle_request(request)

    async def connect(sid: str, *_: object) -> None:
        session = {"id": "id", "pid": "pid", "recovered": False, "reason": "new", "version": NEEDED}
        await server.emit("roomcast:session", (session, {"resume": "e.7.0"}), to=sid)

    server.on("connect", connect)
    server.on("publish", lambda *_: {"ok": False, "error": errors.pop(0)})
    node = SimpleNamespace(
        attach=lambda app: app.router.add_get("/socket.io/", handle), shutdown=server.shutdown
    )
    async with (
        asyncio.timeout(DEADLINE_S),
        serving(node) as url,
        Client(url, on_gap=print, timeout=TIMEOUT_S) as client,
    ):
        with pytest.raises(RoomcastError, match=r"^overloaded") as raised:
            await client.publish("room", "n")
    assert (pauses, raised.value.retry_after) == ([pytest.approx(2500, abs=DEADLINE_S), 1250], 6000)


@pytest.mark.parametrize("kind", [Publisher, AsyncPublisher])
@pytest.mark.parametrize("code", ["unknown_outcome", "unavailable"])
async def test_a_failing_token_function_does_not_hide_an_unknown_outcome(
    monkeypatch: pytest.MonkeyPatch, kind: Any, code: str
) -> None:
    monkeypatch.setattr("roomcast._pool.Pool.post", Mock(side_effect=RoomcastError(code, "no leader")))
    cause = OSError("no token")
    publisher = kind("127.0.0.1:1", token=Mock(side_effect=["token", cause]), timeout=TIMEOUT_S)
    with pytest.raises((PublishError, OSError)) as raised:
        await publisher.publish("room", "n", key="key")
    if code == "unavailable":
        assert raised.value is cause
    else:
        assert isinstance(raised.value, PublishError)
        assert (raised.value.code, raised.value.key, raised.value.__cause__) == (code, "key", cause)


@pytest.mark.parametrize(("first", "last"), [("unknown_outcome",) * 2, ("invalid", "unavailable")])
async def test_an_operation_that_needs_its_call_keeps_an_unknown_outcome(
    monkeypatch: pytest.MonkeyPatch, first: str, last: str
) -> None:
    link = Mock(loop=None)
    link.calls.running = {1: Mock(stream=link.stream, namespace="")}
    monkeypatch.setattr(Operations, "_attempt", AsyncMock(side_effect=Failed(first, "the call is not open")))
    with pytest.raises(Failed) as raised:
        await Operations(link).run(protocol.Operation(call=1, disconnect={}))
    assert raised.value.code == last


@pytest.mark.parametrize(
    ("error", "changes"),
    [
        *((RoomcastError(code, ""), False) for code in ("invalid", "forbidden", "too_large", "key_reused")),
        (RoomcastError("overloaded", "", reason="memory_full"), False),
        (NotFromNode("too_large", ""), False),
        *((RoomcastError(code, ""), True) for code in ("unavailable", "overloaded", "internal")),
        (NotFromNode("not_found", ""), True),
    ],
)
def test_a_publisher_changes_its_node_only_if_another_node_can_help(
    monkeypatch: pytest.MonkeyPatch, error: RoomcastError, changes: bool
) -> None:
    post = Mock(side_effect=[error, *[{"offset": "e.1.0"}] * 2])
    monkeypatch.setattr("roomcast._pool.Pool.post", post)
    publisher = Publisher("127.0.0.1:1,127.0.0.1:2", token="token", timeout=TIMEOUT_S)
    with contextlib.suppress(PublishError):
        publisher.publish("room", "n")
    publisher.publish("room", "n")
    assert len({call.args[0] for call in post.call_args_list}) == 1 + changes
