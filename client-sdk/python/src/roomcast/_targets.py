"""Selects the recipients of an event, for publishers and backends."""

import enum
from typing import Any, Final

from . import _checks


class Everyone(enum.Enum):
    ALL = enum.auto()


ALL: Final = Everyone.ALL
"""Addresses the whole namespace. An empty list of rooms is an error, so it cannot do so by accident."""


def target(what: str, rooms: _checks.Names | Everyone, exclude: _checks.Names) -> dict[str, Any]:
    selection = {"all": True} if rooms is ALL else {"rooms": _checks.names(what, rooms)}
    return {**selection, "except": _checks.names("exclude", exclude, may_be_empty=True)}
