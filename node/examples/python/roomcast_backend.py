"""What every backend does: it dials a node, takes its calls, and gives each an answer.

Derive from `Backend` and write what your application does; docs/reference/grpc.md has the rules. When a node
ends, the next one is dialled: sockets stay connected, and calls that were open are nobody's.
"""

import asyncio
import itertools
import json
import os
from collections.abc import AsyncIterator, Iterable
from typing import Any

import api_pb2 as api
import backend_pb2 as backend
import backend_pb2_grpc as door
import grpc

REDIAL_PAUSE_S = 0.5


class Refused(Exception):
    """Raised by a handler, the client is told so; raised by an operation, a node has refused it."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code = code


def event(name: str, *args: object) -> Any:
    return api.Event(name=name, args=json.dumps(args))


class Backend:
    """Serves one namespace. Each method `on_<event>` answers that event of a client."""

    namespace = "/"
    name = "python"

    def __init__(self) -> None:
        self._numbers = itertools.count(1)
        self._outgoing: asyncio.Queue[Any] = asyncio.Queue()
        self._results: dict[int, asyncio.Future[Any]] = {}
        self._running: set[asyncio.Task[None]] = set()

    def admit(self, auth: Any) -> str:
        """Who this client is. Raise `Refused` if it may not connect."""
        raise NotImplementedError

    async def connected(self, call: int, socket: Any) -> None:
        """The socket is there, for the first time or anew."""

    def disconnected(self, socket: str) -> None:
        """The socket is gone."""

    async def operate(self, call: int, **what: Any) -> str:
        """An operation of the call's socket; its offset, once it is in the log."""
        number = next(self._numbers)
        awaited = self._results[number] = asyncio.get_running_loop().create_future()
        self._send(operation={"call": call, "number": number, **what})
        result = await awaited
        if result.HasField("error"):
            raise Refused(result.error.code, result.error.message)
        return str(result.done.offset)

    async def run(self, nodes: Iterable[str]) -> None:
        """Serves through one node after the other, for ever."""
        for node in itertools.cycle(nodes):
            try:
                await self._serve(node)
            except grpc.aio.AioRpcError as error:
                if error.code() in (grpc.StatusCode.UNAUTHENTICATED, grpc.StatusCode.INVALID_ARGUMENT):
                    raise
            for task in self._running:
                task.cancel()
            self._results.clear()
            await asyncio.sleep(REDIAL_PAUSE_S)

    def _send(self, **message: Any) -> None:
        self._outgoing.put_nowait(backend.FromBackend(**message))

    async def _serve(self, node: str) -> None:
        queue: asyncio.Queue[Any] = asyncio.Queue()
        self._outgoing = queue
        events = [name.removeprefix("on_") for name in dir(self) if name.startswith("on_")]
        self._send(hello={"name": self.name, "namespaces": [
            {"namespace": self.namespace, "events": events, "admits": True, "disconnects": True}]})

        async def outgoing() -> AsyncIterator[Any]:
            while True:
                yield await queue.get()

        async with grpc.aio.insecure_channel(node) as channel:
            async for message in door.BackendStub(channel).Serve(outgoing(), metadata=_credentials()):
                kind = message.WhichOneof("message")
                asked = getattr(message, kind)
                if kind == "welcome":
                    print(f"{self.name}: serving {self.namespace} through node {asked.node_id}", flush=True)
                elif kind == "result":
                    self._results.pop(asked.number).set_result(asked)
                else:
                    task = asyncio.create_task(self._answer(message.call, kind, asked))
                    self._running.add(task)
                    task.add_done_callback(self._running.discard)

    async def _answer(self, call: int, kind: str, asked: Any) -> None:
        if kind == "admit":
            try:
                accept = {"identity": self.admit(json.loads(asked.auth or "{}"))}
                self._send(admission={"call": call, "accept": accept})
            except Refused as refused:
                self._send(admission={"call": call, "reject": {"message": str(refused)}})
            return
        outcome: dict[str, Any] = {}
        try:
            if kind == "connected":
                await self.connected(call, asked.socket)
            elif kind == "event":
                handler = getattr(self, f"on_{asked.event.name}")
                answer = await handler(call, asked.socket, *json.loads(asked.event.args or "[]"))
                outcome = {"answer": {"args": json.dumps([answer])}}
            else:  # disconnected, expired
                self.disconnected(asked.socket)
        except Refused as refused:
            outcome = {"error": {"code": refused.code, "message": str(refused)}}
        except Exception as wrong:  # noqa: BLE001 - whatever a client sent, its call is answered
            outcome = {"error": {"code": "invalid", "message": str(wrong)}}
        self._send(done={"call": call, **outcome})


def _credentials() -> list[tuple[str, str]]:
    """Nodes in production want a token: ROOMCAST_API_TOKEN_FILE names a file whose first line is one."""
    path = os.environ.get("ROOMCAST_API_TOKEN_FILE")
    if not path:
        return []
    with open(path, encoding="utf-8-sig") as file:
        return [("authorization", f"Bearer {file.readline().strip()}")]
