"""Recognizes the private room of a socket, as node/types/src/ids.rs does."""

import base64
import re

_RANDOM_BYTES = 12
_FNV_OFFSET, _FNV_PRIME = 0x811C9DC5, 0x01000193


def is_socket_id(room: str) -> bool:
    """An ID ends with the FNV-1a hash of its random bytes, so an ordinary name does not pass for one."""
    if not re.fullmatch(r"[\w-]{22}", room, re.ASCII):
        return False
    data, digest = base64.urlsafe_b64decode(f"{room}=="), _FNV_OFFSET
    for byte in data[:_RANDOM_BYTES]:
        digest = (digest ^ byte) * _FNV_PRIME % 2**32
    return data[_RANDOM_BYTES:] == digest.to_bytes(4)
