"""Serves the Flask application in a process of `multiprocessing`, which exits despite open WebSockets."""

import multiprocessing
import signal
import sys

from werkzeug.serving import make_server
from wsgi import app


def serve() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    make_server("127.0.0.1", int(sys.argv[1]), app, threaded=True).serve_forever()


child = multiprocessing.get_context("fork").Process(target=serve)
child.start()
signal.signal(signal.SIGTERM, lambda *_: child.terminate())
child.join()
