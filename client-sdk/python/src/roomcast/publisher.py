"""Publishes events through the API port. A retry goes to the next node with the same idempotency key."""

import asyncio
import base64
import contextlib
import json
import math
import random
import time
import uuid
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any, Self

from . import _checks, _http, _outage, _payload, _retry
from ._batches import PUBLISH_BYTES_MAX, Batches, Outcome
from ._checks import Name, Names
from ._endpoints import ApiToken, Endpoints, Tls
from ._pool import Busy, Pool, Timeout, owner
from ._results import Published, PublishError, RoomcastError
from ._targets import Everyone, target

# An attempt gets this long even at the deadline. Ending it at once would turn a certain rejection into an
# unknown outcome.
_ATTEMPT_MIN_S = 0.25


class _Attempts:
    """The retry state of one publish."""

    def __init__(
        self, body: bytes, key: str, endpoints: Endpoints, timeout: float | None, attempt_timeout: float
    ) -> None:
        self.node = ""
        """The node of the last attempt."""
        self.delay = 0.0
        """The pause before the next attempt."""
        self.size = len(body)
        self.body = body
        self._key = key
        self._version = endpoints.version
        if len(body) > _http.BODY_BYTES_MAX:
            raise PublishError("too_large", f"the request exceeds {_http.BODY_BYTES_MAX} bytes", key)
        self._failures = _outage.Failures(len(endpoints.nodes), timeout)
        self._breaker = _outage.Breaker() if timeout else _outage.breaker((*endpoints.nodes, endpoints.tls))
        self._attempt_timeout = attempt_timeout
        self._attempt_min = min(_ATTEMPT_MIN_S, timeout or _ATTEMPT_MIN_S)
        self._delays = _retry.delays()
        self._started_at = self._attempt_at = time.monotonic()
        self._slowest_s = 0.0
        self._uncertain_since: float | None = None
        self._last_failure: RoomcastError | None = None
        try:
            self._version.require()
            self._is_probe = self._breaker.admit()
        except RoomcastError as error:
            raise self._final(error) from None

    def wait_s(self) -> float:
        """How long an attempt may wait for a connection. A later start would leave it too little time.

        Otherwise, a backlog would give every connection to publishes that are about to expire.
        """
        left = max(self._failures.deadline - time.monotonic(), self._attempt_min)
        return left - min(self._attempt_timeout, left / 2)

    def begin(self, node: str) -> Timeout:
        """Returns the timeout of an attempt that starts now."""
        self.node, self._attempt_at = node, time.monotonic()
        ends_at = max(self._failures.deadline, self._attempt_at + self._attempt_min)
        return Timeout(ends_at, self._attempt_timeout)

    def send(self, pool: Pool, node: str, headers: dict[str, str]) -> Published:
        """A retry states its age, so that a node that may have forgotten the key publishes no duplicate."""
        timeout, body = self.begin(node), self.body
        if self._uncertain_since is not None:
            age_ms = max(1, math.ceil((self._attempt_at - self._uncertain_since) * 1000))
            body = b'{"age_ms":%d,%b' % (age_ms, body[1:])
        return self.published(pool.post(node, body, "/v1/publish", headers, timeout))

    def published(self, result: Any) -> Published:
        self._breaker.responded()
        return Published(result["offset"], result.get("duplicate", False))

    @contextlib.contextmanager
    def judged(self) -> Iterator[None]:
        """Surrounds an attempt. After a failure, it sets `delay` or raises the final error."""
        try:
            yield
        except Busy as error:
            raise self._final(self._last_failure or error) from None
        except RoomcastError as error:
            self.delay = self._delay_after(error)
        except Exception as cause:
            # A local failure, as of the token function, must not hide that the event may exist.
            if self._uncertain_since is None:
                raise
            message = f"the last attempt failed with {type(cause).__name__}: {cause}"
            raise PublishError("unknown_outcome", message, self._key) from cause

    def _delay_after(self, error: RoomcastError) -> float:
        failures, now = self._failures, time.monotonic()
        failures.add(error)
        self._slowest_s = max(self._slowest_s, now - self._attempt_at)
        self._last_failure = _retry.from_node(self.node, error)
        mismatch = self._version.mismatch
        is_unknown = error.code in _retry.OUTCOME_UNKNOWN or (mismatch and error.code == "internal")
        if is_unknown and self._uncertain_since is None:
            self._uncertain_since = self._attempt_at
        if mismatch:
            raise self._final(mismatch) from None
        if not _outage.is_sign(error):
            self._breaker.responded()
            self._is_probe = False
        if self._is_probe:
            delay = 0.0
            retries = not failures.has_tried_all and now < self._started_at + self._attempt_timeout
        else:
            delay = _retry.pause(next(self._delays), error.retry_after)
            retries = not failures.is_hopeless
        if retries and error.code in _retry.TEMPORARY and now + delay < failures.deadline:
            return delay
        if _outage.is_sign(error):
            self._breaker.failed(error, self._started_at, min(self._slowest_s, self._attempt_timeout))
        raise self._final(self._last_failure) from None

    def _final(self, last: RoomcastError) -> PublishError:
        return _retry.publish_error(last, self._key, may_be_applied=self._uncertain_since is not None)


