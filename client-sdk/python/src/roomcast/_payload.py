"""Converts between Python values and JSON with attachments."""

import json
import re
from collections.abc import Callable, Sequence
from typing import Any

_STRING_OR_NOT_FINITE = re.compile(r'("[^"\\]*(?:\\.[^"\\]*)*")|NaN|-?Infinity')


def dumps(value: object, **options: Any) -> str:
    """Writes JSON. As in JavaScript, NaN and the infinities become null.

    Non-ASCII text is not escaped, except for lone surrogates, which UTF-8 cannot hold.
    """
    text = json.dumps(value, ensure_ascii=False, **options)
    if "NaN" in text or "Infinity" in text:
        text = _STRING_OR_NOT_FINITE.sub(lambda found: found[1] or "null", text)
    return text if text.isascii() else text.encode(errors="backslashreplace").decode()


def detach(value: object) -> tuple[str, list[bytes]]:
    """Returns JSON with placeholders, and its attachments."""
    attachments: list[bytes] = []

    def placeholder(item: object) -> object:
        if not isinstance(item, bytes | bytearray):
            raise TypeError(f"an argument contains a {type(item).__name__}; expected JSON values or bytes")
        attachments.append(bytes(item))
        return {"_placeholder": True, "num": len(attachments) - 1}

    return dumps(value, default=placeholder, separators=(",", ":")), attachments


def encode(args: Sequence[object]) -> dict[str, Any]:
    """Returns the fields `args` and `attachments`."""
    text, attachments = detach(args)
    return {"args": text, "attachments": attachments}


def attachment_hook(attachments: Sequence[bytes]) -> Callable[[dict[str, Any]], object] | None:
    """Returns the `object_hook` that replaces placeholders with their attachments."""

    def attachment(value: dict[str, Any]) -> object:
        return attachments[value["num"]] if value.get("_placeholder") is True else value

    return attachment if attachments else None


def decode(args: str, attachments: Sequence[bytes]) -> list[Any]:
    return list(json.loads(args or "[]", object_hook=attachment_hook(attachments)))
