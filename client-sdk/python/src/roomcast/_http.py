"""Calls the API port with the standard library's HTTP client.

Unlike gRPC, that client survives a fork, and shows whether a request was sent. gevent and eventlet make it
cooperative.
"""

import contextlib
import http.client
import json
import ssl
import time
from typing import Any

from . import _retry, _version
from ._endpoints import Endpoints, Tls, context
from ._outage import Unreachable
from ._results import RoomcastError

IDLE_MAX_S = 20
"""A connection that was unused for longer is replaced, because the node or a firewall may have dropped it."""
BODY_BYTES_MAX = 8 << 20
"""No node accepts a larger request."""
RESPONSE_BYTES_MAX = 64 << 10

_EXPECTED = "expected a response from a node's API port"
# The codes of a proxy's responses. Any other status below 500 is `invalid`.
_CODES = {
    401: "unauthenticated",
    403: "forbidden",
    404: "not_found",
    408: "unavailable",
    413: "too_large",
    429: "rate_limited",
}


class NotFromNode(Unreachable):
    """A proxy or another service has responded, without a node's error body."""


def connect(node: str, tls: Tls | None, timeout: float) -> http.client.HTTPConnection:
    """Raises `unavailable`, because no request was sent."""
    try:
        if tls:
            opened: http.client.HTTPConnection = http.client.HTTPSConnection(
                node, timeout=timeout, context=context(tls)
            )
        else:
            opened = http.client.HTTPConnection(node, timeout=timeout)
        with contextlib.ExitStack() as cleanup:
            cleanup.callback(opened.close)
            opened.connect()
            cleanup.pop_all()
    except (OSError, ValueError) as error:
        raise failure("unavailable", error) from None
    return opened


def is_usable(opened: http.client.HTTPConnection, used_at: float) -> bool:
    """A request on a connection that its node has closed would fail with an unknown outcome."""
    if not opened.sock or time.monotonic() - used_at > IDLE_MAX_S:
        return False
    timeout = opened.sock.gettimeout()
    try:
        opened.sock.settimeout(0)
        opened.sock.recv(1)
    except (BlockingIOError, ssl.SSLWantReadError):
        opened.sock.settimeout(timeout)
        return True
    except OSError:
        pass
    return False


def post(opened: http.client.HTTPConnection, path: str, body: bytes, headers: dict[str, str]) -> None:
    """A node or a proxy rejects an oversized body without reading it, so its response is read anyway."""
    with contextlib.suppress(BrokenPipeError, ConnectionResetError, ssl.SSLEOFError):
        opened.request("POST", path, body, headers)


def headers(endpoints: Endpoints) -> dict[str, str]:
    return {"content-type": "application/json", **dict(endpoints.metadata())}


def result(opened: http.client.HTTPConnection, endpoints: Endpoints, node: str) -> Any:
    """Returns the JSON of a response with the status 200, or raises."""
    with _successful(opened, endpoints, node) as received:
        text = received.read(RESPONSE_BYTES_MAX)
    with contextlib.suppress(ValueError):
        if isinstance(body := json.loads(text), dict) and body.get("ok") is True:
            endpoints.version.note(node, received.getheader(_version.HEADER))
            return body
    raise NotFromNode("unknown_outcome", f"the response is {text[:40]!r}; {_EXPECTED}")


def stream(opened: http.client.HTTPConnection, endpoints: Endpoints, node: str) -> http.client.HTTPResponse:
    """Returns an open event stream, or raises."""
    received = _successful(opened, endpoints, node)
    if received.headers.get_content_type() == "text/event-stream":
        endpoints.version.note(node, received.getheader(_version.HEADER))
    if mismatch := endpoints.version.mismatch:
        received.close()
        raise mismatch
    return received


def _successful(
    opened: http.client.HTTPConnection, endpoints: Endpoints, node: str
) -> http.client.HTTPResponse:
    if (received := opened.getresponse()).status == http.HTTPStatus.OK:
        return received
    with received:
        rejection = _rejection(received)
    if not isinstance(rejection, NotFromNode):
        endpoints.version.note(node, received.getheader(_version.HEADER))
    raise rejection


def failure(code: str, cause: Exception) -> RoomcastError:
    """Converts an exception of a request. A silent node may only be slow."""
    if isinstance(cause, RoomcastError):
        return cause
    if type(cause) is http.client.BadStatusLine:
        # The peer has not understood the request.
        return Unreachable("unavailable", f"the response is not HTTP/1.1; {_EXPECTED}, which may need TLS")
    kind = RoomcastError if isinstance(cause, TimeoutError) else Unreachable
    return kind(code, f"{type(cause).__name__}: {cause}")


def _rejection(received: http.client.HTTPResponse) -> RoomcastError:
    retry_after, reason = _retry.seconds(received.getheader("retry-after"), per_second=1), None
    try:
        error = json.loads(received.read(RESPONSE_BYTES_MAX))["error"]
        kind, code, message = RoomcastError, str(error["code"]), str(error["message"])
        retry_after = _retry.seconds(error.get("retry_after_ms")) or retry_after
        reason = error.get("reason")
    except (ValueError, LookupError, TypeError):
        is_rejected = 300 <= received.status < 500
        kind, code = NotFromNode, _CODES.get(received.status, "invalid" if is_rejected else "unknown_outcome")
        message = f"HTTP status {received.status} {received.reason}; {_EXPECTED}"
    # The next node need not be unavailable too.
    return kind(code, message, retry_after=None if code == "unavailable" else retry_after, reason=reason)
