"""Checks the version that a node states (docs/reference/versions.md)."""

import logging
import re

from ._results import RoomcastError

NEEDED = "0.5"
"""The oldest nodes that have everything this package uses."""
HEADER = "roomcast-version"
MISMATCH = "version_mismatch"

_logger = logging.getLogger("roomcast")


def _numbers(version: object) -> tuple[int, ...]:
    found = re.match(r"([0-9]{1,9})\.([0-9]{1,9})", version) if isinstance(version, str) else None
    return tuple(map(int, found.groups())) if found else ()


def describe_mismatch(server: str, stated: object, unstated: str) -> str | None:
    """Describes the problem if a server is too old. `unstated` says what a missing version means."""
    if _numbers(stated) >= _numbers(NEEDED):
        return None
    found = stated if _numbers(stated) else f"0.4 or earlier (or {unstated})"
    return (
        f"{server} runs Roomcast {found}, but this package needs {NEEDED} or later;"
        " upgrade the nodes, and restart this process"
    )


class VersionCheck:
    """Remembers that a node's API port was too old, so that its client sends nothing more."""

    def __init__(self) -> None:
        self._problem: str | None = None

    def note(self, node: str, stated: object) -> None:
        """Takes the header of a response that certainly comes from a node, and not from a proxy."""
        problem = describe_mismatch(f"the node at {node}", stated, f"a proxy removes the header {HEADER}")
        if problem and not self._problem:
            self._problem = problem
            # The node may have applied the request, whose caller then gets no error.
            _logger.error("roomcast: %s", problem)

    @property
    def mismatch(self) -> RoomcastError | None:
        return RoomcastError(MISMATCH, self._problem) if self._problem else None

    def require(self) -> None:
        if mismatch := self.mismatch:
            raise mismatch
