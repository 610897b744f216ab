"""What the applications of `test_hosts.py` share. `OPTIONS` has the manager's options."""

import json
import os
import signal
from typing import Any

OPTIONS: dict[str, Any] = json.loads(os.environ["OPTIONS"])
# The first message is in flight, and the others wait in the queue.
NUMBERS = range(3)


def handlers() -> list[object]:
    return [signal.getsignal(number) for number in signal.valid_signals()]