def _may_depend_on_node(error: RoomcastError) -> bool:
    """A change of the node closes the connections of all callers, so a rejected event must not cause one."""
    if error.code == "too_large" or error.reason == _retry.MEMORY_FULL:
        return False
    return error.code in _retry.TEMPORARY or error.code == "internal" or isinstance(error, _http.NotFromNode)


class _Sender:
    """Sends attempts to one node, until that node fails. An attempt chooses its node when it starts."""

    def __init__(self, nodes: list[str]) -> None:
        self._nodes, self._node = nodes, random.choice(nodes)

    def send(self, pool: Pool, attempts: _Attempts, headers: dict[str, str]) -> Published:
        with self._current() as node:
            return attempts.send(pool, node, headers)

    def send_batch(self, pool: Pool, batch: list[_Attempts], headers: dict[str, str]) -> list[Outcome]:
        """Sends first attempts. A rejection may be due to another event, so its events are sent alone."""
        size, wait_s = sum(each.size for each in batch), batch[0].wait_s()
        if len(batch) == 1:
            return [pool.run(partial(self.send, pool, batch[0], headers), size, wait_s)]
        try:
            results = pool.run(partial(self._post_batch, pool, batch, headers), size, wait_s)
        except RoomcastError as error:
            is_own = _may_be_applied(error.code) or (
                error.code == "unavailable" and not isinstance(error, Busy)
            )
            return [error if is_own else None] * len(batch)
        return [_outcome(each, result) for each, result in zip(batch, results, strict=True)]

    def _post_batch(self, pool: Pool, batch: list[_Attempts], headers: dict[str, str]) -> Any:
        body = b'{"publishes":[%b]}' % b",".join(each.body for each in batch)
        with self._current() as node:
            timeout = min(each.begin(node) for each in batch)
            return pool.post(node, body, "/v1/publish-batch", headers, timeout)["outcomes"]

    @contextlib.contextmanager
    def _current(self) -> Iterator[str]:
        node, nodes = self._node, self._nodes
        try:
            yield node
        except RoomcastError as error:
            if self._node == node and _may_depend_on_node(error):
                self._node = nodes[(nodes.index(node) + 1) % len(nodes)]
            raise


def _may_be_applied(code: str) -> bool:
    return code in _retry.OUTCOME_UNKNOWN or code == "internal"


def _outcome(attempts: _Attempts, result: Any) -> Outcome:
    if result["ok"]:
        return attempts.published(result)
    code, message = result["error"]["code"], result["error"]["message"]
    return RoomcastError(code, message) if _may_be_applied(code) else None


