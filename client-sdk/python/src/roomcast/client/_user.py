"""Notices that a session belongs to another user, who must not inherit the client's pending requests."""

from collections.abc import Mapping
from typing import Any


class User:
    def __init__(self) -> None:
        self.number = 0
        """Increases with each change of the user."""
        self._hash: str | None = None
        """Empty for a guest, and None before the first session."""

    @property
    def has_identity(self) -> bool:
        return bool(self._hash)

    def begin_session(self, session: Mapping[str, Any]) -> None:
        hashed = session.get("identity_hash", "")
        if self._hash is not None and (hashed != self._hash or session["reason"] == "other_identity"):
            self.number += 1
        self._hash = hashed
