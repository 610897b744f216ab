"""The contract's application with Python's blocking publishers. Its argument names the publisher."""

import functools
import logging
import os
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import socketio
from roomcast import Publisher, RoomcastError
from roomcast.manager import RoomcastManager
from werkzeug.serving import make_server

NODES, TOKEN, KIND = os.environ["NODES"].split(","), os.environ["TOKEN"], sys.argv[1]
ports = []


def say(line):
    os.write(1, f"{line}\n".encode())


def open_publisher(namespace):
    if KIND == "publisher":
        return functools.partial(Publisher(NODES, namespace=namespace, token=TOKEN).publish, "listeners")
    channel = namespace.removeprefix("/python-socketio/")
    manager = RoomcastManager(NODES, channel=channel, write_only=KIND == "write-only", token=TOKEN)
    if KIND == "write-only":
        return manager.emit
    server = socketio.Server(async_mode="threading", client_manager=manager)
    http = make_server("127.0.0.1", 0, socketio.WSGIApp(server), threaded=True)
    threading.Thread(target=http.serve_forever, daemon=True).start()
    ports.append(str(http.server_port))
    return server.emit


def call(emit, name, text):
    try:
        emit(name, text)
    except RoomcastError as error:
        say(f"raised {name} {error.code}")
    else:
        say(f"returned {name}")


logging.getLogger("werkzeug").disabled = True
queues = {each: (ThreadPoolExecutor(1), open_publisher(each)) for each in os.environ["NAMESPACES"].split(",")}
say(" ".join(["ready", *ports]))
for line in sys.stdin:
    match line.split():
        case ["emit", namespace, name, text]:
            thread, emit = queues[namespace]
            thread.submit(call, emit, name, text)
        case _:
            say("pong")
