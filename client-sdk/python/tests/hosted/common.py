"""What the applications of `test_hosts.py` share. `OPTIONS` has the manager's options."""

import json
import os
import signal
from typing import Any

OPTIONS: dict[str, Any] = json.loads(os.environ["OPTIONS"])
NUMBERS = range(3)
PAUSE_S = 0.05
"""After this pause, the first message is in flight, so the others wait in the queue."""


def handlers() -> list[object]:
    return [signal.getsignal(number) for number in signal.valid_signals()]
