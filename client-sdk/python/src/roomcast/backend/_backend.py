"""The class from which an application derives its backend."""

import enum
from collections.abc import Awaitable, Iterable
from typing import Any

from .. import _checks, _payload, _targets
from .._checks import Name, Names
from .._endpoints import ApiToken, Endpoints, Tls
from .._proto import adopt
from .._proto import api_pb2 as api
from .._proto import backend_pb2 as protocol
from ._link import Link
from ._operations import Operations, detach
from ._socket_ids import is_socket_id
from ._values import Joined, Refused


class _Default(enum.Enum):
    ABSENT = enum.auto()


class Backend:
    """Serves the namespace or the pattern that a subclass names in `namespace`.

    The method `on_NAME(call, socket, *args)` handles the event NAME, and returns its acknowledgement.
    Every method that the backend calls may be a plain function or a coroutine function.
    Clients see the text of `Refused`. Any other exception is only logged.

    `@on("NAME")` marks any method as a handler. With `@on("*")`, a method `(call, socket, name, *args)`
    handles all other events. An event with the wrong number of arguments fails with `invalid`. An
    acknowledgement or an operation above 8 MiB fails with `too_large`.

    After a change of node, a socket's next handler waits up to 20 seconds for its previous one, and
    operations wait up to 30 seconds for the new stream.
    """

    namespace: str
    name = "python"

    def __init__(self) -> None:
        self.__link = Link(self)
        self.__operations = Operations(self.__link)

    def admit(self, *args: Any, **kwargs: Any) -> Name | bool | Awaitable[Name | bool]:
        """Override it as `admit(self, auth)` or `admit(self, auth, handshake)`; see `Handshake`.

        Returns the client's identity, or True to admit the client with the identity of its token, if any.
        Raises `Refused` or returns False to reject the client. After any other result or exception, the
        client retries.
        """
        raise NotImplementedError("a backend must override admit()")

    def json_default(self, value: Any) -> object:
        """Override it to convert a value that JSON lacks, like `default` of `json.dumps`."""
        raise TypeError

    async def connected(self, call: int, socket: api.RemoteSocket) -> None:
        """Called whenever a socket is bound to this backend, so possibly several times per socket.

        Your own `Refused` disconnects the client permanently. After any other exception, it reconnects. The
        socket stays connected if this raises after `backend_call_timeout`, so check access in `admit`.
        """

    def disconnected(self, socket: str) -> Awaitable[None] | None:
        """Called when a socket disconnects, and when its session expires.

        It is also called if `connected` has failed, and can repeat an ID.
        """

    async def join(
        self, call: int, rooms: Names, *, after: str | _Default | None = _Default.ABSENT
    ) -> Joined:
        """Joins the call's socket to rooms, and replays their retained events after the offset `after`.

        With `after=None`, nothing is replayed and `complete` is false.

        The ID of another socket is rejected, because its room has that socket's private events.
        """
        names = _checks.names("rooms", rooms)
        if any(is_socket_id(name) and name != self.__operations.call(call).socket for name in names):
            raise Refused("forbidden", "a socket cannot join the private room of another socket")
        join: dict[str, object] = {"rooms": names}
        if after is _Default.ABSENT:
            return {"ok": True, "offset": await self.operate(call, join=join)}
        done = await self.__operations.run(protocol.Operation(call=call, join={**join, "after": after or ""}))
        # A client may store this offset before the replay arrives, so it must not be that of the join.
        return {"ok": True, "offset": after or done.offset, "complete": done.complete}

    async def leave(self, call: int, rooms: Names) -> None:
        """Removes the call's socket from rooms."""
        await self.operate(call, leave={"rooms": _checks.names("rooms", rooms)})

    async def emit(
        self,
        call: int,
        name: str,
        *args: object,
        to: Names | _targets.Everyone | _Default = _Default.ABSENT,
        exclude: Names = (),
        key: Name | None = None,
    ) -> str:
        """Emits an event once, to the call's socket or to the rooms `to`, and returns its offset.

        Outside a handler, `call` is 0. A `key` is valid in the whole namespace, as a publisher's is.
        """
        running = self.__operations.call(call) if call else None
        if to is _Default.ABSENT:
            if not running:
                raise ValueError("an emit with the call 0 has no socket; expected to=ROOMS or to=ALL")
            to = running.socket
        if not running and "*" in self.namespace:
            raise ValueError(f"an emit with the call 0 needs one namespace, not the pattern {self.namespace}")
        target = _targets.target("to", to, exclude)
        key, payload = _checks.key(key), _payload.encode(args, self.json_default)
        emit = protocol.Operation.Emit(target=target, event=api.Event(name=name, **payload), key=key)
        if running and not running.namespace:
            return await self.operate(call, emit=emit)
        # Only an emit on behalf of the server can be repeated safely through another stream.
        operation = protocol.Operation(namespace=running.namespace if running else self.namespace, emit=emit)
        done = await self.__operations.run_for_server(operation)
        if running and not (done.duplicate and key and running.emitted):
            running.emitted = done.offset
        return done.offset

    async def disconnect(self, call: int) -> None:
        """Ends the session of the call's socket, after the earlier emits. The client does not reconnect."""
        if (running := self.__operations.call(call)).namespace:
            await self.__operations.run_for_server(detach(protocol.Operation(disconnect={}), running))
        else:
            await self.operate(call, disconnect={})

    async def operate(self, call: int, **what: Any) -> str:
        """Runs an `Operation` of backend.proto for the call's socket, and returns its offset.

        If the call's stream ends, an emit that was in transit raises `unknown_outcome`, and `acknowledge`
        or an emit with a key raises `unavailable`.
        """
        return (await self.__operations.run(protocol.Operation(call=call, **adopt(what)))).offset

    async def run(
        self,
        nodes: str | Iterable[str],
        *,
        token: ApiToken = None,
        tls: Tls | bool | None = None,
        grace_period: float = 20,
    ) -> None:
        """Serves until `stop` or a cancellation. Raises gRPC's error if the token or namespace is rejected.

        Raises `RoomcastError` with the code `version_mismatch` if a node is too old.

        In each case, the started handlers first get `grace_period` seconds. A cancellation ends that wait.
        """
        if not (namespace := getattr(self, "namespace", None)):
            raise ValueError(
                f"{type(self).__name__}.namespace is {namespace!r}; expected a name, such as '/'"
            )
        await self.__link.run(Endpoints(nodes, token, tls), _checks.positive("grace_period", grace_period))

    def stop(self, *_: object) -> None:
        """Makes `run` return after the started handlers. Signal handlers and other threads may call it."""
        self.__link.stop()
