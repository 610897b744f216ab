"""A Flask application. `MODE` is its `async_mode`."""

import os
import signal

from common import NUMBERS, OPTIONS, PAUSE_S, handlers
from flask import Flask
from flask_socketio import SocketIO

from roomcast.manager import RoomcastManager

at_import = handlers()
app = Flask(__name__)
manager = RoomcastManager(**OPTIONS)
# Granian waits for a pending poll, which the next ping ends.
server = SocketIO(app, client_manager=manager, async_mode=os.environ["MODE"], ping_interval=2)
assert handlers() == at_import


def count() -> tuple[bool, bool]:
    for number in NUMBERS:
        server.emit("n", number, namespace="/control")
        server.sleep(PAUSE_S)
    is_own = (getattr(handler, "__module__", "").startswith("roomcast") for handler in handlers())
    return not any(is_own), manager._outbox.is_unflushed


def stop_and_crash() -> None:
    """The kill stands for the end of the host's graceful timeout."""
    os.kill(os.getpid(), signal.SIGTERM)
    server.sleep(PAUSE_S)
    count()
    os.kill(os.getpid(), signal.SIGKILL)


server.on_event("stop and crash", stop_and_crash, namespace="/control")
server.on_event("count", count, namespace="/control")
