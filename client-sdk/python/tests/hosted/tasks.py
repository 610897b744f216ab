"""A Celery worker that imports a server's manager. Run as a program, it uses `multiprocessing` instead."""

import multiprocessing
import os
import sys

import socketio
from celery import Celery
from common import NUMBERS, OPTIONS

from roomcast.manager import RoomcastManager

server = socketio.Server(RoomcastManager(**OPTIONS), async_mode="threading")
app = Celery(broker=os.environ.get("BROKER"))


def count() -> None:
    for number in NUMBERS:
        server.emit("n", number, namespace="/control")


app.task(count, name="count")

if __name__ == "__main__":
    # The end of the block terminates the pool's processes.
    with multiprocessing.get_context(sys.argv[1]).Pool(1) as pool:
        pool.apply(count)
