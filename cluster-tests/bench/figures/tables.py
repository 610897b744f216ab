"""Writes the generated parts of the performance page."""

import results as r
from data import Data
from figure import marks_of, rounded
from markdown import paragraph, table
from plan import JETSTREAM_DEFAULT, JETSTREAM_SYNCED, REFERENCE, ROOMCAST, SOCKET_IO


def setup(data: Data) -> str:
    text = (
        f"The figures are for {r.provenance(data)}. "
        f"The machine had {data.setup.cores} cores ({data.setup.machine}). "
        f"The other servers were {data.setup.peers}."
    )
    for name, result in data.results.items():
        if result.repeated_after_error:
            text += f" `{name}` repeated {result.repeated_after_error} of its runs after an error."
    return paragraph(text)


def peers(data: Data) -> str:
    def row(label: str, workload: r.Workload, column: str) -> list[str]:
        # The socket.io server does not implement a join in the connect.
        servers = [server for server in r.SERVERS if (workload, server) != (r.NAMED, SOCKET_IO)]
        cells = {server: workload.figure(data, server, column).with_range() for server in servers}
        return [label, *(cells.get(server, "not measured") for server in r.SERVERS)]

    def irregular(label: str, loads: list[r.Workload]) -> list[str]:
        def worst(server: str) -> str:
            return rounded(max(max(load.figure(data, server, r.FAULTS).values) for load in loads))

        return [f"Reordered or missing, worst run: {label}", *map(worst, r.SERVERS)]

    def runs(server: str) -> str:
        figures = [r.PACED[0].figure(data, server, r.CPU), r.IDLE.figure(data, server, r.MEMORY)]
        return ", ".join(str(len(figure.values)) for figure in figures)

    rows = [
        *(row(f"CPU µs/delivery: {load.label}", load, r.CPU) for load in r.DELIVERIES),
        *(row(f"Deliveries/ms: {load.label}", load, r.RATE) for load in r.DELIVERIES),
        *(row(f"Latency {p}: {load.label}", load, p) for load in r.PACED for p in (r.P50, r.P99)),
        irregular("paced", r.PACED),
        irregular("saturated", r.SATURATED),
        *(row(f"CPU µs: {load.label}", load, r.CONNECT_CPU) for load in (r.CONNECT, r.NAMED)),
        row("CPU µs/s per idle connection", r.IDLE, r.IDLE_CPU),
        row("CPU ms/s before they connect", r.IDLE, r.EMPTY_CPU),
        row("KiB per idle connection", r.IDLE, r.MEMORY),
        ["Runs: deliveries, connections", *map(runs, r.SERVERS)],
    ]
    return table(["Measurement", *r.SERVERS.values()], rows)


def publishers(data: Data) -> str:
    def cell(load: r.Workload, server: str) -> str:
        rate, p50, p99 = (load.figure(data, server, column) for column in (r.ACKS, r.P50, r.P99))
        return f"{rate.with_range()}; {p50}/{p99} ms"

    servers = [ROOMCAST, JETSTREAM_SYNCED, JETSTREAM_DEFAULT]
    rows = [[load.label, *(cell(load, server) for server in servers)] for load in r.PUBLISHERS]
    runs = len(r.PUBLISHERS[0].figure(data, ROOMCAST, r.ACKS).values)
    legend = f"Each cell has the acknowledgements per second and the p50/p99 latency, from {runs} runs."
    columns = ["Publishers", "Roomcast", "JetStream, syncing every write", "JetStream, default"]
    return f"{legend}\n\n{table(columns, rows)}"


