"""The released name of `roomcast.backend`, for programs that also use their own generated stubs."""

from typing import Any

import api_pb2 as api
import backend_pb2 as backend
from roomcast._payload import dumps
from roomcast.backend import REDIAL_PAUSE_S, Backend, Refused

__all__ = ["REDIAL_PAUSE_S", "Backend", "Refused", "api", "backend", "event"]


def event(name: str, *args: object) -> Any:
    return api.Event(name=name, args=dumps(args))
