"""Finds the `channel` that an application has passed to Flask-SocketIO."""

import inspect

DEFAULT_CHANNEL = "flask-socketio"


def configured_channel() -> str | None:
    """Returns the channel of the `SocketIO` that is creating its server, unless that is the default.

    Flask-SocketIO passes `channel` only to the managers that it creates, and the server does not keep the
    option. It is therefore visible only in the running `init_app`.
    """
    frame = inspect.currentframe()
    while frame:
        if (frame.f_globals.get("__name__"), frame.f_code.co_name) == ("flask_socketio", "init_app"):
            # If the constructor got the manager, `init_app` has moved the option to a variable.
            variables = frame.f_locals
            channel: str | None = variables["self"].server_options.get("channel", variables.get("channel"))
            return None if channel == DEFAULT_CHANNEL else channel
        frame = frame.f_back
    return None
