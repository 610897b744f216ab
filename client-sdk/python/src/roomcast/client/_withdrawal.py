"""Paces the retries after the server has withdrawn a permission.

The cause can be a mistake in the cluster's document, which the operator then corrects. The client cannot tell
that from an intended change, so it retries ever more rarely, and then stops.
"""

import random
import time

DELAY_MIN_S = 1
DELAY_MAX_S = 180
"""The longest time for which the client stays silent after the correction."""
RETRYING_S = 1800
"""Enough to notice and correct a mistake. A user who stays excluded causes about 20 rejections."""


class Withdrawal:
    def __init__(self) -> None:
        self._since = self.retry_at = time.monotonic()

    def postpone(self) -> bool:
        """Sets the time of the next attempt. Returns False if the rejection is final."""
        now = time.monotonic()
        self.retry_at = now + min(max(now - self._since, DELAY_MIN_S), DELAY_MAX_S) * random.uniform(0.5, 1)
        return now - self._since < RETRYING_S
