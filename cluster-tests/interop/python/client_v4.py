"""Checks python-socketio 4 in /chat of the node at the given URL, on every transport."""

import asyncio
import json
import sys
from functools import partial
from types import SimpleNamespace

import socketio

NAMESPACE = "/chat"
# More packets than one payload holds. Python and JavaScript disagree on the length of an emoji.
TEXTS = [f"{number}:é€😀" for number in range(40)]
UNESCAPED = SimpleNamespace(dumps=partial(json.dumps, ensure_ascii=False), loads=json.loads)


async def check(url: str, transports: list[str]) -> None:
    client = socketio.AsyncClient(reconnection=False, json=UNESCAPED)
    connected = asyncio.Event()
    received: asyncio.Queue[str | bytes] = asyncio.Queue()
    client.on("connect", connected.set, NAMESPACE)
    client.on("said", received.put_nowait, NAMESPACE)
    await client.connect(url, transports=transports, namespaces=[f"{NAMESPACE}?name=ada"])
    await connected.wait()
    assert client.transport() == transports[-1]
    assert (await client.call("join", "room", NAMESPACE))["ok"]
    for values in (TEXTS, [bytes(range(256))]):
        for value in values:
            await client.emit("publish", ("room", "said", value), NAMESPACE)
        assert [await received.get() for _ in values] == values
    await client.disconnect()


async def main(url: str) -> None:
    assert socketio.__version__.startswith("4."), "requirements-v4.txt is not installed"
    for transports in (["polling"], ["websocket"], ["polling", "websocket"]):
        await asyncio.wait_for(check(url, transports), 30)


asyncio.run(main(sys.argv[1]))
