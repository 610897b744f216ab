"""Converts between Python values and the API's JSON with attachments."""

import json
from collections.abc import Sequence
from typing import Any


def dumps(value: object, **options: Any) -> str:
    """Writes JSON without escaping non-ASCII text, except for lone surrogates, which UTF-8 cannot hold."""
    text = json.dumps(value, ensure_ascii=False, **options)
    return text if text.isascii() else text.encode(errors="backslashreplace").decode()


def encode(args: Sequence[object]) -> dict[str, Any]:
    """Returns the fields `args` and `attachments`."""
    attachments: list[bytes] = []

    def placeholder(value: object) -> object:
        if not isinstance(value, bytes | bytearray):
            raise TypeError(f"an argument contains a {type(value).__name__}; expected JSON values or bytes")
        attachments.append(bytes(value))
        return {"_placeholder": True, "num": len(attachments) - 1}

    return {"args": dumps(args, default=placeholder, separators=(",", ":")), "attachments": attachments}


def decode(args: str, attachments: Sequence[bytes]) -> list[Any]:
    def attachment(value: dict[str, Any]) -> object:
        return attachments[value["num"]] if value.get("_placeholder") is True else value

    return list(json.loads(args or "[]", object_hook=attachment if attachments else None))
