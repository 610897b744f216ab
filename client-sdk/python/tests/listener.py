"""A client that records what its handlers receive."""

from typing import Any

from cluster import DEADLINE_S, Cluster, until
from roomcast import Client, Event, Gap


class Listener(Client):
    def __init__(self, cluster: Cluster, namespace: str, **options: Any) -> None:
        self.gaps: list[Gap] = []
        self.events: list[Event] = []
        defaults = {"urls": cluster.urls, "token": cluster.token(), "timeout": DEADLINE_S}
        options = {**defaults, "on_gap": self.gaps.append, **options}
        super().__init__(namespace=namespace, **options)
        self.on("n")(self.events.append)

    @property
    def values(self) -> list[Any]:
        return [event.args[0] for event in self.events]

    @property
    def room_gaps(self) -> list[Gap]:
        return [gap for gap in self.gaps if gap.rooms]

    async def expect(self, *values: object) -> None:
        """Waits for every occurrence of the last value, and compares all values."""
        await until(lambda: self.values.count(values[-1]) >= values.count(values[-1]))
        assert self.values == list(values)
