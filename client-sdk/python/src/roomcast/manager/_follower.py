"""Reads the messages of the other processes, once and in order, at the pace of the caller."""

import http.client
import json
import logging
from collections.abc import Iterator
from concurrent.futures import Future
from dataclasses import replace
from typing import Any
from urllib.parse import urlencode

from .. import _retry
from .._results import RoomcastError
from ._chunks import Assembler, Chunk, MessagesLost
from ._connection import Channel, Connection
from ._crashes import CrashDetector
from ._outbox import Outbox

LINE_BYTES_MAX = 8 << 20
"""Exceeds the base64 of the largest event that a node can accept."""
DIGITS_MAX = 20

Batch = list[bytes] | MessagesLost


class Follower:
    def __init__(self, channel: Channel, logger: logging.Logger, outbox: Outbox) -> None:
        self._namespace = channel.namespace
        self._logger = logger
        self._outbox = outbox
        self._connection = Connection(channel, logger, "reading from")
        self._offset = ""

    def batches(self) -> Iterator[Batch]:
        """No message that is emitted after the first batch is missed without a `MessagesLost`.

        After a hole in the stream, reading continues at the present, because the clients reload anyway.
        """
        lost = None
        while not self._connection.stopped:
            try:
                # A stream without an offset would start in the past on a lagging node.
                self._offset = self._outbox.ping().result()
            except RoomcastError:
                continue  # The outbox logs the failure, and paces the attempts.
            if lost:
                yield lost
            try:
                yield from self._follow()
            except MessagesLost as error:
                lost = self._logged(error)
            finally:
                self._connection.close()

    def stop(self) -> None:
        """Ends `batches` at the stream's next item."""
        self._connection.stopped = True

    def _logged(self, lost: MessagesLost) -> MessagesLost:
        text = "roomcast: messages of %s may be lost, because %s; this server's clients must reconnect"
        self._logger.error(text, self._namespace, lost)
        return lost

    def _follow(self) -> Iterator[Batch]:
        assembler, crashes = Assembler(), CrashDetector()
        while not self._connection.stopped:
            query = {"namespace": self._namespace, "all": "true", "after": self._offset, "lifecycle": "false"}
            try:
                with self._connection.follow(f"/v1/follow?{urlencode(query)}") as response:
                    yield from self._read(response, assembler, crashes)
            except MessagesLost:
                raise
            except Exception as cause:  # noqa: BLE001 - the token function can raise anything
                self._connection.pause(self._connection.failed(cause))

    def _read(
        self, response: http.client.HTTPResponse, assembler: Assembler, crashes: CrashDetector
    ) -> Iterator[Batch]:
        ping: Future[str] | None = None
        for number, (kind, item) in enumerate(_items(response)):
            if self._connection.stopped:
                return
            if item["offset"].partition(".")[0] != self._offset.partition(".")[0]:
                raise MessagesLost("the cluster was restored or replaced")
            if kind == b"gap":
                raise MessagesLost("the cluster no longer retains them")
            self._offset = item["offset"]
            if number == 0:
                yield []
            if kind == b"event":
                self._connection.succeeded()
                ping, chunk = None, Chunk.from_event(item)
                if not chunk:
                    continue
                if chunk.sender == self._outbox.sender:
                    # This process's own chunks only advance the time.
                    chunk = replace(chunk, may_queue=False)
                else:
                    yield assembler.add(chunk)
                if crashes.add(chunk, item["at"]):
                    yield self._logged(MessagesLost("another server has vanished without a goodbye"))
            # A node that is cut off from its peers still sends marks, but a stored ping does not arrive.
            elif ping and ping.done() and not ping.exception():
                raise RoomcastError("unavailable", "the node lags behind its cluster")
            elif number > 0 and (not ping or ping.done()):
                ping = self._outbox.ping()


def _items(response: http.client.HTTPResponse) -> Iterator[tuple[bytes, Any]]:
    """Parses a node's server-sent events, and raises at their end."""
    kind, retry_after = b"", None
    while (line := response.readline(LINE_BYTES_MAX)).endswith(b"\n"):
        field, _, value = line.partition(b":")
        if field == b"event":
            kind = value.strip()
        elif field == b"data":
            yield kind, json.loads(value, parse_int=_integer)
        elif field == b"retry":
            retry_after = _retry.seconds(value.strip().decode())
    text = "the node is not ready, or has too many streams" if retry_after else "the stream has ended"
    raise RoomcastError("unavailable", text, retry_after=retry_after)


def _integer(digits: str) -> int | None:
    """Python rejects very long integers. Such a number in a client's event must not block the stream."""
    return int(digits) if len(digits) <= DIGITS_MAX else None
