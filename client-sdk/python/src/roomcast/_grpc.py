"""Opens gRPC channels to the API port, with TLS and API tokens."""

import os
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import grpc

from . import _checks, _version

ApiToken = str | Callable[[], str] | None

MESSAGE_BYTES_MAX = 8 << 20
# A hung node is noticed after at most one interval and one timeout.
PING_INTERVAL_MS = 5000
RESPONSE_TIMEOUT_MS = 5000
_OPTIONS = (
    ("grpc.max_receive_message_length", MESSAGE_BYTES_MAX),
    ("grpc.use_local_subchannel_pool", 1),
    # By default, gRPC ignores a restarted node for up to two minutes.
    ("grpc.initial_reconnect_backoff_ms", 200),
    ("grpc.max_reconnect_backoff_ms", 1000),
    # Despite its name, this option limits a connect. The kernel of a hung node still accepts connections.
    ("grpc.min_reconnect_backoff_ms", RESPONSE_TIMEOUT_MS),
    ("grpc.keepalive_time_ms", PING_INTERVAL_MS),
    # The version of gRPC decides which of these two options applies.
    ("grpc.keepalive_timeout_ms", RESPONSE_TIMEOUT_MS),
    ("grpc.http2.ping_timeout_ms", RESPONSE_TIMEOUT_MS),
    # A publisher has no call between its attempts.
    ("grpc.keepalive_permit_without_calls", 1),
    ("grpc.http2.max_pings_without_data", 0),
)


@dataclass(frozen=True)
class Tls:
    """Enables TLS. `ca_file` is a PEM file that replaces gRPC's default CAs."""

    ca_file: str | os.PathLike[str] | None = None


class Endpoints:
    """The API addresses of the nodes, the credentials for them, and the check of their version."""

    def __init__(self, nodes: str | Iterable[str], token: ApiToken, tls: Tls | None) -> None:
        self.nodes = _checks.names("nodes", nodes)
        for node in self.nodes:
            if not node or node.startswith(("http://", "https://")):
                raise ValueError(f"a node is {node!r}; expected the HOST:PORT of its API port")
        self._token = token
        self.tls = tls
        self.version = _version.VersionCheck()
        self._ca = None
        if tls and tls.ca_file is not None:
            self._ca = Path(tls.ca_file).read_bytes()
            if b"BEGIN CERTIFICATE" not in self._ca:
                raise ValueError(f"{tls.ca_file} contains no certificate; expected a PEM file")

    def channel(self, node: str) -> grpc.Channel:
        if self.tls:
            return grpc.secure_channel(node, grpc.ssl_channel_credentials(self._ca), _OPTIONS)
        return grpc.insecure_channel(node, _OPTIONS)

    def async_channel(self, node: str) -> grpc.aio.Channel:
        if self.tls:
            return grpc.aio.secure_channel(node, grpc.ssl_channel_credentials(self._ca), _OPTIONS)
        return grpc.aio.insecure_channel(node, _OPTIONS)

    def note_response(self, node: str, metadata: Any) -> None:
        """Checks the version in the metadata of a call whose node has sent a message."""
        self.version.note(node, dict(tuple(metadata or ())).get(_version.HEADER))

    def note_failure(self, node: str, error: Any) -> None:
        """Checks the version if a node has rejected a call. Other failures can be a proxy's."""
        trailers = tuple(error.trailing_metadata() or ())
        if "roomcast-code" in dict(trailers):
            self.note_response(node, (*tuple(error.initial_metadata() or ()), *trailers))

    def metadata(self) -> tuple[tuple[str, str], ...]:
        """Reads the token at each call, so that it can be rotated."""
        token = self._token() if callable(self._token) else self._token
        if self._token is None:
            if not (path := os.environ.get("ROOMCAST_API_TOKEN_FILE")):
                return ()
            token = _first_token(Path(path))
        if not isinstance(token, str) or not re.fullmatch(r"[!-~]+", token.strip()):
            raise ValueError("the API token is invalid; expected printable ASCII without spaces")
        return (("authorization", f"Bearer {token.strip()}"),)


def _first_token(file: Path) -> str:
    for line in file.read_text(encoding="utf-8-sig").splitlines():
        if (words := line.split()) and not words[0].startswith("#"):
            return words[-1]
    raise ValueError(f"ROOMCAST_API_TOKEN_FILE names {file}, which contains no token")