class _Base:
    def __init__(
        self,
        nodes: str | Iterable[str],
        *,
        namespace: str = "/",
        token: ApiToken = None,
        tls: Tls | bool | None = None,
        timeout: float | None = None,
        attempt_timeout: float = 5,
        default: _payload.Default | None = None,
    ) -> None:
        """Connects at the first publish.

        - `nodes`: the `HOST:PORT` or URL of API ports, as a list or with commas. `https://` enables TLS.
          A load balancer must forward TCP or HTTP/1.1, and proxy variables are ignored.
        - `token`: an API token, or a function that returns one. The default is the first token in the file
          that `ROOMCAST_API_TOKEN_FILE` names.
        - `timeout`: the seconds for all attempts. If the retry time of an overloaded node would exceed it,
          `publish` raises the error, with `retry_after`. A last retry can take 0.25 seconds longer.
        - `attempt_timeout`: the seconds to wait for a silent node.
        - `default`: converts a value that JSON lacks, or raises `TypeError`, as for `json.dumps`.

        Without a `timeout`, a publish fails after 15 seconds, after 2 seconds if no node accepts a
        connection, and at once if the namespace is full. Further publishes in an outage are not retried.

        To publish to the whole namespace, pass `roomcast.ALL` as the rooms.
        """
        self._endpoints = Endpoints(nodes, token, tls)
        self._endpoints.require_ports()
        self._namespace = _checks.namespace(namespace)
        self._timeout = _outage.checked_timeout(timeout)
        self._attempt_timeout = _checks.positive("attempt_timeout", attempt_timeout)
        self._default = _checks.function("default", default)
        self._sender = _Sender(self._endpoints.nodes)
        self._pools: dict[tuple[int, int], Pool] = {}
        self._batches: dict[Pool, Batches[_Attempts]] = {}

    @property
    def _pool(self) -> Pool:
        return self._pools.get(key := owner()) or self._pools.setdefault(key, Pool(self._endpoints))

    def _attempts(
        self, rooms: Names | Everyone, event: str, args: tuple[object, ...], exclude: Names, key: Name | None
    ) -> _Attempts:
        if not isinstance(event, str):
            raise TypeError(f"event is {event!r}; expected a string")
        text, attachments = _payload.detach(args, self._default)
        key = _checks.key(key) or uuid.uuid4().hex
        fields = {
            "namespace": self._namespace,
            **target("rooms", rooms, exclude),
            "event": event,
            "attachments": [base64.b64encode(each).decode() for each in attachments],
            "key": key,
        }
        # The arguments keep their text, so that an idempotency key also matches over gRPC.
        body = f'{json.dumps(fields)[:-1]},"args":{text}}}'.encode()
        return _Attempts(body, key, self._endpoints, self._timeout, self._attempt_timeout)

    def _next(self, attempts: _Attempts) -> Callable[[], Published]:
        """Reads the token in the caller's thread."""
        return partial(self._sender.send, self._pool, attempts, _http.headers(self._endpoints))


class Publisher(_Base):
    """A blocking publisher. Threads, greenlets and forked processes can share it."""

    def publish(
        self, rooms: Names | Everyone, event: str, *args: object, exclude: Names = (), key: Name | None = None
    ) -> Published:
        """Publishes the event once, or raises `PublishError`. The default key is random."""
        attempts = self._attempts(rooms, event, args, exclude, key)
        while True:
            with attempts.judged():
                return self._pool.run(self._next(attempts), attempts.size, attempts.wait_s())
            time.sleep(attempts.delay)

    def close(self) -> None:
        """Closes the idle connections. Running and later publishes still work."""
        self._pool.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncPublisher(_Base):
    """A publisher for asyncio. Event loops, threads and forked processes can share it."""

    async def publish(
        self, rooms: Names | Everyone, event: str, *args: object, exclude: Names = (), key: Name | None = None
    ) -> Published:
        """Publishes the event once, or raises `PublishError`. The default key is random."""
        attempts = self._attempts(rooms, event, args, exclude, key)
        if attempts.size <= PUBLISH_BYTES_MAX:
            with attempts.judged():
                if published := await self._in_batch(attempts):
                    return published
        while True:
            await asyncio.sleep(attempts.delay)
            with attempts.judged():
                return await self._pool.run_in_thread(self._next(attempts), attempts.size, attempts.wait_s())

    async def _in_batch(self, attempts: _Attempts) -> Published | None:
        if (pool := self._pool) not in self._batches:
            self._batches.setdefault(pool, Batches(pool, self._sender.send_batch))
        headers = _http.headers(self._endpoints)
        return await self._batches[pool].run(attempts, headers, attempts.size, attempts.wait_s())

    async def close(self) -> None:
        """Closes the idle connections. Running and later publishes still work."""
        self._pool.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
