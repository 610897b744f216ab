"""Notices that the client's credentials belong to another user, who must not inherit its pending requests."""

import base64
import json
from collections.abc import Mapping
from typing import Any, NamedTuple

from .._results import Disconnected


class _Login(NamedTuple):
    auth: Mapping[str, object]
    headers: Mapping[str, str]

    @property
    def subject(self) -> str | None:
        return _subject(self.auth.get("token"))


class _Session(NamedTuple):
    id: str
    login: _Login
    identity_hash: str | None
    """Empty for a guest, and None if the node's version reports no hashes."""


class User:
    def __init__(self) -> None:
        self.key_scope = 0
        """Changes when the client's earlier idempotency keys no longer apply."""
        self._login = _Login({}, {})
        self._session: _Session | None = None

    def check_token(self, token: object) -> None:
        """Raises `Disconnected` before a node sees another user's token."""
        known = self._session and self._session.login.subject
        if known and _subject(token) not in (None, known):
            raise _changed()

    def connects_with(self, auth: Mapping[str, object], headers: Mapping[str, str]) -> None:
        self._login = _Login(dict(auth), dict(headers))

    def begin_session(self, session: Mapping[str, Any], meta: Mapping[str, Any]) -> None:
        """Raises `Disconnected` if `roomcast:session` is that of another user."""
        # Version 0.3.0 has added both fields.
        new = _Session(session["id"], self._login, session.get("identity_hash", "" if "at" in meta else None))
        old, self._session = self._session, new
        if not old or old.id == new.id:
            return
        if old.identity_hash is None or new.identity_hash is None:
            differs = session["reason"] == "other_identity" or old.login.subject != new.login.subject
            has_identity = new.login.auth.get("token") or new.login.auth.get("identity")
        else:
            differs, has_identity = old.identity_hash != new.identity_hash, new.identity_hash
        # A backend may give the same credentials a new identity at each connect.
        if differs and old.login != new.login:
            raise _changed()
        # A key belongs to an identity, or else to a session.
        if differs or not has_identity:
            self.key_scope += 1


def _changed() -> Disconnected:
    return Disconnected("user_changed", "the credentials now belong to another user; create another client")


def _subject(token: object) -> str | None:
    """Returns the unverified `sub` of a JWT."""
    try:
        return str(json.loads(base64.urlsafe_b64decode(str(token).split(".")[1] + "=="))["sub"])
    except (LookupError, TypeError, ValueError):
        return None
