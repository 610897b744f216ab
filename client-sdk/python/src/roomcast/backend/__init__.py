"""Serves a namespace over a gRPC stream to any node (docs/reference/grpc.md, "Backends").

- `_backend`: the public class.
- `_values`: the values that handlers receive, return and raise.
- `_handlers`: calls the application's methods, and builds the responses.
- `_calls`: runs the calls, in order for each socket.
- `_operations`: sends operations, also after the stream of their call has ended.
- `_socket_ids`: recognizes a socket's private room.
- `_link`: opens one stream after the other, and stops gracefully.
- `_stream`: one stream.
- `_grpc`: opens a channel, and reads the metadata of its calls.
"""

from .._endpoints import ApiToken, Tls
from .._proto import api_pb2 as api
from .._proto import backend_pb2 as protocol
from ._backend import Backend
from ._grpc import MESSAGE_BYTES_MAX
from ._handlers import ERROR_CHARACTERS_MAX, on
from ._link import REDIAL_PAUSE_S
from ._values import Ack, Handshake, Joined, Refused, event

__all__ = [
    "ERROR_CHARACTERS_MAX",
    "MESSAGE_BYTES_MAX",
    "REDIAL_PAUSE_S",
    "Ack",
    "ApiToken",
    "Backend",
    "Handshake",
    "Joined",
    "Refused",
    "Tls",
    "api",
    "event",
    "on",
    "protocol",
]
