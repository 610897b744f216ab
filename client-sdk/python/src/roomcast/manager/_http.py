"""A connection to the API port that fails over between nodes.

It uses the standard library's HTTP client. Unlike gRPC, that client survives a fork, and gevent and eventlet
make it cooperative.
"""

import http.client
import json
import logging
import os
import random
import socket
import ssl
import time
import weakref
from dataclasses import dataclass
from urllib.parse import urlsplit

from .. import _retry
from .._grpc import Endpoints, Tls
from .._results import RoomcastError

SILENCE_MAX_S = 5
"""A node that is silent for longer counts as hung. An idle stream has a progress mark every 3 s."""
IDLE_MAX_S = 20
"""A connection that was unused for longer is replaced, because the node or a firewall may have dropped it."""
ERROR_LOG_INTERVAL_S = 30
RESPONSE_BYTES_MAX = 64 << 10

# The permanent failures that a proxy or another service reports, without a node's error body.
_CODES = {400: "invalid", 401: "unauthenticated", 403: "forbidden", 404: "not_found", 413: "too_large"}


@dataclass(frozen=True)
class Channel:
    """Where a manager's messages go, and how long it waits for the cluster."""

    endpoints: Endpoints
    tls: Tls | None
    namespace: str
    timeout: float

    def __post_init__(self) -> None:
        for node in self.endpoints.nodes:
            try:
                address = urlsplit(f"//{node}")
                is_valid = address.netloc == node and address.hostname and address.port
            except ValueError:
                is_valid = False
            if not is_valid:
                raise ValueError(f"a node is {node!r}; expected the HOST:PORT of its API port")


class Connection:
    """One thread uses a connection at a time."""

    def __init__(self, channel: Channel, logger: logging.Logger, purpose: str) -> None:
        self.stopped = False
        """Ends the loop that uses this connection."""
        self.is_down = False
        """Whether the cluster rejects this process, or attempts have failed for the channel's `timeout`."""
        self._channel = channel
        self._logger = logger
        self._purpose = purpose
        self._nodes = random.sample(channel.endpoints.nodes, len(channel.endpoints.nodes))
        self._http: http.client.HTTPConnection | None = None
        self._used_at = self._next_error_at = 0.0
        self._failing_since: float | None = None
        self._delays = _retry.delays()
        _CONNECTIONS.add(self)

    def request(self, path: str, body: object = None) -> http.client.HTTPResponse:
        """Returns a response with the status 200, or raises."""
        if time.monotonic() - self._used_at > IDLE_MAX_S:
            self.close()
        self._used_at = time.monotonic()
        self._http = self._http or self._open()
        headers = {"content-type": "application/json", **dict(self._channel.endpoints.metadata())}
        if body is None:
            self._http.request("GET", path, headers=headers)
        else:
            self._http.request("POST", path, json.dumps(body).encode(), headers)
        response = self._http.getresponse()
        if response.status != http.HTTPStatus.OK:
            with response:
                raise _rejection(response)
        return response

    def succeeded(self) -> None:
        if self._failing_since is not None:
            self._logger.info("roomcast: %s %s works again", self._purpose, self._channel.namespace)
            self._failing_since, self.is_down, self._delays = None, False, _retry.delays()

    def failed(self, cause: Exception) -> RoomcastError:
        """Logs a failure, and selects the next node. The next request opens a new connection."""
        if not isinstance(cause, RoomcastError):
            cause = RoomcastError("unavailable", f"{type(cause).__name__}: {cause}")
        error = RoomcastError(cause.code, f"{self._nodes[0]}: {cause.message}", retry_after=cause.retry_after)
        self.close()
        self._nodes.append(self._nodes.pop(0))
        now, level = time.monotonic(), logging.DEBUG
        if self._failing_since is None:
            self._failing_since, level = now, logging.WARNING
        self.is_down = (
            error.code not in _retry.TEMPORARY or now - self._failing_since >= self._channel.timeout
        )
        if self.is_down and now >= self._next_error_at:
            self._next_error_at, level = now + ERROR_LOG_INTERVAL_S, logging.ERROR
        if not self.stopped:
            text = "roomcast: %s %s failed and is retried: %s"
            self._logger.log(level, text, self._purpose, self._channel.namespace, error)
        return error

    def pause(self, error: RoomcastError) -> None:
        time.sleep(_retry.pause(next(self._delays), error.retry_after))

    def close(self) -> None:
        if self._http:
            self._http.close()
            self._http = None

    __del__ = close

    def abandon(self) -> None:
        """Greenlets survive a fork. They must not read from the parent's socket, or write to it."""
        self.stopped = True
        if self._http and self._http.sock and self._http.sock.fileno() >= 0:
            with socket.socket() as unconnected:
                os.dup2(unconnected.fileno(), self._http.sock.fileno(), inheritable=False)

    def _open(self) -> http.client.HTTPConnection:
        if tls := self._channel.tls:
            context = ssl.create_default_context(cafile=tls.ca_file)
            return http.client.HTTPSConnection(self._nodes[0], timeout=SILENCE_MAX_S, context=context)
        return http.client.HTTPConnection(self._nodes[0], timeout=SILENCE_MAX_S)


def _rejection(response: http.client.HTTPResponse) -> RoomcastError:
    retry_after = _retry.seconds(response.getheader("retry-after"), per_second=1)
    try:
        error = json.loads(response.read(RESPONSE_BYTES_MAX))["error"]
        code, message = str(error["code"]), str(error["message"])
        retry_after = _retry.seconds(error.get("retry_after_ms")) or retry_after
    except (ValueError, LookupError, TypeError):
        code = _CODES.get(response.status, "unavailable")
        message = f"HTTP status {response.status}; expected a response from a node's API port"
    # The next node need not be unavailable too.
    return RoomcastError(code, message, retry_after=None if code == "unavailable" else retry_after)


def _abandon_all() -> None:
    for connection in _CONNECTIONS:
        connection.abandon()


_CONNECTIONS: weakref.WeakSet[Connection] = weakref.WeakSet()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_abandon_all)
