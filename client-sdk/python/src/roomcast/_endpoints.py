"""The addresses of the API port, with TLS and API tokens."""

import os
import re
import ssl
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

from . import _checks, _version

ApiToken = str | bytes | Callable[[], str | bytes] | None

_PORTS = {"http": 80, "https": 443}


@dataclass(frozen=True)
class Tls:
    """Enables TLS. A PEM file in `ca_file`, or its content in `ca_data`, replaces the default CAs."""

    ca_file: str | os.PathLike[str] | None = None
    ca_data: str | bytes | None = field(default=None, kw_only=True, repr=False)

    def __post_init__(self) -> None:
        if self.ca_file is not None and (self.ca_data is not None or "-----BEGIN" in str(self.ca_file)):
            raise ValueError("expected either a path in ca_file, or the certificate itself in ca_data")


def authorities(tls: Tls) -> str | None:
    """Reads the PEM text. Environment variables often have `\\n` in place of its line breaks."""
    data = tls.ca_data if tls.ca_file is None else Path(tls.ca_file).read_bytes()
    if data is None:
        return None
    return (data.encode() if isinstance(data, str) else data).decode("ascii", "ignore").replace("\\n", "\n")


def context(tls: Tls) -> ssl.SSLContext:
    try:
        # An empty text would select the default CAs.
        created = ssl.create_default_context(cadata=None if (pem := authorities(tls)) is None else pem or " ")
    except ssl.SSLError:
        raise ValueError(f"{tls.ca_file or 'ca_data'} contains no certificate; expected PEM") from None
    # Python 3.13 rejects a CA without `keyUsage`, which gRPC and the nodes accept.
    created.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return created


class Endpoints:
    """The API addresses of the nodes, the credentials for them, and the check of their version."""

    def __init__(self, nodes: str | Iterable[str], token: ApiToken, tls: Tls | bool | None) -> None:
        addresses = _checks.addresses("nodes", nodes)
        schemes = {each.partition("://")[0].lower() for each in addresses}
        if not isinstance(tls, Tls | bool | None):
            raise TypeError(f"tls is {tls!r}; expected a roomcast.Tls")
        self.tls = tls if isinstance(tls, Tls) else Tls() if tls or "https" in schemes else None
        if self.tls and "http" in schemes:
            raise ValueError("a node has http:// although TLS is enabled; expected https:// or HOST:PORT")
        if self.tls and authorities(self.tls) is not None:
            context(self.tls)
        self.nodes = list(dict.fromkeys(map(_without_scheme, addresses)))
        self.version = _version.VersionCheck()
        self._token = token

    def require_ports(self) -> None:
        """Rejects the targets that only gRPC understands, such as `dns:///…`."""
        for node in self.nodes:
            if not _is_host_and_port(node):
                raise _invalid(node)

    def metadata(self) -> tuple[tuple[str, str], ...]:
        """Reads the token at each call, so that it can be rotated."""
        token = self._token() if callable(self._token) else self._token
        if self._token is None:
            if not (path := os.environ.get("ROOMCAST_API_TOKEN_FILE")):
                return ()
            token = _first_token(Path(path))
        text = token.decode(errors="replace") if isinstance(token, bytes) else token
        if not isinstance(text, str) or not re.fullmatch(r"[!-~]+", text.strip()):
            raise ValueError("the API token is invalid; expected printable ASCII without spaces")
        return (("authorization", f"Bearer {text.strip()}"),)


def _without_scheme(node: str) -> str:
    scheme, separator, rest = node.partition("://")
    if not separator or scheme.lower() not in _PORTS:
        return node
    host = rest.removesuffix("/")
    for address in (host, f"{host}:{_PORTS[scheme.lower()]}"):
        if _is_host_and_port(address):
            return address
    raise _invalid(node)


def _is_host_and_port(node: str) -> bool:
    try:
        address = urlsplit(f"//{node}")
        is_plain = address.netloc == node and not re.search(r"[@\s]", node)
        return bool(is_plain and address.hostname and address.port)
    except ValueError:
        return False


def _invalid(node: str) -> ValueError:
    shown = node.rpartition("@")[2]
    return ValueError(f"a node is {shown!r}; expected HOST:PORT, or a URL without a path and a password")


def _first_token(file: Path) -> str:
    for line in file.read_text(encoding="utf-8-sig").splitlines():
        if (words := line.split()) and not words[0].startswith("#"):
            return words[-1]
    raise ValueError(f"ROOMCAST_API_TOKEN_FILE names {file}, which contains no token")
