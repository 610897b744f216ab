"""Publishes events through the API port. A retry goes to the next node with the same idempotency key."""

import asyncio
import contextlib
import math
import os
import random
import time
import uuid
from collections.abc import Iterable
from typing import Any, Generic, Self, TypeVar

import grpc

from . import _checks, _green, _outage, _payload, _retry
from ._grpc import MESSAGE_BYTES_MAX, ApiToken, Endpoints, Tls
from ._proto import api_pb2 as api
from ._results import Published, PublishError, RoomcastError
from ._targets import Everyone, target

_METHOD = "/roomcast.v1.Api/Publish"
# The permanent failures that a proxy or another service reports, without `roomcast-code`.
_CODES = {
    grpc.StatusCode.UNAUTHENTICATED: "unauthenticated",
    grpc.StatusCode.PERMISSION_DENIED: "forbidden",
    grpc.StatusCode.UNIMPLEMENTED: "not_found",
}
# An attempt gets this long even at the deadline. Ending it at once would turn a certain rejection into an
# unknown outcome.
_ATTEMPT_MIN_S = 0.25
_Channel = TypeVar("_Channel")


class _Attempts:
    """The retry state of one publish."""

    def __init__(
        self, request: api.PublishRequest, endpoints: Endpoints, timeout: float | None, attempt_timeout: float
    ) -> None:
        self._request = request
        self._key = request.key
        self._version = endpoints.version
        if request.ByteSize() > MESSAGE_BYTES_MAX:
            raise PublishError("too_large", f"the request exceeds {MESSAGE_BYTES_MAX} bytes", self._key)
        self._failures = _outage.Failures(len(endpoints.nodes), timeout)
        self._breaker = _outage.Breaker() if timeout else _outage.breaker((*endpoints.nodes, endpoints.tls))
        self._attempt_timeout = attempt_timeout
        self._attempt_min = min(_ATTEMPT_MIN_S, timeout or _ATTEMPT_MIN_S)
        self._delays = _retry.delays()
        self._started_at = time.monotonic()
        self._attempt_at = self._started_at
        self._uncertain_since: float | None = None
        try:
            self._version.require()
            self._is_probe = self._breaker.admit()
        except RoomcastError as error:
            raise _retry.publish_error(error, self._key, may_be_applied=False) from None

    def begin(self) -> api.PublishRequest:
        """A retry states its age, so that a node that may have forgotten the key publishes no duplicate."""
        self._attempt_at = time.monotonic()
        if self._uncertain_since is not None:
            self._request.age_ms = max(1, math.ceil((self._attempt_at - self._uncertain_since) * 1000))
        return self._request

    @property
    def may_be_applied(self) -> bool:
        return self._uncertain_since is not None

    def note_outcome(self, *, is_unknown: bool) -> None:
        if is_unknown and self._uncertain_since is None:
            self._uncertain_since = self._attempt_at

    def timeout(self) -> float:
        left = max(self._failures.deadline - time.monotonic(), self._attempt_min)
        return min(self._attempt_timeout, left)

    def succeeded(self, published: Published) -> Published:
        self._breaker.responded()
        return published

    def delay_after(self, node: str, error: RoomcastError) -> float:
        """Returns the delay before the next attempt, or raises the final error."""
        failures, now = self._failures, time.monotonic()
        failures.add(error)
        self.note_outcome(is_unknown=error.code in _retry.OUTCOME_UNKNOWN)
        if mismatch := self._version.mismatch:
            may_be_applied = self.may_be_applied or error.code == "internal"
            raise _retry.publish_error(mismatch, self._key, may_be_applied=may_be_applied) from None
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
            self._breaker.failed(error, self._started_at, self._attempt_timeout)
        last = _retry.from_node(node, error)
        raise _retry.publish_error(last, self._key, may_be_applied=self.may_be_applied) from None

    def raise_if_uncertain(self, cause: Exception) -> None:
        """A local failure, as of the token function, must not hide that the event may exist."""
        if self.may_be_applied:
            message = f"the last attempt failed with {type(cause).__name__}: {cause}"
            raise PublishError("unknown_outcome", message, self._key) from cause


def _from_grpc(error: Any) -> RoomcastError:
    metadata = dict(tuple(error.trailing_metadata() or ()))
    code = metadata.get("roomcast-code") or _CODES.get(error.code(), "unknown_outcome")
    is_unreachable = "roomcast-code" not in metadata and error.code() != grpc.StatusCode.DEADLINE_EXCEEDED
    kind = _outage.Unreachable if is_unreachable else RoomcastError
    retry_after, reason = _retry.grpc_retry_after(error), metadata.get("roomcast-reason")
    return kind(code, error.details(), retry_after=retry_after, reason=reason)


