"""Lists the runs of each benchmark."""

from typing import NamedTuple

# The servers' names in the results of `bench`.
ROOMCAST = "Roomcast x 3"
REFERENCE = "Roomcast, reference deployment"
SOCKETIOXIDE = "socketioxide x 3, Redis"
SOCKET_IO = "socket.io x 3, Redis Streams"
JETSTREAM_SYNCED = "JetStream R3, sync always"
JETSTREAM_DEFAULT = "JetStream R3, sync by default"

RUNS = 5
# Fewer runs of socket.io shorten the measurement. Odd numbers make each median a measured value.
SOCKET_IO_RUNS = {"fan_out": 3, "rooms": 3, "idle": 1}
# For the benchmarks other than the comparisons with Socket.IO servers.
FEWER_RUNS = 3
WORKLOADS = ["publishes", "emits", "connects", "resumes", "history", "slow_readers"]
ONE_RUN = {"RUNS": "1", "PERIOD_S": "2", "ATTEMPTS": "2"}


class Run(NamedTuple):
    program: str
    variables: dict[str, str]


def comparison(*parts: str) -> list[Run]:
    runs = []
    for turn in range(RUNS):
        for part in parts:
            beside = [SOCKETIOXIDE, SOCKET_IO] if turn < SOCKET_IO_RUNS[part] else [SOCKETIOXIDE]
            servers = ";".join([REFERENCE, *beside])
            runs.append(Run("bench", {**ONE_RUN, "ONLY": part, "PEERS": "1", "BESIDE": servers}))
    return runs


BENCHMARKS = {
    "deliveries": comparison("fan_out", "rooms"),
    "connections": comparison("idle"),
    **{
        name: [Run("bench", {**ONE_RUN, "ONLY": name})] * FEWER_RUNS
        for name in ("publishers", "write_interval", "stages")
    },
    "overload": [Run("overload", {"ONLY": workload, "AT": "member"}) for workload in WORKLOADS],
    "failover": [Run("failover", {})],
    "counts": [Run("counts", {})],
}
