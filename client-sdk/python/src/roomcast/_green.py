"""Publishes over HTTP in a gevent or eventlet worker, where a gRPC call would stall all greenlets.

Native threads are no remedy. Monkey-patching replaces the locks of gRPC and of Python's imports, and the
replacements deadlock between native threads.
"""

import base64
import contextlib
import http.client
import importlib
import json
import os
import sys
import threading
import time
import urllib.request
from contextlib import AbstractContextManager
from typing import Any

from . import _http
from ._grpc import Endpoints
from ._proto import api_pb2 as api
from ._results import Published

CONNECTIONS_MAX = 20
"""Further publishes wait in their greenlets."""
TIMEOUT_MIN_S = 0.001
"""A socket needs a positive timeout."""


def semaphore_type() -> Any:
    """Returns None unless this process is patched. A worker may patch long after the import."""
    if (monkey := sys.modules.get("gevent.monkey")) and monkey.is_module_patched("socket"):
        return importlib.import_module("gevent.lock").Semaphore
    if (patcher := sys.modules.get("eventlet.patcher")) and patcher.is_monkey_patched("socket"):
        return sys.modules["eventlet"].Semaphore
    return None


class NoHttp(Exception):
    """The address has never served HTTP. It may be a proxy that forwards only gRPC."""

    def __init__(self, cause: Exception) -> None:
        is_lost = isinstance(cause, ConnectionError | http.client.IncompleteRead | json.JSONDecodeError)
        self.may_be_applied = is_lost or getattr(cause, "code", None) == "unknown_outcome"


class Pool:
    """The connections of one publisher in one process."""

    def __init__(self, endpoints: Endpoints) -> None:
        self._endpoints = endpoints
        # Patched sockets and semaphores belong to one native thread. Other threads connect for each publish.
        self._thread = threading.get_native_id()
        self._slots: AbstractContextManager[object] = semaphore_type()(CONNECTIONS_MAX)
        self._idle: list[tuple[str, float, http.client.HTTPConnection]] = []
        self.nodes = set(filter(_is_direct, endpoints.nodes))
        self._serving_http: set[str] = set()

    def slot(self) -> AbstractContextManager[object]:
        return self._slots if self._is_owner() else contextlib.nullcontext()

    def publish(self, node: str, request: api.PublishRequest, timeout: float) -> Published:
        """Raises `RoomcastError` or `NoHttp`."""
        headers = _http.headers(self._endpoints)
        try:
            published = self._post(node, _body(request), headers, max(timeout, TIMEOUT_MIN_S))
        except (OSError, http.client.HTTPException, ValueError, LookupError, _http.NotFromNode) as error:
            # The other connections may lead to the same hung node.
            self.close()
            if node not in self._serving_http and not isinstance(
                error, TimeoutError | ConnectionRefusedError
            ):
                raise NoHttp(error) from error
            raise _http.failure("unknown_outcome", error) from None
        self._serving_http.add(node)
        return published

    def close(self) -> None:
        while self._idle and self._is_owner():
            self._idle.pop()[2].close()

    def _is_owner(self) -> bool:
        return self._thread == threading.get_native_id()

    def _post(self, node: str, body: bytes, headers: dict[str, str], timeout: float) -> Published:
        with contextlib.ExitStack() as cleanup:
            opened = cleanup.enter_context(contextlib.closing(self._take(node, timeout)))
            # A node rejects an oversized body without reading it.
            with contextlib.suppress(BrokenPipeError, ConnectionResetError):
                opened.request("POST", "/v1/publish", body, headers)
            result = _http.result(opened, self._endpoints, node)
            if opened.sock and self._is_owner():
                self._idle.append((node, time.monotonic(), opened))
                cleanup.pop_all()
            return Published(result["offset"], result["duplicate"])

    def _take(self, node: str, timeout: float) -> http.client.HTTPConnection:
        while self._idle and self._is_owner():
            address, used_at, opened = self._idle.pop()
            if address == node and time.monotonic() - used_at < _http.IDLE_MAX_S:
                opened.sock.settimeout(timeout)
                return opened
            opened.close()
        opened = _http.connection(node, self._endpoints.tls, timeout)
        opened.connect()
        return opened


def _is_direct(node: str) -> bool:
    """Only gRPC understands a target such as `dns:///…`, and uses the proxy of the environment."""
    has_proxy = any(os.environ.get(f"{kind}_proxy") for kind in ("grpc", "https", "http"))
    return _http.is_host_and_port(node) and (not has_proxy or bool(urllib.request.proxy_bypass(node)))


def _body(request: api.PublishRequest) -> bytes:
    """Keeps the text of the arguments, so that an idempotency key also matches over gRPC."""
    fields = {
        "namespace": request.namespace,
        "all": request.target.all,
        "rooms": list(request.target.rooms),
        "except": list(getattr(request.target, "except")),
        "attachments": [base64.b64encode(each).decode() for each in request.event.attachments],
        "key": request.key,
        "age_ms": request.age_ms,
    }
    text = json.dumps(
        {"event": request.event.name} | {name: value for name, value in fields.items() if value}
    )
    return f'{text[:-1]},"args":{request.event.args}}}'.encode()