class _Base(Generic[_Channel]):
    def __init__(
        self,
        nodes: str | Iterable[str],
        *,
        namespace: str = "/",
        token: ApiToken = None,
        tls: Tls | None = None,
        timeout: float | None = None,
        attempt_timeout: float = 5,
    ) -> None:
        """Connects at the first publish.

        - `token`: an API token, or a function that returns one. The default is the first token in the file
          that `ROOMCAST_API_TOKEN_FILE` names.
        - `timeout`: the seconds for all attempts. If the retry time of an overloaded node would exceed it,
          `publish` raises the error, with `retry_after`. A last retry can take 0.25 seconds longer.
        - `attempt_timeout`: the seconds to wait for one node.

        Without a `timeout`, a publish fails after 15 seconds, after 2 seconds if no node accepts a
        connection, and at once if the namespace is full. Further publishes in an outage are not retried.

        To publish to the whole namespace, pass `roomcast.ALL` as the rooms.
        """
        self._endpoints = Endpoints(nodes, token, tls)
        self._namespace = _checks.namespace(namespace)
        self._timeout = _outage.checked_timeout(timeout)
        self._attempt_timeout = _checks.positive("attempt_timeout", attempt_timeout)
        self._node = random.choice(self._endpoints.nodes)
        self._channels_by_process: dict[int, dict[str, _Channel]] = {}
        self._pools_by_process: dict[int, _green.Pool] = {}

    @property
    def _channels(self) -> dict[str, _Channel]:
        """A forked process must neither use nor close its parent's channels."""
        return self._channels_by_process.setdefault(os.getpid(), {})

    def _attempts(
        self,
        rooms: str | Iterable[str] | Everyone,
        event: str,
        args: tuple[object, ...],
        exclude: str | Iterable[str],
        key: str | None,
    ) -> _Attempts:
        request = api.PublishRequest(
            namespace=self._namespace,
            target=target("rooms", rooms, exclude),
            event=api.Event(name=event, **_payload.encode(args)),
            key=_checks.key(key) or uuid.uuid4().hex,
        )
        return _Attempts(request, self._endpoints, self._timeout, self._attempt_timeout)

    def _rotate(self, failed: str) -> None:
        nodes = self._endpoints.nodes
        if self._node == failed:
            self._node = nodes[(nodes.index(failed) + 1) % len(nodes)]

    def _call(self, channel: Any, attempts: _Attempts, *, blocks: bool) -> Any:
        metadata = self._endpoints.metadata()
        method = channel.unary_unary(_METHOD, response_deserializer=api.PublishResponse.FromString)
        start = method.with_call if blocks else method
        return start(attempts.begin().SerializeToString(), metadata=metadata, timeout=attempts.timeout())


class Publisher(_Base[grpc.Channel]):
    """A blocking publisher. Threads and greenlets can share it, and it can be created before a fork.

    Under gevent or eventlet, up to 20 publishes run at a time, and `Tls()` uses the system's CAs.
    """

    def publish(
        self,
        rooms: str | Iterable[str] | Everyone,
        event: str,
        *args: object,
        exclude: str | Iterable[str] = (),
        key: str | None = None,
    ) -> Published:
        """Publishes the event once, or raises `PublishError`. The default key is random."""
        attempts = self._attempts(rooms, event, args, exclude, key)
        pool = self.__pool()
        while True:
            try:
                with pool.slot() if pool else contextlib.nullcontext():
                    node = self._node
                    if pool and node in pool.nodes:
                        try:
                            return attempts.succeeded(
                                pool.publish(node, attempts.begin(), attempts.timeout())
                            )
                        except _green.NoHttp as failure:
                            attempts.note_outcome(is_unknown=failure.may_be_applied)
                    return self.__over_grpc(node, attempts)
            except RoomcastError as error:
                self._rotate(node)
                time.sleep(attempts.delay_after(node, error))
            except Exception as error:
                attempts.raise_if_uncertain(error)
                raise

    def __pool(self) -> _green.Pool | None:
        pid, pools = os.getpid(), self._pools_by_process
        if pid not in pools and _green.semaphore_type():
            pools.setdefault(pid, _green.Pool(self._endpoints))
        return pools.get(pid)

    def __over_grpc(self, node: str, attempts: _Attempts) -> Published:
        channel = self._channels.get(node) or self._channels.setdefault(node, self._endpoints.channel(node))
        try:
            response, call = self._call(channel, attempts, blocks=True)
        except grpc.RpcError as error:
            self._endpoints.note_failure(node, error)
            failure = _from_grpc(error)
            # Some versions of gRPC never reconnect a blocking channel whose calls fail at once.
            if isinstance(failure, _outage.Unreachable) and self._channels.get(node) is channel:
                self._channels.pop(node, channel).close()
            raise failure from None
        except ValueError:
            if self._channels.get(node) is channel:
                raise
            raise _outage.Unreachable("unavailable", "another thread has closed the connection") from None
        self._endpoints.note_response(node, call.initial_metadata())
        return attempts.succeeded(Published(response.offset, response.duplicate))

    def close(self) -> None:
        """Closes the connections. A later publish opens them again."""
        if pool := self._pools_by_process.get(os.getpid()):
            pool.close()
        while self._channels:
            self._channels.popitem()[1].close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncPublisher(_Base[grpc.aio.Channel]):
    """A publisher for asyncio. Its connections belong to one event loop."""

    async def publish(
        self,
        rooms: str | Iterable[str] | Everyone,
        event: str,
        *args: object,
        exclude: str | Iterable[str] = (),
        key: str | None = None,
    ) -> Published:
        """Publishes the event once, or raises `PublishError`. The default key is random."""
        attempts = self._attempts(rooms, event, args, exclude, key)
        while True:
            node, channels = self._node, self._channels
            channel = channels.get(node) or channels.setdefault(node, self._endpoints.async_channel(node))
            try:
                response = await (call := self._call(channel, attempts, blocks=False))
                self._endpoints.note_response(node, await call.initial_metadata())
                return attempts.succeeded(Published(response.offset, response.duplicate))
            except grpc.RpcError as error:
                self._endpoints.note_failure(node, error)
                self._rotate(node)
                await asyncio.sleep(attempts.delay_after(node, _from_grpc(error)))
            except Exception as error:
                attempts.raise_if_uncertain(error)
                raise

    async def close(self) -> None:
        """Closes the connections. A later publish opens them again."""
        while self._channels:
            await self._channels.popitem()[1].close(None)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
