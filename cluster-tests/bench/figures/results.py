"""Names the measured quantities, and finds them in the data."""

from dataclasses import dataclass
from typing import NamedTuple

from data import Data, Measurement
from figure import Figure, figure_of, marks_of
from plan import ROOMCAST, SOCKET_IO, SOCKETIOXIDE, WORKLOADS

SERVERS = {ROOMCAST: "Roomcast", SOCKETIOXIDE: "socketioxide + Redis", SOCKET_IO: "socket.io + Redis Streams"}
CPU, RATE, FAULTS = "server CPU s per M deliveries", "k deliveries/s", "lost or late"
P50, P99, ACKS = "p50 ms", "p99 ms", "acknowledged/s"
CONNECT_CPU, IDLE_CPU, MEMORY = "server CPU µs per connect", "server CPU µs a second, each", "KB each"
FAILOVER, LIMITS = "failover", "cgroup limits"
EMPTY_CPU = "server CPU ms a second before they came"


class Workload(NamedTuple):
    benchmark: str
    title: str
    label: str

    def figure(self, data: Data, server: str, column: str) -> Figure:
        return figure_of(data.measurements(self.benchmark), self.title, server, column)


LARGE, SMALL = "1000 sockets in a room", "1000 rooms of 10 sockets"
PACED = [
    Workload("deliveries", f"{LARGE}, 60 publishes/s", "large room, paced"),
    Workload("deliveries", f"{SMALL}, 1500 publishes/s", "small rooms, paced"),
]
SATURATED = [
    Workload("deliveries", f"{LARGE}, 8 publishes in flight", "large room, saturated"),
    Workload("deliveries", f"{SMALL}, 64 publishes in flight", "small rooms, saturated"),
]
DELIVERIES = PACED + SATURATED
CONNECT = Workload("connections", "10000 connects: upgrade, CONNECT, join with answer", "connect, then join")
NAMED = Workload("connections", "10000 connects: room named in the connect", "join in the connect")
IDLE = Workload("connections", "10000 idle connections, with heartbeats", "idle connection")
PUBLISHERS = [
    Workload("publishers", f"{count} publisher(s), each durable publish acknowledged", f"{count:,}")
    for count in (1, 64, 1024)
]
INTERVALS = ["0ms", "5ms", "20ms"]
BUSY = Workload("write_interval", f"{LARGE}, 200 publishes/s, by write interval", "busy room")
BUSY_WRITES = BUSY._replace(title=f"{BUSY.title}: writes")
STAGES = [
    Workload("stages", "serial stages: delivery", "Delivery in a room of 10,000"),
    Workload("stages", "serial stages: publish", "Publish to a room of 10"),
    Workload("stages", "serial stages: connect", "Connect that names its room"),
]


@dataclass
class Curve:
    """One overload workload, with a measurement for each offered load."""

    steps: list[Measurement]

    @property
    def highest(self) -> dict[str, float]:
        return self.steps[-1]["figures"]

    @property
    def marks(self) -> str:
        return marks_of(self.steps[-1:])

    @property
    def points(self) -> list[tuple[float, float]]:
        """The offered load as a multiple of the capacity, and the throughput in percent of its peak."""
        return [(step["figures"]["times capacity"], step["figures"]["% of peak"]) for step in self.steps]


def curves(data: Data) -> dict[str, Curve]:
    steps = data.measurements("overload")
    return {
        name: Curve([step for step in steps if step["table"] == f"overload: {name} at a member"])
        for name in WORKLOADS
    }


def overload_limits(data: Data) -> str:
    memory, cpu = (
        figure_of(data.measurements("overload"), LIMITS, "each node", name) for name in ("MiB", "% of a core")
    )
    return f"A cgroup limits each node to {memory.median:.0f} MiB. Each node has {cpu.median:.0f}% of a core."


def failover_seconds(data: Data) -> Figure:
    gaps = figure_of(data.measurements("failover"), FAILOVER, ROOMCAST, "ms")
    return Figure([ms / 1000 for ms in gaps.values], gaps.marks)


def provenance(data: Data) -> str:
    dates = " and ".join(sorted({result.date for result in data.results.values()}))
    return f"Roomcast {data.setup.version} ({data.setup.build} build), measured on {dates}"
