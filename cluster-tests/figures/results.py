"""Names the measured quantities, and finds them in the data."""

from dataclasses import dataclass
from typing import NamedTuple

from data import Data
from output import CGROUPS, DISTURBED, KILL, Figure, Row, figure_of, marks_of, numbers_in, rows_of
from plan import ROOMCAST, SOCKET_IO, SOCKETIOXIDE

SERVERS = {ROOMCAST: "Roomcast", SOCKETIOXIDE: "socketioxide + Redis", SOCKET_IO: "socket.io + Redis Streams"}
CPU, RATE, FAULTS = "server CPU s per M deliveries", "k deliveries/s", "lost or late"
P50, P99, ACKS = "p50 ms", "p99 ms", "acknowledged/s"
CONNECT_CPU, IDLE_CPU, MEMORY = "server CPU µs per connect", "server CPU µs a second, each", "KB each"
EMPTY_CPU = "server CPU ms a second before they came"


class Workload(NamedTuple):
    benchmark: str
    title: str
    label: str

    def figure(self, data: Data, server: str, column: str) -> Figure:
        return figure_of(data.output(self.benchmark), self.title, server, column)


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


@dataclass
class Curve:
    """One overload workload: its summary, and a row for each offered load."""

    summary: Row
    steps: list[Row]

    @property
    def marks(self) -> str:
        return marks_of(self.summary["doubts"])

    @property
    def points(self) -> list[tuple[float, float]]:
        """The offered load as a multiple of the capacity, and the throughput in percent of its peak."""
        return [
            (numbers_in(step["offered/s"])[1], numbers_in(step["useful/s (of peak)"])[1])
            for step in self.steps
        ]


def curves(data: Data) -> dict[str, Curve]:
    rows = rows_of(data.output("overload"))
    steps = [row for row in rows if "offered/s" in row]
    return {
        row["workload"]: Curve(row, [step for step in steps if step["workload"] == row["workload"]])
        for row in rows
        if "capacity/s" in row
    }


def overload_limits(data: Data) -> str:
    """Returns the sentences in which the overload benchmark states each node's memory and CPU time."""
    return " ".join(dict.fromkeys(filter(CGROUPS.fullmatch, data.output("overload"))))


def disturbance(data: Data, benchmark: str) -> str:
    return marks_of(DISTURBED) if DISTURBED in data.output(benchmark) else ""


def failover_seconds(data: Data) -> Figure:
    gaps = [int(ms) / 1000 for ms in KILL.findall("\n".join(data.output("failover")))]
    return Figure(gaps, disturbance(data, "failover"))


def provenance(data: Data) -> str:
    dates = " and ".join(sorted({result.date for result in data.results.values()}))
    return f"Roomcast {data.setup.version} ({data.setup.build} build), measured on {dates}"
