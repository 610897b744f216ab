"""Addresses, credentials, names and values, in the forms in which applications have them."""

import datetime
import enum
import json
import uuid
from decimal import Decimal
from typing import Any

import pytest
import trustme

from cluster import Cluster
from listener import Listener
from roomcast import AsyncPublisher, Client, Publisher, Tls, _checks, _payload
from roomcast._endpoints import Endpoints, context
from test_backend import Application, serving

ID = uuid.UUID(int=1)
NOON = datetime.datetime(2030, 1, 2, 12, tzinfo=datetime.UTC)


class Status(enum.Enum):
    PAID = "paid"


@pytest.mark.parametrize(
    ("nodes", "expected", "has_tls"),
    [
        (" a:1, [::1]:2\n", ["a:1", "[::1]:2"], False),
        (["http://a:1/", "http://b"], ["a:1", "b:80"], False),
        (["HTTPS://a", "b:2"], ["a:443", "b:2"], True),
    ],
)
def test_an_address_keeps_its_meaning(nodes: Any, expected: list[str], has_tls: bool) -> None:
    endpoints = Endpoints(nodes, None, None)
    assert (endpoints.nodes, bool(endpoints.tls)) == (expected, has_tls)


@pytest.mark.parametrize(
    "nodes", ["a", "a:0", "a:b", "http://a:1/v1", "https://u:secret@a:1", "redis://a:1", "dns:///a:1"]
)
def test_any_other_address_is_an_error(nodes: str) -> None:
    with pytest.raises(ValueError, match="expected HOST:PORT") as raised:
        Publisher(nodes)
    assert "secret" not in str(raised.value)


def test_no_address_ignores_tls() -> None:
    for nodes, tls in (("http://a:1", Tls()), ("http://a:1,https://b:1", None)):
        with pytest.raises(ValueError, match="although TLS is enabled"):
            Publisher(nodes, tls=tls)


def test_a_client_takes_urls_with_commas() -> None:
    assert Client("http://a/?x=1,2, https://b", on_gap=print)._session._urls == [
        "http://a/?x=1,2",
        "https://b",
    ]


def test_a_ca_is_a_file_or_its_content() -> None:
    pem = trustme.CA().cert_pem.bytes().decode()
    for data in (pem, pem.encode("utf-8-sig"), pem.replace("\n", "\r\n"), pem.replace("\n", "\\n")):
        assert len(context(Tls(ca_data=data)).get_ca_certs()) == 1
    for data in ("", "ca.pem"):
        with pytest.raises(ValueError, match="ca_data contains no certificate"):
            Publisher("a:1", tls=Tls(ca_data=data))
    with pytest.raises(ValueError, match="the certificate itself in ca_data"):
        Tls(pem)


@pytest.mark.parametrize("wrong", [True, 1.5, b"room", object()])
def test_a_name_of_another_type_is_an_error(wrong: Any) -> None:
    with pytest.raises(TypeError, match=r"^key is"):
        _checks.key(wrong)
    with pytest.raises(TypeError, match=r"^rooms is"):
        _checks.names("rooms", wrong)


def test_the_function_default_precedes_the_usual_conversions() -> None:
    text, _ = _payload.detach([Decimal("1.50"), NOON], default=float)
    assert json.loads(text) == [1.5, "2030-01-02T12:00:00+00:00"]


async def test_the_values_of_a_database_row_are_sent(cluster: Cluster, namespace: str) -> None:
    row = [NOON, NOON.date(), Decimal("1.10"), ID, Status.PAID, memoryview(b"\0"), {1}]
    expected = ["2030-01-02T12:00:00+00:00", "2030-01-02", "1.10", str(ID), "paid", b"\0", [1]]
    options: Any = {"namespace": namespace, "token": cluster.api_token.encode(), "default": sorted}
    async with (
        Listener(cluster, namespace, token=cluster.token().encode(), default=sorted) as client,
        AsyncPublisher(f"http://{cluster.apis[0]}", **options) as publisher,
    ):
        await client.join("room")
        for key in (0, ID):
            await publisher.publish(["room", 7, ID], "n", row, key=key)
            assert (await publisher.publish(["room", "7", str(ID)], "n", row, key=str(key))).duplicate
        await client.publish("room", "n", row, key=1)
        await client.expect(expected, expected, expected)


async def test_a_backend_converts_identities_and_values(cluster: Cluster) -> None:
    class Rows(Application):
        async def admit(self, auth: Any) -> Any:
            return ID

        def json_default(self, value: Any) -> object:
            return sorted(value)

        async def connected(self, call: int, socket: Any) -> None:
            await self.emit(call, "n", [socket.identity, {1}])

        def on_row(self, *_: object) -> object:
            return [Decimal(1), {2}]

    async with (
        serving(cluster, f"http://{cluster.apis[0]}", Rows) as backend,
        Listener(cluster, backend.namespace) as client,
    ):
        assert await client.call("row") == ["1", [2]]
        await client.expect([str(ID), [1]])
