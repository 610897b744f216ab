"""Everything that the managers use of other libraries beyond their documented APIs.

The members are checked when a manager or its server is created. The differences between versions end here.
"""

import base64
import contextlib
import functools
import inspect
import json
import signal
from collections.abc import Callable, Iterator, Sized
from importlib import metadata
from typing import Any

import engineio.async_socket
import engineio.socket
from socketio import PubSubManager
from socketio.async_pubsub_manager import AsyncPubSubManager
from socketio.base_manager import BaseManager

__all__ = ["AsyncPubSubManager", "BaseManager", "PubSubManager"]

Message = dict[str, Any]

HAS_PRE_CONNECT = hasattr(BaseManager, "pre_connect")
"""Before 5.18, a server registers a new client with `connect`."""

_MANAGER_MEMBERS = ("_publish", "_listen", "_thread", "_get_logger", "connect", "host_id")
_SERVER_MEMBERS = ("environ", "packet_class.json", "eio.sockets", "eio.handle_request")


def _unsupported(problem: str) -> RuntimeError:
    versions = []
    for name in ("python-socketio", "python-engineio"):
        with contextlib.suppress(metadata.PackageNotFoundError):
            versions.append(f"{name} {metadata.version(name)}")
    return RuntimeError(
        f"roomcast.manager does not support {' with '.join(versions)}: {problem};"
        " upgrade roomcast, or install an earlier version of that library"
    )


def _require(owner: object, members: tuple[str, ...]) -> None:
    for path in members:
        try:
            functools.reduce(getattr, path.split("."), owner)
        except AttributeError:
            raise _unsupported(f"{type(owner).__name__}.{path} is missing") from None


def check_managers() -> None:
    for kind in (PubSubManager, AsyncPubSubManager):
        _require(kind(), _MANAGER_MEMBERS)
    for socket in (engineio.socket.Socket, engineio.async_socket.AsyncSocket):
        if not {"wait", "abort"} <= set(inspect.signature(socket.close).parameters):
            raise _unsupported(f"{socket.__name__}.close lacks the parameter wait or abort")
    _has_wire_format()


def check_server(server: Any) -> None:
    _require(server, _SERVER_MEMBERS)


def json_module(manager: Any) -> Any:
    """A server's module takes precedence, as it does from 5.16."""
    return manager.server.packet_class.json if manager.server else getattr(manager, "json", json)


def reader(manager: Any) -> Any:
    """Returns the task that `initialize` has started."""
    _require(manager, ("thread",))
    return manager.thread


def wrap_requests(server: Any, wrap: Callable[[Any], Any]) -> None:
    """Every WebSocket and every request of long-polling lasts as long as its call of this function."""
    server.eio.handle_request = wrap(server.eio.handle_request)


def recipients(to: Any, room: Any, namespace: Any) -> Any:
    """Returns the `room` of an emit. python-socketio takes any false `to`, such as [] or 0, for everyone."""
    if namespace is not None and not namespace:
        raise ValueError(f"namespace is {namespace!r}; expected a name, or None for '/'")
    value = room if to is None else to
    if isinstance(value, Sized) and not len(value):
        raise ValueError(f"the recipients are {value!r}; expected at least one room, or None for everyone")
    return value


def check_emits(server: Any) -> None:
    """The server discards a false `to` before it calls its manager, but passes any `room` on."""
    emit = server.emit

    def checked(
        event: str,
        data: Any = None,
        to: Any = None,
        room: Any = None,
        skip_sid: Any = None,
        namespace: Any = None,
        *args: Any,
        **more: Any,
    ) -> Any:
        return emit(event, data, None, recipients(to, room, namespace), skip_sid, namespace, *args, **more)

    async def checked_async(*args: Any, **more: Any) -> Any:
        return await checked(*args, **more)

    server.emit = functools.wraps(emit)(checked_async if inspect.iscoroutinefunction(emit) else checked)


def has_clients(server: Any) -> bool:
    return not all(socket.closed for socket in list(server.eio.sockets.values()))


def transports(server: Any) -> list[str]:
    return list(server.eio.sockets)


def is_open(server: Any, eio_sid: str) -> bool:
    return eio_sid in server.environ


def close_transport(server: Any, eio_sid: str) -> None:
    """Unlike after a disconnect, the client reconnects automatically."""
    if socket := server.eio.sockets.get(eio_sid):
        socket.close(**_abort(server))


