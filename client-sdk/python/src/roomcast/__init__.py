"""Python package for Roomcast.

- `client`: a Socket.IO client that receives each event once and in order, or reports a gap.
- `publisher`: publishes through the API port, with idempotent retries.
- `backend`: handles the connects and events of a namespace.
- `manager`: connects python-socketio and Flask-SocketIO servers to each other, in place of Redis.
"""

from ._endpoints import Tls
from ._results import Disconnected, Published, PublishError, RoomcastError
from ._targets import ALL
from .backend import Ack, Backend, Handshake, Refused, on
from .client import Client, Event, FileStore, Gap, Store
from .publisher import AsyncPublisher, Publisher

__all__ = [
    "ALL",
    "Ack",
    "AsyncPublisher",
    "Backend",
    "Client",
    "Disconnected",
    "Event",
    "FileStore",
    "Gap",
    "Handshake",
    "PublishError",
    "Published",
    "Publisher",
    "Refused",
    "RoomcastError",
    "Store",
    "Tls",
    "on",
]