def reference(data: Data) -> str:
    def row(label: str, load: r.Workload, column: str) -> list[str]:
        return [label, *(load.figure(data, server, column).with_range() for server in (REFERENCE, ROOMCAST))]

    rows = [
        *(row(f"CPU µs/delivery: {load.label}", load, r.CPU) for load in r.DELIVERIES),
        *(row(f"Latency {p}: {load.label}", load, p) for load in r.PACED for p in (r.P50, r.P99)),
        *(row(f"CPU µs: {load.label}", load, r.CONNECT_CPU) for load in (r.CONNECT, r.NAMED)),
        row("KiB per idle connection", r.IDLE, r.MEMORY),
        *(row(f"Publishes/s: {load.label} in flight", load, r.ACKS) for load in r.PUBLISHERS),
    ]
    return table(["Measurement", "Reference deployment", "Development mode"], rows)


def write_interval(data: Data) -> str:
    cells = [(r.BUSY_WRITES, "writes per delivery"), (r.BUSY, r.CPU), (r.BUSY, r.P50), (r.BUSY, r.P99)]
    rows = [
        [f"`{interval}`", *(load.figure(data, interval, column).with_range() for load, column in cells)]
        for interval in r.INTERVALS
    ]
    return table(["Interval", "Writes/delivery", "CPU µs/delivery", "Latency p50 ms", "Latency p99 ms"], rows)


def stages(data: Data) -> str:
    def cells(load: r.Workload, server: str) -> list[str]:
        apply, fan_out = (load.figure(data, server, column) for column in ("apply µs", "fan-out µs"))
        ceiling = float(f"{1e6 / max(apply.median, fan_out.median):.2g}")
        return [f"{apply}; {fan_out}", rounded(ceiling)]

    rows = [[load.label, *cells(load, REFERENCE), *cells(load, ROOMCAST)] for load in r.STAGES]
    return table(["Operation", "Reference deployment, µs", "Ceiling/s", "Development mode, µs", "Ceiling/s"], rows)


def overload(data: Data) -> str:
    curves = r.curves(data)
    steps = [step["figures"] for curve in curves.values() for step in curve.steps]

    def total(column: str) -> str:
        is_known = all(column in step for step in steps)
        return f"{sum(step[column] for step in steps):.0f}" if is_known else "an unknown number of"

    def settling(figures: dict[str, float]) -> str:
        return f"{figures['normal after s']:.1f}" if "normal after s" in figures else "not settled"

    rows = [
        [
            f"`{name}`{curve.marks}",
            f"{curve.highest['capacity/s']:.0f}",
            f"{curve.points[-1][1]:.0f}%",
            f"{curve.highest['quiet p99 ms']:.0f} ({curve.highest['quiet failures']:.0f})",
            settling(curve.highest),
        ]
        for name, curve in curves.items()
    ]
    limits = r.overload_limits(data)
    damage = (
        f"{limits} All loads together caused {total('elections')} elections, {total('kills')} node deaths "
        f"and {total('bystander disconnects')} disconnects in quiet namespaces. "
        f"The largest node used {max(step['peak MiB'] for step in steps):.0f} MiB."
    )
    columns = ["Workload", "Capacity, requests/s", "Useful throughput", "Quiet p99, ms (failed)", "Settling, s"]
    return f"{table(columns, rows)}\n\n{paragraph(damage)}"


def failover(data: Data) -> str:
    seconds = r.failover_seconds(data)
    return paragraph(
        f"After `kill -9` of a leader of the reference deployment, the next publish was acknowledged in "
        f"{seconds.with_range()} seconds, over {len(seconds.values)} kills."
    )


def counts(data: Data) -> str:
    columns = ["Instructions", "Allocations", "System calls", "Peer messages"]

    def cell(count: float | None) -> str:
        # Subtracting the idle cost can leave a small negative count.
        return "-" if count is None else rounded(max(0, count))

    cells = [
        [run["table"] + marks_of([run]), *(cell(run["figures"].get(column)) for column in columns)]
        for run in data.measurements("counts")
    ]
    return table(["Operation", *columns], cells)


PARTS = {
    part.__name__: part
    for part in (setup, peers, publishers, reference, write_interval, stages, overload, failover, counts)
}
