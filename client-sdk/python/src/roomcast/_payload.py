"""Converts between Python values and JSON with attachments."""

import contextlib
import datetime
import enum
import json
import re
from collections.abc import Callable, Sequence
from decimal import Decimal
from typing import Any
from uuid import UUID

Default = Callable[[Any], object]

_STRING_OR_NOT_FINITE = re.compile(r'("[^"\\]*(?:\\.[^"\\]*)*")|NaN|-?Infinity')


def dumps(value: object, **options: Any) -> str:
    """Writes JSON. As in JavaScript, NaN and the infinities become null.

    Non-ASCII text is not escaped, except for lone surrogates, which UTF-8 cannot hold.
    """
    text = json.dumps(value, ensure_ascii=False, **options)
    if "NaN" in text or "Infinity" in text:
        text = _STRING_OR_NOT_FINITE.sub(lambda found: found[1] or "null", text)
    return text if text.isascii() else text.encode(errors="backslashreplace").decode()


def _converted(value: object, default: Default | None) -> object:
    """The application's function comes first, so that it can choose another format."""
    if default:
        with contextlib.suppress(TypeError):
            return default(value)
    match value:
        case datetime.date() | datetime.time():
            return value.isoformat()
        # JavaScript would round a decimal number.
        case Decimal() | UUID():
            return str(value)
        case enum.Enum():
            return value.value
    expected = "JSON values, bytes, or a `default` function that converts it"
    raise TypeError(f"an argument contains a {type(value).__name__}; expected {expected}")


def detach(value: object, default: Default | None = None) -> tuple[str, list[bytes]]:
    """Returns JSON with placeholders, and its attachments."""
    attachments: list[bytes] = []

    def placeholder(item: object) -> object:
        if not isinstance(item, bytes | bytearray | memoryview):
            return _converted(item, default)
        attachments.append(bytes(item))
        return {"_placeholder": True, "num": len(attachments) - 1}

    return dumps(value, default=placeholder, separators=(",", ":")), attachments


def encode(args: Sequence[object], default: Default | None = None) -> dict[str, Any]:
    """Returns the fields `args` and `attachments`."""
    text, attachments = detach(args, default)
    return {"args": text, "attachments": attachments}


def attachment_hook(attachments: Sequence[bytes]) -> Callable[[dict[str, Any]], object] | None:
    """Returns the `object_hook` that replaces placeholders with their attachments."""

    def attachment(value: dict[str, Any]) -> object:
        return attachments[value["num"]] if value.get("_placeholder") is True else value

    return attachment if attachments else None


def decode(args: str, attachments: Sequence[bytes]) -> list[Any]:
    return list(json.loads(args or "[]", object_hook=attachment_hook(attachments)))
