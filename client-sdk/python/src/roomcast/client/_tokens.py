"""Reads a JWT without verifying it."""

import base64
import json
from typing import Any


def claim(token: object, name: str) -> Any:
    """Returns None if the token is not a JWT, or lacks the claim."""
    try:
        return json.loads(base64.urlsafe_b64decode(str(token).split(".")[1] + "=="))[name]
    except (LookupError, TypeError, ValueError):
        return None
