"""Calls the application's methods, and turns their results and exceptions into responses."""

import asyncio
import inspect
import json
import logging
import time
from collections.abc import Callable
from typing import Any, Protocol, TypeVar
from uuid import UUID

from .. import _payload
from .._callbacks import resolve
from .._proto import api_pb2 as api
from ._calls import Call
from ._values import Ack, Failed, Refused, read_handshake

ERROR_CHARACTERS_MAX = 1 << 16
BLOCKING_WARNING_S = 1

_Method = TypeVar("_Method", bound=Callable[..., object])
_EVENTS = "_roomcast_events"
_logger = logging.getLogger("roomcast.backend")


def on(event: str) -> Callable[[_Method], _Method]:
    """Makes a method of a `Backend` the handler of an event with any name.

    `*` handles all events that have no other handler, and receives the event's name before its arguments.
    """
    if not isinstance(event, str) or not event:
        raise TypeError(f"the event is {event!r}; expected its name, as in @on('my event')")

    def mark(method: _Method) -> _Method:
        setattr(method, _EVENTS, (*getattr(method, _EVENTS, ()), event))
        return method

    return mark


class Application(Protocol):
    """What a backend has besides its handlers of events."""

    name: str
    namespace: str

    def admit(self, *args: Any) -> object: ...
    def json_default(self, value: Any) -> object: ...
    def connected(self, call: int, socket: api.RemoteSocket) -> object: ...
    def disconnected(self, socket: str) -> object: ...


class Handlers:
    def __init__(self, backend: Application) -> None:
        self._backend = backend
        marks = [
            (event, name)
            for base in reversed(type(backend).__mro__)
            for name, value in vars(base).items()
            for event in inspect.getattr_static(value, _EVENTS, ())
        ]
        self._methods = dict(marks)
        self._marked = {name for _, name in marks}

    def events(self) -> list[str]:
        """An empty list registers all events."""
        names = [name for name in dir(self._backend) if name.startswith("on_") and name not in self._marked]
        events = {*self._methods, *(name.removeprefix("on_") for name in names)}
        return [] if "*" in self._methods else sorted(events)

    async def handle(self, call: Call) -> None:
        try:
            return self.respond(call, **await self._dispatch(call))
        except Refused as refused:
            if isinstance(refused, Failed):
                _logger.warning("%s: an operation failed: %s: %s", self._backend.name, refused.code, refused)
            failure = refused
        except (Exception, asyncio.CancelledError) as error:
            # A handler also raises CancelledError if it awaits a task that was cancelled.
            if isinstance(error, asyncio.CancelledError) and call.task.cancelling():
                raise
            what = "admit()" if call.kind == "admit" else "a handler"
            _logger.exception("%s: %s failed", self._backend.name, what)
            failure = Failed("internal", "the handler failed")
        self.fail(call, failure)
        if _reconnects(call, failure):
            await self._unbind(call)

    async def _unbind(self, call: Call) -> None:
        """After `reconnect`, the node sends no Disconnected, so the application would keep its state."""
        stream, bound = call.stream, (call.message.connected.connection, call.namespace)
        if not stream.has_ended and stream.sockets.get(call.socket) == bound:
            del stream.sockets[call.socket]
            try:
                await self._run(self._backend.disconnected, call.socket)
            except Exception:
                _logger.exception("%s: a handler failed", self._backend.name)

    def respond(self, call: Call, **outcome: object) -> None:
        call.stream.send(**{"admission" if call.kind == "admit" else "done": {"call": call.id, **outcome}})

    def fail(self, call: Call, error: Refused) -> None:
        code, message = _error_text(error.code), _error_text(error)
        if call.kind == "admit" and isinstance(error, Failed):
            # Without a decision, the node closes the transport, and the client reconnects.
            self.respond(call)
        elif call.kind == "admit":
            self.respond(call, reject={"message": message, "data": json.dumps({"code": code})})
        elif _reconnects(call, error):
            self.respond(call, reconnect={})
        else:
            self.respond(call, error={"code": code, "message": message})

    async def _dispatch(self, call: Call) -> dict[str, Any]:
        backend, message, sockets = self._backend, call.message, call.stream.sockets
        match call.kind:
            case "admit":
                args = [json.loads(message.admit.auth or "{}")]
                if _needs_handshake(backend.admit):
                    args.append(read_handshake(message.admit))
                return {"accept": {"identity": _identity(await self._run(backend.admit, *args))}}
            case "event":
                result = await self._event(call)
                answer = _payload.encode(
                    result.args if isinstance(result, Ack) else [result], backend.json_default
                )
                return {"answer": {**answer, "after": call.emitted}}
            case "connected":
                sockets[call.socket] = message.connected.connection, call.namespace
                await self._run(backend.connected, call.id, message.connected.socket)
            case "disconnected" if message.disconnected.connection < sockets.get(call.socket, (0, ""))[0]:
                # This is the end of an earlier connection of a socket that has resumed.
                pass
            case "disconnected" | "expired":
                sockets.pop(call.socket, None)
                await self._run(backend.disconnected, call.socket)
        return {}

    async def _event(self, call: Call) -> object:
        event = call.message.event.event
        handler, name = self._find(event.name)
        args = [call.id, call.socket, *name, *_payload.decode(event.args, event.attachments)]
        try:
            return await self._run(handler, *args)
        except TypeError:
            if _accepts(handler, len(args)):
                raise
            raise Refused("invalid", "the event has the wrong number of arguments") from None

    def _find(self, event: str) -> tuple[Callable[..., object], list[str]]:
        """Returns the handler, and the arguments that precede those of the event."""
        if event != "*" and event in self._methods:
            return getattr(self._backend, self._methods[event]), []
        if f"on_{event}" not in self._marked and (handler := getattr(self._backend, f"on_{event}", None)):
            return handler, []
        if "*" in self._methods:
            return getattr(self._backend, self._methods["*"]), [event]
        raise Refused("unknown_event", f"this namespace has no handler for the event {event!r}")

    async def _run(self, method: Callable[..., object], *args: object) -> object:
        """A plain function stays on the event loop, because it may use asyncio or state without locks."""
        start = time.monotonic()
        result = method(*args)
        if (seconds := time.monotonic() - start) > BLOCKING_WARNING_S:
            text = "%s: %s blocked all sockets for %.1f s; move its blocking work into asyncio.to_thread"
            _logger.warning(text, self._backend.name, getattr(method, "__name__", method), seconds)
        return await resolve(result)


def _reconnects(call: Call, error: Refused) -> bool:
    return call.kind == "connected" and isinstance(error, Failed)


def _identity(result: object) -> object:
    if result is False:
        raise Refused("forbidden", "the backend has rejected the client")
    if result is True:
        return None
    if isinstance(result, int | UUID) and result:
        return str(result)
    if not isinstance(result, str | bytes) or not result:
        found = f"the type {type(result).__name__}" if result else repr(result)
        raise TypeError(f"admit() has returned {found}; expected an identity, True or False")
    return result


def _needs_handshake(admit: Callable[..., object]) -> bool:
    """An override may have further parameters, which have defaults or which a decorator fills."""
    parameters = list(inspect.signature(admit).parameters)
    return parameters[1:2] == ["handshake"] or not _accepts(admit, 1)


def _accepts(function: Callable[..., object], count: int) -> bool:
    try:
        inspect.signature(function, follow_wrapped=False).bind(*range(count))
    except TypeError:
        return False
    return True


def _error_text(value: object) -> str:
    """An error may quote a client's string. JSON allows lone surrogates in it, but protobuf does not."""
    return str(value)[:ERROR_CHARACTERS_MAX].encode(errors="replace").decode()
