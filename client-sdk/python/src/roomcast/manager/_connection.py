"""A connection to the API port that fails over between nodes."""

import http.client
import json
import logging
import math
import os
import random
import socket
import time
import weakref
from dataclasses import dataclass
from typing import Any

from .. import _http, _outage, _retry
from .._endpoints import Endpoints
from .._results import RoomcastError

SILENCE_MAX_S = 5
"""A node that is silent for longer counts as hung. An idle stream has a progress mark every 3 s."""
LATE_S = 3
"""Even on a busy machine, a sleeping thread wakes within this time."""
ERROR_LOG_INTERVAL_S = 30


@dataclass(frozen=True)
class Channel:
    """Where a manager's messages go, and how long it waits for the cluster."""

    endpoints: Endpoints
    namespace: str
    timeout: float | None

    def __post_init__(self) -> None:
        self.endpoints.require_ports()


class Connection:
    """One thread uses a connection at a time."""

    def __init__(self, channel: Channel, logger: logging.Logger, purpose: str) -> None:
        self.stopped = False
        """Ends the loop that uses this connection."""
        self._stall: RoomcastError | None = None
        self._is_down = False
        # A later retry shows that the process was frozen or idle, so the failures so far are outdated.
        self._retry_by = math.inf
        self._channel = channel
        self._logger = logger
        self._purpose = purpose
        self._nodes = random.sample(channel.endpoints.nodes, len(channel.endpoints.nodes))
        self._http: http.client.HTTPConnection | None = None
        self._socket: socket.socket | None = None
        self._failures: _outage.Failures | None = None
        self._used_at = self._next_error_at = 0.0
        self._delays = _retry.delays()
        _CONNECTIONS.add(self)

    @property
    def stall(self) -> RoomcastError | None:
        """The last failure, if the application's calls must not wait for the cluster."""
        return self._stall if time.monotonic() < self._retry_by else None

    @property
    def is_down(self) -> bool:
        """Whether even an exit must not wait: the cluster rejects this process, or the timeout has passed."""
        return self._is_down and self.stall is not None

    def post(self, path: str, body: object) -> Any:
        """Returns the JSON of a successful response, or raises."""
        return _http.result(self._send(path, body), self._channel.endpoints, self._nodes[0])

    def follow(self, path: str) -> http.client.HTTPResponse:
        """Returns an open event stream, or raises."""
        return _http.stream(self._send(path, None), self._channel.endpoints, self._nodes[0])

    def _send(self, path: str, body: object) -> http.client.HTTPConnection:
        endpoints, used_at = self._channel.endpoints, self._used_at
        if (now := time.monotonic()) >= self._retry_by:
            self._forget_failures()
        self._used_at, self._retry_by = now, math.inf
        endpoints.version.require()
        headers = _http.headers(endpoints)
        if not (self._http and _http.is_usable(self._http, used_at)):
            self.close()
            self._http = _http.connect(self._nodes[0], endpoints.tls, SILENCE_MAX_S)
        # After `Connection: close`, only the response would know the socket.
        self._socket = self._http.sock
        if body is None:
            self._http.request("GET", path, headers=headers)
        else:
            _http.post(self._http, path, json.dumps(body).encode(), headers)
        return self._http

    def succeeded(self) -> None:
        if self._failures:
            self._logger.info("roomcast: %s %s works again", self._purpose, self._channel.namespace)
            self._forget_failures()

    def _forget_failures(self) -> None:
        self._failures, self._stall, self._is_down, self._delays = None, None, False, _retry.delays()

    def failed(self, cause: Exception) -> RoomcastError:
        """Logs a failure, and selects the next node. The next request opens a new connection."""
        cause, mismatch = _http.failure("unavailable", cause), self._channel.endpoints.version.mismatch
        error = mismatch or _retry.from_node(self._nodes[0], cause)
        self.close()
        self._nodes.append(self._nodes.pop(0))
        now, level = time.monotonic(), logging.DEBUG
        if not (failures := self._failures):
            failures = self._failures = _outage.Failures(len(self._nodes), self._channel.timeout)
            failures.deadline -= min(now - self._used_at, SILENCE_MAX_S)
            level = logging.WARNING
        failures.add(cause)
        # One node's rejection is not final, because the nodes reload a token file at different times.
        is_rejected = error.code not in _retry.TEMPORARY and failures.has_tried_all
        self._is_down = is_rejected or mismatch is not None or now >= failures.deadline
        self._stall = error if self._is_down or failures.is_hopeless else None
        if self.stall and now >= self._next_error_at:
            self._next_error_at, level = now + ERROR_LOG_INTERVAL_S, logging.ERROR
        # The check of the version has logged its own error.
        if not self.stopped and not mismatch:
            text = "roomcast: %s %s failed and is retried: %s"
            self._logger.log(level, text, self._purpose, self._channel.namespace, error)
        return error

    def pause(self, error: RoomcastError) -> None:
        delay = _retry.pause(next(self._delays), error.retry_after)
        self._retry_by = time.monotonic() + delay + LATE_S
        time.sleep(delay)

    def close(self) -> None:
        if self._http:
            self._http.close()
            self._http = None

    __del__ = close

    def abandon(self) -> None:
        """Greenlets survive a fork. They must not read from the parent's socket, or write to it."""
        self.stopped = True
        if self._socket and self._socket.fileno() >= 0:
            with socket.socket() as unconnected:
                os.dup2(unconnected.fileno(), self._socket.fileno(), inheritable=False)


def _abandon_all() -> None:
    for connection in _CONNECTIONS:
        connection.abandon()


_CONNECTIONS: weakref.WeakSet[Connection] = weakref.WeakSet()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_abandon_all)
