"""Calls the API port with the standard library's HTTP client.

Unlike gRPC, that client survives a fork, and gevent and eventlet make it cooperative.
"""

import http.client
import json
import ssl
from urllib.parse import urlsplit

from . import _retry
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


def response(opened: http.client.HTTPConnection) -> http.client.HTTPResponse:
    """Returns a response with the status 200, or raises."""
    if (received := opened.getresponse()).status == http.HTTPStatus.OK:
        return received
    with received:
        raise _rejection(received)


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
