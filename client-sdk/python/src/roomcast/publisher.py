"""Publishes events through the API port. A retry goes to the next node with the same idempotency key."""

import asyncio
import enum
import os
import random
import time
import uuid
from collections.abc import Iterable
from functools import partial
from typing import Any, Final, Generic, Self, TypeVar

import grpc

from . import _checks, _green, _payload, _retry
from ._grpc import MESSAGE_BYTES_MAX, ApiToken, Endpoints, Tls
from ._proto import api_pb2 as api
from ._results import Published, PublishError, RoomcastError

_METHOD = "/roomcast.v1.Api/Publish"
# The permanent failures that a proxy or another service reports, without `roomcast-code`.
_CODES = {
    grpc.StatusCode.UNAUTHENTICATED: "unauthenticated",
    grpc.StatusCode.PERMISSION_DENIED: "forbidden",
    grpc.StatusCode.UNIMPLEMENTED: "not_found",
}
_Channel = TypeVar("_Channel")


class _Target(enum.Enum):
    ALL = enum.auto()


ALL: Final = _Target.ALL
"""Addresses the whole namespace. An empty list of rooms is an error, so it cannot do so by accident."""


class _Attempts:
    """The retry state of one publish."""

    def __init__(self, request: api.PublishRequest, timeout: float, attempt_timeout: float) -> None:
        self.request = request.SerializeToString()
        self._key = request.key
        if len(self.request) > MESSAGE_BYTES_MAX:
            raise PublishError("too_large", f"the request exceeds {MESSAGE_BYTES_MAX} bytes", self._key)
        self._deadline = time.monotonic() + timeout
        self._attempt_timeout = attempt_timeout
        self._delays = _retry.delays()
        self._may_be_applied = False

    def timeout(self) -> float:
        return min(self._attempt_timeout, self._deadline - time.monotonic())

    def delay_after(self, node: str, error: Any) -> float:
        """Returns the delay before the next attempt, or raises the final error."""
        metadata = dict(tuple(error.trailing_metadata() or ()))
        code = metadata.get("roomcast-code") or _CODES.get(error.code(), "unknown_outcome")
        self._may_be_applied |= code in _retry.OUTCOME_UNKNOWN
        retry_after = _retry.grpc_retry_after(error)
        delay = _retry.pause(next(self._delays), retry_after)
        if code in _retry.TEMPORARY and time.monotonic() + delay < self._deadline:
            return delay
        last = RoomcastError(code, f"{node}: {error.details()}", retry_after=retry_after)
        raise _retry.publish_error(last, self._key, may_be_applied=self._may_be_applied) from None


class _Base(Generic[_Channel]):
    def __init__(
        self,
        nodes: str | Iterable[str],
        *,
        namespace: str = "/",
        token: ApiToken = None,
        tls: Tls | None = None,
        timeout: float = 30,
        attempt_timeout: float = 5,
    ) -> None:
        """Connects at the first publish. `timeout` must be shorter than the cluster's `key_window`."""
        self._endpoints = Endpoints(nodes, token, tls)
        self._namespace = _checks.namespace(namespace)
        self._timeout = _checks.positive("timeout", timeout)
        self._attempt_timeout = _checks.positive("attempt_timeout", attempt_timeout)
        self._node = random.choice(self._endpoints.nodes)
        self._channels_by_process: dict[int, dict[str, _Channel]] = {}

    @property
    def _channels(self) -> dict[str, _Channel]:
        """A forked process must neither use nor close its parent's channels."""
        return self._channels_by_process.setdefault(os.getpid(), {})

    def _attempts(
        self,
        rooms: str | Iterable[str] | _Target,
        event: str,
        args: tuple[object, ...],
        exclude: str | Iterable[str],
        key: str | None,
    ) -> _Attempts:
        request = api.PublishRequest(
            namespace=self._namespace,
            target={
                "rooms": [] if rooms is ALL else _checks.names("rooms", rooms),
                "except": _checks.names("exclude", exclude, may_be_empty=True),
            },
            event=api.Event(name=event, **_payload.encode(args)),
            key=uuid.uuid4().hex if key is None else key,
        )
        return _Attempts(request, self._timeout, self._attempt_timeout)

    def _rotate(self, failed: str) -> None:
        nodes = self._endpoints.nodes
        if self._node == failed:
            self._node = nodes[(nodes.index(failed) + 1) % len(nodes)]

    def _call(self, channel: Any, attempts: _Attempts, metadata: object) -> Any:
        method = channel.unary_unary(_METHOD, response_deserializer=api.PublishResponse.FromString)
        return method(attempts.request, metadata=metadata, timeout=attempts.timeout())


class Publisher(_Base[list[grpc.Channel]]):
    """A blocking publisher. Threads and greenlets can share it, and it can be created before a fork."""

    def publish(
        self,
        rooms: str | Iterable[str] | _Target,
        event: str,
        *args: object,
        exclude: str | Iterable[str] = (),
        key: str | None = None,
    ) -> Published:
        """Publishes the event once, or raises `PublishError`. The default key is random."""
        attempts = self._attempts(rooms, event, args, exclude, key)
        while True:
            node = self._node
            try:
                response = _green.call(partial(self.__attempt, node, attempts, self._endpoints.metadata()))
                return Published(response.offset, response.duplicate)
            except grpc.RpcError as error:
                self._rotate(node)
                time.sleep(attempts.delay_after(node, error))

    def __attempt(self, node: str, attempts: _Attempts, metadata: object) -> Any:
        """Threads share one channel per node. A greenlet borrows a channel, as `_green` requires."""
        channels = self._channels.setdefault(node, [])
        if not _green.library():
            if not channels:
                channels.append(self._endpoints.channel(node))
            return self._call(channels[0], attempts, metadata)
        try:
            channel = channels.pop()
        except IndexError:
            channel = self._endpoints.channel(node)
        try:
            return self._call(channel, attempts, metadata)
        finally:
            channels.append(channel)

    def close(self) -> None:
        """Closes the connections. A later publish opens them again."""
        while self._channels:
            for channel in self._channels.popitem()[1]:
                channel.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncPublisher(_Base[grpc.aio.Channel]):
    """A publisher for asyncio. Its connections belong to one event loop."""

    async def publish(
        self,
        rooms: str | Iterable[str] | _Target,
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
                response = await self._call(channel, attempts, self._endpoints.metadata())
                return Published(response.offset, response.duplicate)
            except grpc.RpcError as error:
                self._rotate(node)
                await asyncio.sleep(attempts.delay_after(node, error))

    async def close(self) -> None:
        """Closes the connections. A later publish opens them again."""
        while self._channels:
            await self._channels.popitem()[1].close(None)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
