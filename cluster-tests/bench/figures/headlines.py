"""Writes the section "In figures" of README. Each range covers all workloads of its kind."""

import results as r
from data import Data
from figure import Figure
from markdown import paragraph
from plan import JETSTREAM_DEFAULT, JETSTREAM_SYNCED, REFERENCE, ROOMCAST, SOCKET_IO, SOCKETIOXIDE

LEGEND = {"†": "† Other processes disturbed a run.", "‡": "‡ The load generator limited a run."}


def span(figures: list[Figure]) -> str:
    """Formats the range of the medians with two significant digits."""
    medians = sorted(float(f"{figure.median:.2g}") for figure in figures)
    ends = dict.fromkeys(f"{end:,.10g}" for end in (medians[0], medians[-1]))
    return "–".join(ends) + "".join(sorted({mark for figure in figures for mark in figure.marks}))


def section(data: Data) -> str:
    def ratios(loads: list[r.Workload], column: str, peer: str, server: str = ROOMCAST) -> str:
        pairs = [(load.figure(data, server, column), load.figure(data, peer, column)) for load in loads]
        return span([Figure([ours.median / its.median], ours.marks + its.marks) for ours, its in pairs])

    _, small = r.PACED
    acks = span([load.figure(data, ROOMCAST, r.ACKS) for load in r.PUBLISHERS])
    useful = span([Figure([curve.points[-1][1]], curve.marks) for curve in r.curves(data).values()])
    ours, oxide, node = (span([small.figure(data, server, r.P50)]) for server in r.SERVERS)
    introduction = (
        f"These [figures](docs/reference/performance.md) are for {r.provenance(data)}. "
        f"Three nodes and their clients shared {data.setup.cores} cores."
    )
    items = f"""
        - **Latency includes disk syncs.** At 1,500 publishes per second, the median delivery takes {ours} ms.
          With Redis and nothing on disk, socketioxide takes {oxide} ms and socket.io {node} ms.

        - **CPU time per delivery** is {ratios(r.DELIVERIES, r.CPU, SOCKETIOXIDE)} times socketioxide's and
          {ratios(r.DELIVERIES, r.CPU, SOCKET_IO)} times socket.io's, across four workloads.

        - **A connect** takes {ratios([r.CONNECT, r.NAMED], r.CONNECT_CPU, SOCKETIOXIDE)} times socketioxide's
          CPU time. An idle connection takes {ratios([r.IDLE], r.IDLE_CPU, SOCKETIOXIDE)} times its CPU time
          and {ratios([r.IDLE], r.MEMORY, SOCKETIOXIDE)} times its memory.

        - **Durable publishes** reach {acks} per second with 1–{r.PUBLISHERS[-1].label} publishers. That is
          {ratios(r.PUBLISHERS, r.ACKS, JETSTREAM_SYNCED)} times NATS JetStream's rate when it also syncs
          every write, and {ratios(r.PUBLISHERS, r.ACKS, JETSTREAM_DEFAULT)} times its default rate.

        - **Under tenfold overload,** a leader keeps {useful} percent of its throughput, in one run per
          workload. {r.overload_limits(data)}

        - **Failover** takes {span([r.failover_seconds(data)])} s after `kill -9` of a leader.

        - **TLS, tokens and metadata** are off in the comparisons. With the production guide's deployment, a
          delivery takes {ratios(r.DELIVERIES, r.CPU, ROOMCAST, REFERENCE)} times the CPU time, and a connect
          {ratios([r.CONNECT, r.NAMED], r.CONNECT_CPU, ROOMCAST, REFERENCE)} times. An idle connection takes
          {ratios([r.IDLE], r.MEMORY, ROOMCAST, REFERENCE)} times the memory.
    """
    bullets = "\n".join(paragraph(" ".join(item.split())) for item in items.split("\n\n"))
    legend = " ".join(text for mark, text in LEGEND.items() if mark in bullets)
    notice = "<!-- `make figures` writes this section. -->"
    return "\n\n".join(filter(None, [notice, paragraph(introduction), bullets, legend]))
