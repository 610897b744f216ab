"""Sends operations and waits for their results.

An operation normally runs within its call. If the node has given up the call, or the call's stream has ended,
the operation is rewritten to run on behalf of the server, through any stream.
"""

import asyncio
import contextlib
import time
import uuid

from .. import _retry
from .._callbacks import on_own_loop
from .._proto import api_pb2 as api
from .._proto import backend_pb2 as protocol
from ._calls import Call
from ._link import Link
from ._values import Failed

# The limit for a result, and for the start of a retry. A node that fails may never send the result.
OPERATION_TIMEOUT_S = 30

# A node rejects an operation with this message after its call has ended.
_CALL_ENDED = "the call is not open"
_IDEMPOTENT = frozenset(
    {"join", "leave", "disconnect", "sockets_join", "sockets_leave", "disconnect_sockets", "set_data"}
)


class Operations:
    def __init__(self, link: Link) -> None:
        self._link = link
        self._last_number = 0

    def call(self, number: int) -> Call:
        if not isinstance(number, int):
            raise TypeError(f"call is {number!r}; expected the handler's first argument")
        if number not in self._link.calls.running:
            raise Failed("invalid", _CALL_ENDED)
        return self._link.calls.running[number]

    @property
    def _loop(self) -> asyncio.AbstractEventLoop | None:
        return self._link.loop

    @on_own_loop
    async def run(self, operation: protocol.Operation) -> api.PublishResponse:
        if not operation.call:
            await self._wait_for_stream(OPERATION_TIMEOUT_S)
            return await self._attempt(operation)
        call, may_be_applied = self.call(operation.call), False
        if call.stream is self._link.stream:
            try:
                return await self._attempt(operation)
            except Failed as error:
                may_be_applied = error.code == "unknown_outcome"
                can_repeat = may_be_applied and operation.WhichOneof("what") in _IDEMPOTENT
                if not can_repeat and str(error) != _CALL_ENDED:
                    raise
        try:
            detached = detach(operation, call)
        except Failed as error:
            error.code = "unknown_outcome" if may_be_applied else error.code
            raise
        return await self.run_for_server(detached, may_be_applied=may_be_applied)

    @on_own_loop
    async def run_for_server(
        self, operation: protocol.Operation, *, may_be_applied: bool = False
    ) -> api.PublishResponse:
        """Waits for a stream, and retries unless that could apply the operation twice."""
        is_logged_emit = operation.HasField("emit") and not getattr(operation.emit, "class")
        if is_logged_emit and not operation.emit.HasField("key"):
            operation.emit.key = uuid.uuid4().hex
        is_idempotent = is_logged_emit or operation.WhichOneof("what") in _IDEMPOTENT
        deadline, delays = time.monotonic() + OPERATION_TIMEOUT_S, _retry.delays()
        while True:
            await self._wait_for_stream(deadline - time.monotonic())
            try:
                return await self._attempt(operation)
            except Failed as error:
                may_be_applied |= error.code in _retry.OUTCOME_UNKNOWN
                delay = _retry.pause(next(delays), error.retry_after)
                is_temporary = error.code in _retry.TEMPORARY and not error.is_memory_full
                can_retry = is_temporary and (is_idempotent or not may_be_applied)
                if not (can_retry and self._link.is_active and time.monotonic() + delay < deadline):
                    error.code = "unknown_outcome" if may_be_applied else error.code
                    raise
            await asyncio.sleep(delay)

    async def _wait_for_stream(self, seconds: float) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._link.wait_for_stream()

    async def _attempt(self, operation: protocol.Operation) -> api.PublishResponse:
        # A stream without a Welcome may have no connection, and would leave the outcome unknown.
        if not (stream := self._link.stream) or not stream.is_welcomed:
            raise Failed("unavailable", "the backend is not connected to a node")
        number = operation.number = self._last_number = self._last_number + 1
        stream.send(operation=operation)
        stream.results[number] = asyncio.get_running_loop().create_future()
        acknowledgements_s = (operation.ask.timeout_ms + operation.tell.timeout_ms) / 1000
        try:
            async with asyncio.timeout(OPERATION_TIMEOUT_S + acknowledgements_s):
                result = await stream.results[number]
        except TimeoutError:
            raise Failed("unknown_outcome", "the node has not reported the operation's result") from None
        finally:
            del stream.results[number]
        if result.HasField("error"):
            retry_after = result.error.retry_after_ms / 1000 or None
            failure = Failed(result.error.code, result.error.message, retry_after=retry_after)
            failure.is_memory_full = result.error.reason == _retry.MEMORY_FULL
            raise failure
        return result.done


def detach(operation: protocol.Operation, call: Call) -> protocol.Operation:
    """Rewrites an operation so that it has the same effect without its call."""
    # Within a call, a key belongs to the client's identity. The server's keys would not detect its retry.
    needs_call = operation.HasField("acknowledge") or operation.emit.HasField("key")
    if needs_call or not (call.namespace and call.socket):
        raise Failed("unavailable", "the operation needs its call, which the node has ended")
    operation.call, operation.namespace = 0, call.namespace
    own = api.Target(rooms=[call.socket])
    match operation.WhichOneof("what"):
        case "join":
            rooms = operation.join.rooms
            after = operation.join.after if operation.join.HasField("after") else None
            join = api.SocketsJoinRequest(target=own, rooms=rooms, after=after)
            operation.sockets_join.CopyFrom(join)
        case "leave":
            leave = api.SocketsLeaveRequest(target=own, rooms=operation.leave.rooms)
            operation.sockets_leave.CopyFrom(leave)
        case "disconnect":
            disconnect = api.DisconnectSocketsRequest(target=own, close=operation.disconnect.close)
            operation.disconnect_sockets.CopyFrom(disconnect)
        case "emit" | "ask" as kind if not getattr(operation, kind).HasField("target"):
            getattr(operation, kind).target.CopyFrom(own)
        case "set_data" if not operation.set_data.socket:
            operation.set_data.socket = call.socket
    return operation
