"""Opens gRPC channels to the API port, and reads the metadata of their calls."""

from typing import Any

import grpc

from .. import _retry, _version
from .._endpoints import Endpoints, authorities

MESSAGE_BYTES_MAX = 8 << 20
# A hung node is noticed after at most one interval and one timeout.
PING_INTERVAL_MS = 5000
RESPONSE_TIMEOUT_MS = 5000
_OPTIONS = (
    ("grpc.max_receive_message_length", MESSAGE_BYTES_MAX),
    ("grpc.use_local_subchannel_pool", 1),
    # Despite its name, this option limits a connect. The kernel of a hung node still accepts connections.
    ("grpc.min_reconnect_backoff_ms", RESPONSE_TIMEOUT_MS),
    ("grpc.keepalive_time_ms", PING_INTERVAL_MS),
    # The version of gRPC decides which of these two options applies.
    ("grpc.keepalive_timeout_ms", RESPONSE_TIMEOUT_MS),
    ("grpc.http2.ping_timeout_ms", RESPONSE_TIMEOUT_MS),
    ("grpc.http2.max_pings_without_data", 0),
)


def channel(endpoints: Endpoints, node: str) -> grpc.aio.Channel:
    if not endpoints.tls:
        return grpc.aio.insecure_channel(node, _OPTIONS)
    pem = authorities(endpoints.tls)
    credentials = grpc.ssl_channel_credentials(None if pem is None else pem.encode())
    return grpc.aio.secure_channel(node, credentials, _OPTIONS)


def note_response(endpoints: Endpoints, node: str, metadata: Any) -> None:
    """Checks the version in the metadata of a call whose node has sent a message."""
    endpoints.version.note(node, dict(tuple(metadata or ())).get(_version.HEADER))


def note_failure(endpoints: Endpoints, node: str, error: Any) -> None:
    """Checks the version if a node has rejected a call. Other failures can be a proxy's."""
    trailers = tuple(error.trailing_metadata() or ())
    if "roomcast-code" in dict(trailers):
        note_response(endpoints, node, (*tuple(error.initial_metadata() or ()), *trailers))


def retry_after(error: Any) -> float | None:
    return _retry.seconds(dict(tuple(error.trailing_metadata() or ())).get("grpc-retry-pushback-ms"))
