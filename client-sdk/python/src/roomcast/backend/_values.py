"""The values that handlers receive, return and raise."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from http.cookies import SimpleCookie
from typing import Any, NotRequired, TypedDict

from .. import _payload
from .._proto import api_pb2 as api
from .._proto import backend_pb2 as protocol


class Refused(Exception):
    """A handler raises it to reject a client's request. An operation raises it if the node rejects it."""

    def __init__(self, code: str, message: str, *, retry_after: float | None = None) -> None:
        super().__init__(message)
        self.code = code
        self.retry_after = retry_after
        """The seconds to wait before a retry of the operation. Clients do not receive it."""


class Failed(Refused):
    """A failure that is not the application's decision, and is therefore never final for a client."""

    is_memory_full = False


class Joined(TypedDict):
    """The result of a join, in the form of the built-in handler's acknowledgement."""

    ok: bool
    offset: str
    complete: NotRequired[bool]


class Ack:
    """An acknowledgement with any number of arguments. Any other result of a handler is one argument."""

    def __init__(self, *args: object) -> None:
        self.args = args


@dataclass(frozen=True, kw_only=True)
class Handshake:
    """The request of a connecting client. Of repeated cookies or query parameters, the first counts."""

    namespace: str
    address: str
    """The client's IP:PORT."""
    headers: Mapping[str, str]
    """The names are in lower case."""
    cookies: Mapping[str, str]
    query: Mapping[str, str]
    claims: Mapping[str, Any]
    """The claims of the token that the node has verified. Empty for a client without such a token."""


def read_handshake(admit: protocol.Admit) -> Handshake:
    headers: dict[str, str] = {}
    for header in admit.handshake.headers:
        name, separator = header.name, "; " if header.name == "cookie" else ", "
        headers[name] = headers[name] + separator + header.value if name in headers else header.value
    cookies: dict[str, str] = {}
    # SimpleCookie's parser drops all cookies if one of them is unusual.
    for cookie in headers.get("cookie", "").split(";"):
        name, equals, value = cookie.partition("=")
        if equals:
            cookies.setdefault(name.strip(), SimpleCookie().value_decode(value.strip())[0])
    return Handshake(
        namespace=admit.namespace,
        address=admit.handshake.remote,
        headers=headers,
        cookies=cookies,
        query={pair.name: pair.value for pair in reversed(admit.handshake.query)},
        claims=json.loads(admit.claims or "{}"),
    )


def event(name: str, *args: object) -> api.Event:
    """Builds the event of an operation."""
    return api.Event(name=name, **_payload.encode(args))
