"""Flask-SocketIO's `channel` keeps applications apart, as it does with Redis."""

from collections.abc import Callable
from typing import Any

import pytest
from flask import Flask
from flask_socketio import SocketIO

from roomcast.manager import RoomcastManager

SETUPS: dict[str, Callable[[RoomcastManager, str], object]] = {
    "constructor": lambda manager, name: SocketIO(Flask("app"), client_manager=manager, channel=name),
    "worker": lambda manager, name: SocketIO(message_queue=None, client_manager=manager, channel=name),
    "init_app": lambda manager, name: SocketIO().init_app(Flask("app"), client_manager=manager, channel=name),
    "both first": lambda manager, name: SocketIO(client_manager=manager, channel=name).init_app(Flask("app")),
    "manager first": lambda manager, name: SocketIO(client_manager=manager).init_app(
        Flask("app"), channel=name
    ),
    "channel first": lambda manager, name: SocketIO(channel=name).init_app(
        Flask("app"), client_manager=manager
    ),
    "twice": lambda manager, name: SocketIO(Flask("app"), client_manager=manager, channel=name).init_app(
        Flask("app")
    ),
}


def unconnected(channel: str | None = None) -> RoomcastManager:
    options: dict[str, Any] = {"channel": channel} if channel else {}
    return RoomcastManager("127.0.0.1:1", write_only=True, **options)


@pytest.mark.parametrize("setup", SETUPS)
@pytest.mark.parametrize(
    ("own", "of_flask", "expected", "warns"),
    [
        (None, "acme", "acme", True),
        (None, "flask-socketio", "socketio", False),
        ("acme", "acme", "acme", False),
        ("socketio", "acme", "socketio", True),
    ],
)
def test_a_manager_without_a_channel_uses_that_of_flask(
    setup: str, own: str | None, of_flask: str, expected: str, warns: bool, recwarn: pytest.WarningsRecorder
) -> None:
    manager = unconnected(own)
    SETUPS[setup](manager, of_flask)
    assert (manager.channel, manager._channel.namespace) == (expected, f"/python-socketio/{expected}")
    assert any("RoomcastManager" in str(warning.message) for warning in recwarn) == warns


def test_an_invalid_channel_is_rejected() -> None:
    with pytest.raises(ValueError, match="channel is 'a,b'"):
        SETUPS["constructor"](unconnected(), "a,b")


def test_a_manager_in_use_does_not_change_its_channel() -> None:
    manager = unconnected()
    manager.flush()
    with pytest.raises(RuntimeError, match="already uses"):
        SETUPS["constructor"](manager, "acme")
