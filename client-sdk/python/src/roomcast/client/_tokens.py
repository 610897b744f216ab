"""Takes the application's JWTs, and reads them without verifying them."""

import base64
import json
from typing import Any


def text(token: Any) -> Any:
    """Some libraries return a token as bytes."""
    return token.decode() if isinstance(token, bytes) else token


def claim(token: object, name: str) -> Any:
    """Returns None if the token is not a JWT, or lacks the claim."""
    try:
        return json.loads(base64.urlsafe_b64decode(str(token).split(".")[1] + "=="))[name]
    except (LookupError, TypeError, ValueError):
        return None
