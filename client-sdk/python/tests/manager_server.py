"""A python-socketio server that runs the operations which a client of `/control` sends.

Its arguments are the concurrency mode, the descriptor of a listening socket, and the manager's options.
"""

import sys

if sys.argv[1] == "gevent":
    from gevent import monkey

    monkey.patch_all()

import ast
import functools
import json
import logging
import signal
import socket
from collections.abc import Iterator
from typing import Any

import socketio

MODE, LISTENER, OPTIONS = sys.argv[1], socket.socket(fileno=int(sys.argv[2])), json.loads(sys.argv[3])


def manager() -> Any:
    if "url" in OPTIONS:
        return (socketio.AsyncRedisManager if MODE == "asyncio" else socketio.RedisManager)(**OPTIONS)
    from roomcast.manager import AsyncRoomcastManager, RoomcastManager

    return (AsyncRoomcastManager if MODE == "asyncio" else RoomcastManager)(**OPTIONS)


def settings() -> dict[str, Any]:
    return {"client_manager": manager(), "namespaces": "*", "max_http_buffer_size": 16 << 20}


def calls(server: Any, control: str, program: str, times: int = 1) -> Iterator[Any]:
    def report(label: str, *args: object) -> Any:
        return server.emit(
            "acknowledged", (label, repr(args)), control, namespace="/control", ignore_queue=True
        )

    for method, arguments in ast.literal_eval(program) * times:
        if "callback" in arguments:
            arguments["callback"] = functools.partial(report, arguments["callback"])
        yield getattr(server, method)(**arguments)


def serve_blocking() -> None:
    import flask
    import flask_socketio

    # Like a production server, this one exits normally after SIGTERM.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    app = flask.Flask(__name__)
    server = flask_socketio.SocketIO(app, async_mode=MODE, **settings()).server
    server.on("run", lambda *args: any(list(calls(server, *args))), namespace="/control")
    if MODE == "gevent":
        from gevent.pywsgi import WSGIServer

        WSGIServer(LISTENER, app, log=None).serve_forever()
    else:
        from werkzeug.serving import make_server

        logging.getLogger("werkzeug").disabled = True
        make_server("127.0.0.1", 0, app, threaded=True, fd=LISTENER.fileno()).serve_forever()


def serve_asyncio() -> None:
    from aiohttp import web

    async def run(*args: Any) -> None:
        for call in calls(server, *args):
            await call

    app = web.Application()
    server = socketio.AsyncServer(async_mode="aiohttp", **settings())
    server.on("run", run, namespace="/control")
    server.attach(app)
    web.run_app(app, sock=LISTENER, print=None)


if MODE == "asyncio":
    serve_asyncio()
else:
    serve_blocking()
