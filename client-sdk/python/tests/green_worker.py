"""green_worker.py LIBRARY PORT NAMESPACE TOKEN: publishes in a forked, monkey-patched worker.

The worker reaches the node through its own greenlets, so a publish that blocks them cannot succeed.
"""

import importlib
import os
import signal
import socket
import sys
from typing import Any

from roomcast import ALL, Publisher, PublishError

library, port, namespace, secret = sys.argv[1:]


def copy(source: socket.socket, target: socket.socket) -> None:
    while data := source.recv(1 << 16):
        target.sendall(data)


def forward(listener: socket.socket) -> None:
    while True:
        near, far = listener.accept()[0], socket.create_connection(("127.0.0.1", int(port)))
        green.spawn(copy, near, far)
        green.spawn(copy, far, near)


def publish(number: int) -> str:
    try:
        return publisher.publish("room", "n", number, key=str(number % 50)).offset
    except PublishError as error:
        return error.code


server = socket.create_server(("127.0.0.1", 0))
publisher = Publisher(f"127.0.0.1:{server.getsockname()[1]}", namespace=namespace, token=secret)
green: Any = importlib.import_module(library)
if library == "gevent":
    importlib.import_module("gevent.monkey").patch_all()
    pool = importlib.import_module("gevent.pool").Pool()
else:
    green.monkey_patch()
    pool = green.GreenPool()
# The parent has a connection, which its worker must not use.
direct = Publisher(f"127.0.0.1:{port}", namespace=namespace, token=secret)
direct.publish(ALL, "n", {"я": [1.5, b"\xff"]}, exclude="room", key="both")
if worker := os.fork():
    sys.exit(os.waitstatus_to_exitcode(os.waitpid(worker, 0)[1]))

signal.alarm(60)
green.spawn(forward, socket.socket(fileno=server.detach()))
with publisher:
    print(len(set(pool.imap(publish, range(50)))), publish(50))
for size in (2 << 20, 7 << 20):
    try:
        direct.publish("room", "n", bytes(size))
    except PublishError as error:
        print(error.code)
assert "grpc._channel" not in sys.modules
