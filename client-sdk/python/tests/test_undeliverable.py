"""No event ends the client, and an event that it cannot take is a gap."""

import random
from typing import Any

import pytest

from cluster import Cluster, until
from listener import Listener
from roomcast import AsyncPublisher, Gap
from roomcast.client import _socket

NOTICES = ["session", "disconnect", "reconnect", "gap", "left", "token_expiring"]
NAMES = ["n", "__disconnect_final", *(f"roomcast:{name}" for name in NOTICES)]
PORTABLE_VALUES = [None, "a.1.0", b"photo", {"rooms": ["room"]}, {"offset": None, "reason": "taken_over"}]
VALUES = [10**200, *PORTABLE_VALUES]


def nested(levels: int) -> Any:
    return [nested(levels - 1)] if levels else 1


@pytest.mark.parametrize("seed", range(3))
async def test_generated_events_and_pages_arrive(
    cluster: Cluster, namespace: str, publisher: AsyncPublisher, seed: int
) -> None:
    pick, client = random.Random(seed).choice, Listener(cluster, namespace)
    events = client.events
    client.on("*")(events.append)
    sender = Listener(cluster, namespace, token=cluster.token(data=nested(pick([1, 98, 125]))))
    offsets = []
    async with client, sender:
        await client.join("room")
        for _ in range(40):
            args = [pick(VALUES), nested(pick([0, 95, 98])), *range(pick([0, 300]))][: pick([0, 1, 500])]
            if pick([False, True]):
                offsets.append((await publisher.publish("room", pick(NAMES), *args)).offset)
            else:
                # A client may publish only events that every library can receive.
                portable = [pick(PORTABLE_VALUES), nested(pick([0, 58])), *range(pick([0, 95]))]
                offsets.append((await sender.publish("room", "n", *portable)).offset)
        await until(lambda: len(events) == len(offsets))
        page, read = {"offset": None, "more": True}, []
        while page["more"]:
            page = await client.call("history", "room", {"after": page["offset"]})
            read += [event["offset"] for event in page["events"]]
    assert ([event.offset for event in events], read, client.gaps) == (offsets, offsets, [])


@pytest.mark.parametrize("subscriber", [None, "jobs"])
async def test_an_event_beyond_a_limit_of_the_client_is_a_gap(
    cluster: Cluster,
    namespace: str,
    publisher: AsyncPublisher,
    monkeypatch: pytest.MonkeyPatch,
    subscriber: str | None,
) -> None:
    monkeypatch.setattr(_socket, "MESSAGE_BYTES_MAX", 10_000)
    async with Listener(cluster, namespace, subscriber=subscriber) as client:
        await client.join("room")
        client.gaps.clear()
        for value in (1, "x" * 20_000, 2):
            await publisher.publish("room", "n", value)
        await client.expect(1, 2)
    assert client.room_gaps == [Gap("undeliverable", ("room",))]
