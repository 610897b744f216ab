"""Calls the API port with the standard library's HTTP client.

Unlike gRPC, that client survives a fork, and gevent and eventlet make it cooperative.
"""

import http.client
import json
import ssl
from typing import Any
from urllib.parse import urlsplit

from . import _retry, _version
from ._grpc import Endpoints, Tls
from ._outage import Unreachable
from ._results import RoomcastError

IDLE_MAX_S = 20
"""A connection that was unused for longer is replaced, because the node or a firewall may have dropped it."""
RESPONSE_BYTES_MAX = 64 << 10

_PERMANENT = {400: "invalid", 401: "unauthenticated", 403: "forbidden", 404: "not_found", 413: "too_large"}


class NotFromNode(Unreachable):
    """A proxy or another service has responded, without a node's error body."""


def is_host_and_port(node: str) -> bool:
    try:
        address = urlsplit(f"//{node}")
        return bool(address.netloc == node and address.hostname and address.port)
    except ValueError:
        return False


def connection(node: str, tls: Tls | None, timeout: float) -> http.client.HTTPConnection:
    if not tls:
        return http.client.HTTPConnection(node, timeout=timeout)
    context = ssl.create_default_context(cafile=tls.ca_file)
    # Python 3.13 rejects a CA without `keyUsage`, which gRPC and the nodes accept.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return http.client.HTTPSConnection(node, timeout=timeout, context=context)


def headers(endpoints: Endpoints) -> dict[str, str]:
    return {"content-type": "application/json", **dict(endpoints.metadata())}


def result(opened: http.client.HTTPConnection, endpoints: Endpoints, node: str) -> Any:
    """Returns the JSON of a response with the status 200, or raises."""
    with _successful(opened, endpoints, node) as received:
        body = json.loads(received.read(RESPONSE_BYTES_MAX))
    if isinstance(body, dict) and body.get("ok") is True:
        endpoints.version.note(node, received.getheader(_version.HEADER))
    return body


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
        kind, code = NotFromNode, _PERMANENT.get(received.status, "unknown_outcome")
        message = f"HTTP status {received.status}; expected a response from a node's API port"
    # The next node need not be unavailable too.
    return kind(code, message, retry_after=None if code == "unavailable" else retry_after, reason=reason)
