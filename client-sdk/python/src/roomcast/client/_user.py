"""Notices that a session belongs to another user, who must not inherit the client's pending requests."""

from collections.abc import Mapping
from typing import Any

from ._tokens import claim


class User:
    def __init__(self) -> None:
        self.number = 0
        """Increases with each change of the user."""
        self.has_identity = False
        self._previous: tuple[str | None, str | None] | None = None

    def begin_session(
        self, auth: Mapping[str, object], session: Mapping[str, Any], meta: Mapping[str, Any]
    ) -> None:
        # Version 0.3.0 has added both fields. The hash is empty for a guest, and None for an older node.
        hashed = session.get("identity_hash", "" if "at" in meta else None)
        subject = claim(auth.get("token"), "sub")
        if self._previous:
            old_hash, old_subject = self._previous
            differs = subject != old_subject if None in (hashed, old_hash) else hashed != old_hash
            if differs or session["reason"] == "other_identity":
                self.number += 1
        self._previous = hashed, subject
        self.has_identity = bool((auth.get("token") or auth.get("identity")) if hashed is None else hashed)