async def close_async_transport(server: Any, eio_sid: str) -> None:
    if socket := server.eio.sockets.get(eio_sid):
        await socket.close(**_abort(server))
        # This ends the WebSocket or the pending poll.
        socket.queue.put_nowait(None)


def _abort(server: Any) -> dict[str, object]:
    """python-engineio has reasons from 4.11."""
    reason = {"reason": server.eio.reason.TRANSPORT_ERROR} if hasattr(server.eio, "reason") else {}
    return {"wait": False, "abort": True, **reason}


def to_wire(message: Message) -> Message:
    """Converts a message to the format of 5.15.1 and later, so that servers of all versions can mix."""
    if message["method"] == "callback":
        # python-socketio encodes the bytes of an emit, but not those of an acknowledgement.
        args, *attachments = _detach(list(message["args"]))
        return {**message, "args": args, "attachments": attachments}
    if message["method"] == "emit" and not _has_wire_format():
        data = _data(message)
        parts = _detach(list(data) if isinstance(data, tuple) else [data])
        is_binary = len(parts) > 1
        return {**message, "data": parts if is_binary else parts[0], "binary": is_binary}
    return message


def from_wire(message: Message) -> Message:
    if attachments := message.get("attachments"):
        return {**message, "args": _attach(message["args"], *attachments)}
    if message["method"] == "emit" and not _has_wire_format():
        args = _data(message)
        return {**message, "data": args[0] if len(args) == 1 else tuple(args), "binary": False}
    return message


@functools.cache
def _has_wire_format() -> bool:
    """Earlier versions do not put the arguments of an emit into a list."""
    sent: list[Message] = []
    probe = PubSubManager(write_only=True)
    probe._publish = sent.append
    probe.emit("event", "text", room="room")
    match sent:
        case [{"method": "emit", "event": "event", "room": "room", "data": ["text"] | "text" as data}]:
            return isinstance(data, list)
    raise _unsupported(f"an emit has the unknown format {sent}")


def _data(message: Message) -> Any:
    return _attach(*message["data"]) if message.get("binary") else message["data"]


def _detach(data: object) -> list[Any]:
    """Returns the data with placeholders, followed by the base64 of each attachment."""
    attachments: list[str] = []

    def visit(value: object) -> object:
        if isinstance(value, bytes | bytearray):
            attachments.append(base64.b64encode(value).decode())
            return {"_placeholder": True, "num": len(attachments) - 1}
        return _map(visit, value)

    return [visit(data), *attachments]


def _attach(data: object, *attachments: str) -> Any:
    def visit(value: object) -> object:
        if isinstance(value, dict) and value.get("_placeholder") and "num" in value:
            return base64.b64decode(attachments[value["num"]])
        return _map(visit, value)

    return visit(data)


def _map(visit: Callable[[object], object], value: object) -> object:
    if isinstance(value, dict):
        return {key: visit(item) for key, item in value.items()}
    return [visit(item) for item in value] if isinstance(value, list) else value


def stop_check() -> Callable[[], bool]:
    """Returns a function that says whether the host of the current request has begun to stop.

    Only Gunicorn and Uvicorn show that, and neither has a hook for it. Their server objects own the handler
    of SIGTERM, except for Gunicorn's worker for ASGI, which is among the callers.
    """
    hosts = [getattr(signal.getsignal(signal.SIGTERM), "__self__", None)]
    for frame in _callers():
        if frame.f_globals.get("__name__", "").startswith("gunicorn.workers."):
            hosts.append(frame.f_locals.get("self"))
    # Without its flag, a host counts as stopping, so nothing is queued.
    workers = [host for host in hosts if _is_instance(host, "gunicorn.workers.base", "Worker")]
    servers = [host for host in hosts if _is_instance(host, "uvicorn.server", "Server")]
    return lambda: (
        not all(getattr(worker, "alive", False) for worker in workers)
        or any(getattr(server, "should_exit", True) for server in servers)
    )


def _is_instance(value: object, module: str, name: str) -> bool:
    return any((kind.__module__, kind.__name__) == (module, name) for kind in type(value).__mro__)


def _callers() -> Iterator[Any]:
    frame = inspect.currentframe()
    while frame:
        yield frame
        frame = frame.f_back
