"""The contract's application with Python's asyncio publishers. Its argument names the publisher."""

import asyncio
import functools
import os
import sys

import socketio
from aiohttp import web
from roomcast import AsyncPublisher, RoomcastError
from roomcast.manager import AsyncRoomcastManager

NODES, TOKEN, KIND = os.environ["NODES"].split(","), os.environ["TOKEN"], sys.argv[1]
ports = []


async def open_publisher(namespace):
    if KIND == "publisher":
        return functools.partial(AsyncPublisher(NODES, namespace=namespace, token=TOKEN).publish, "listeners")
    channel = namespace.removeprefix("/python-socketio/")
    manager = AsyncRoomcastManager(NODES, channel=channel, write_only=KIND == "write-only", token=TOKEN)
    if KIND == "write-only":
        return manager.emit
    server, app = socketio.AsyncServer(async_mode="aiohttp", client_manager=manager), web.Application()
    server.attach(app)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    ports.append(runner.addresses[0][1])
    return server.emit


async def emit_in_order(emit, queue):
    while event := await queue.get():
        try:
            await emit(*event)
        except RoomcastError as error:
            print("raised", event[0], error.code, flush=True)
        else:
            print("returned", event[0], flush=True)


async def main():
    queues = {each: asyncio.Queue() for each in os.environ["NAMESPACES"].split(",")}
    async with asyncio.TaskGroup() as tasks:
        for namespace, queue in queues.items():
            tasks.create_task(emit_in_order(await open_publisher(namespace), queue))
        print("ready", *ports, flush=True)
        while line := await asyncio.to_thread(sys.stdin.readline):
            match line.split():
                case ["emit", namespace, *event]:
                    queues[namespace].put_nowait(event)
                case _:
                    print("pong", flush=True)


asyncio.run(main())
