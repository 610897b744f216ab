"""Calls a node through the generated Python client. The arguments are the node's URL and an API token."""

import sys
from typing import TypeVar

from roomcast_client import AuthenticatedClient, models
from roomcast_client.api.default import emit_with_ack, get_event, history, members, publish, status

ABOVE_32_BITS = 1 << 40
T = TypeVar("T")


def expect(kind: type[T], response: object) -> T:
    assert isinstance(response, kind), response
    return response


url, token = sys.argv[1:]
api = AuthenticatedClient(url, token=token, httpx_args={"trust_env": False})

sender = models.OnBehalfOf(identity="bob")
line = models.Publish(namespace="/chat", rooms=["lobby"], event="line", args=["hello"], sender=sender)
offset = expect(str, expect(models.Published, publish.sync(client=api, body=line)).offset)

[event] = expect(models.History, history.sync(client=api, namespace="/chat", room="lobby", last=5)).events
assert event.args == ["hello"] and event.at > ABOVE_32_BITS, event
stored = expect(models.StoredEvent, get_event.sync(client=api, namespace="/chat", offset=offset))
assert stored.sender and stored.sender.identity == "bob", stored

[ann] = expect(models.Members, members.sync(client=api, namespace="/chat", room="lobby", away=True)).members
assert ann.identity == "ann" and ann.since > ABOVE_32_BITS, ann

question = models.EmitWithAck(namespace="/chat", rooms=["lobby"], event="echo", args=["hi"])
[answer] = expect(models.Answers, emit_with_ack.sync(client=api, body=question)).answers
assert answer.args == ["hi"], answer

node = expect(models.Status, status.sync(client=api, node=1))
assert node.node_id == 1 and node.feature_level, node

unknown = expect(models.Refused, status.sync(client=api, node=ABOVE_32_BITS))
assert str(ABOVE_32_BITS) in unknown.error.message, unknown
stranger = AuthenticatedClient(url, token="unknown", httpx_args={"trust_env": False})
assert expect(models.Refused, publish.sync(client=stranger, body=line)).error.code == "unauthenticated"
