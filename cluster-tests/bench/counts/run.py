"""Prints what each operation costs a cluster of three nodes, in counts instead of time.

The counts are sums over the nodes, which have two worker threads each. A log entry counts once.

- The `callgrind` pass counts user-space instructions and calls of mimalloc. It excludes state
  digests and the sampling of metrics.
- The `native` pass counts system calls with `perf stat`, which usually needs root. Wake-ups are
  futex, epoll_wait and writes to an eventfd. Peer messages are TCP segments with data.
- After a warm-up, work arrives in rounds. A node can split a round into batches, so each pass reports
  its log entries.
- The idle cost is measured after each operation, and subtracted. Timers need fewer wake-ups and
  messages in a busy node, so these counts are too low on an overloaded machine.
- An election, a rejection or a closed connection discards a measurement.

`make counts` takes the arguments from TESTED, ONLY, PASS, PROFILES, PATIENT and JSON.
"""

import argparse
import itertools
import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import meters
from cluster import NODES, Disturbed, Failed, Node, place_leaders, start_cluster
from operations import IDLE, NEVER_MS, OPERATIONS, Clients, Operation, Unsupported

PASSES = ["native", "callgrind"]
ATTEMPTS = 4
WARM_UP_ROUNDS = NODES
BASELINE_S = 1.5
# Native rounds are cheap, so that pass runs more of them.
NATIVE_FACTOR = 3

Costs = dict[str, float]


@dataclass
class Pass:
    """Measures one binary, either natively or in callgrind."""

    binary: Path
    label: str
    kind: str
    profiles: Path | None
    is_patient: bool

    def report(self, operation: Operation, text: str) -> None:
        print(f"counts: {self.label}, {self.kind}, {operation.name}: {text}", file=sys.stderr)

    def command(self, operation: Operation) -> list[str]:
        serve = [str(self.binary.resolve()), "serve"]
        flags = [f"--ping-interval-ms={operation.ping_interval_ms}", f"--ping-timeout-ms={NEVER_MS}"]
        # This flag also slows the Raft heartbeats, which are most of an idle second.
        may_wait = self.is_patient and operation is not IDLE
        if may_wait and b"--peer-round-trip" in subprocess.check_output([*serve, "--help"]):
            flags.append("--peer-round-trip=500ms")
        return (meters.CALLGRIND if self.kind == "callgrind" else []) + serve + flags

    @contextmanager
    def counting(self, nodes: list[Node], name: str) -> Iterator[meters.Readings]:
        readings: meters.Readings = {}
        with ExitStack() as stack:
            if self.kind == "native":
                stack.enter_context(meters.log_entries(nodes, readings, meters.ENTRIES))
                stack.enter_context(meters.system_calls(nodes, readings))
                stack.enter_context(meters.peer_messages(nodes, readings))
            else:
                keep_as = self.profiles / self.label / name if self.profiles else None
                stack.enter_context(meters.log_entries(nodes, readings, meters.CALLGRIND_ENTRIES))
                stack.enter_context(meters.instructions(nodes, readings, keep_as))
            yield readings

    def measure(self, nodes: list[Node], busy_group: int, operation: Operation) -> Costs:
        with Clients(nodes) as clients:
            clients.wait_for_none()
            place_leaders(nodes, busy_group)
            turns = range(WARM_UP_ROUNDS + operation.rounds * (NATIVE_FACTOR if self.kind == "native" else 1))
            run_round = operation.prepare(clients, len(turns))
            for turn in turns[:WARM_UP_ROUNDS]:
                run_round(turn)
            # callgrind translates code at its first use, which can cause an election.
            place_leaders(nodes, busy_group)
            with self.counting(nodes, operation.name) as busy:
                began = time.monotonic()
                count = sum(map(run_round, turns[WARM_UP_ROUNDS:]))
                self.report(operation, f"{count} in {time.monotonic() - began:.1f} s")
            if operation is IDLE:
                return {column: amount / seconds for column, (amount, seconds) in busy.items()}
            with self.counting(nodes, f"{operation.name}-baseline") as idle:
                time.sleep(BASELINE_S)
        return {
            column: (amount - seconds * idle[column].amount / idle[column].seconds) / count
            for column, (amount, seconds) in busy.items()
        }

    def measure_undisturbed(self, nodes: list[Node], busy_group: int, operation: Operation) -> Costs:
        for _ in range(ATTEMPTS):
            try:
                return self.measure(nodes, busy_group, operation)
            except Unsupported:
                return {}
            except (Disturbed, ConnectionError, TimeoutError) as error:
                self.report(operation, f"discarded, because {error}")
        raise Failed(f"all {ATTEMPTS} attempts at {operation.name} were disturbed; try --patient")

    def run(self, operations: list[Operation]) -> Iterator[tuple[Operation, Costs]]:
        for command, sharing in itertools.groupby(operations, self.command):
            with start_cluster(self.binary.resolve(), command) as nodes:
                with Clients(nodes) as clients:
                    clients.at_leader()
                    busy_group = max(nodes[0].groups(), key=lambda group: group["connected"])["group"]
                if self.kind == "callgrind":
                    meters.control_callgrind(nodes, "instrumentation", "on")
                for operation in sharing:
                    yield operation, self.measure_undisturbed(nodes, busy_group, operation)


def figure(value: float | None) -> str:
    if value is None:
        return "-"
    decimals = sum(abs(value) < limit for limit in (100, 10, 0.1))
    return f"{value:z,.{decimals}f}"


def print_table(rows: dict[tuple[Operation, str], Costs]) -> None:
    columns = [column for column in meters.COLUMNS if any(column in costs for costs in rows.values())]
    print("|", " | ".join(["Operation", "Binary", *columns]), "|")
    print("|---|---|" + "--:|" * len(columns))
    for operation, label in sorted(rows, key=lambda row: OPERATIONS.index(row[0])):
        figures = [figure(rows[operation, label].get(column)) for column in columns]
        print("|", " | ".join([operation.title, label, *figures]), "|")


def print_json(rows: dict[tuple[Operation, str], Costs]) -> None:
    """Uses the format of `bench`, with a table for each operation and a row for each binary."""
    results = [
        {"table": operation.title, "row": label, "figures": costs, "remarks": []}
        for (operation, label), costs in sorted(rows.items(), key=lambda row: OPERATIONS.index(row[0][0]))
    ]
    print(json.dumps(results, indent=2))


def labels_of(binaries: list[Path]) -> list[str]:
    names = [re.sub(r"^roomcast-([0-9a-f]{7})[0-9a-f]{33}", r"\1", binary.name) for binary in binaries]
    return [name if names.count(name) == 1 else f"{name}-{i}" for i, name in enumerate(names, 1)]


def main() -> int:
    names = [operation.name for operation in OPERATIONS]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("binaries", nargs="+", type=Path, metavar="BINARY", help="a node with its symbols")
    parser.add_argument("--only", default=",".join(names), help="operations (default: %(default)s)")
    parser.add_argument("--pass", dest="kind", choices=PASSES, help="run only this pass")
    parser.add_argument("--profiles", type=Path, metavar="DIR", help="keep callgrind's profiles in DIR")
    parser.add_argument("--patient", action="store_true", help="raise --peer-round-trip, on a slow machine")
    parser.add_argument("--json", action="store_true", help="print JSON instead of a table")
    options = parser.parse_args()
    only = options.only.split(",")
    for name in only:
        if name not in names:
            parser.error(f"{name!r} is not an operation; expected: {', '.join(names)}")
    for binary in options.binaries:
        if not binary.is_file() or not os.access(binary, os.X_OK):
            parser.error(f"{binary} is not an executable file")
    operations = [operation for operation in OPERATIONS if operation.name in only]
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))

    rows: dict[tuple[Operation, str], Costs] = {}
    failures = []
    try:
        for binary, label in zip(options.binaries, labels_of(options.binaries), strict=True):
            for kind in [options.kind] if options.kind else PASSES:
                results = Pass(binary, label, kind, options.profiles, options.patient).run(operations)
                try:
                    for operation, costs in results:
                        rows.setdefault((operation, label), {}).update(costs)
                except (Failed, Disturbed, OSError, subprocess.SubprocessError) as error:
                    failures.append(f"counts: the {kind} pass of {label} is incomplete: {error}")
    finally:
        if options.json:
            print_json(rows)
        elif rows:
            print_table(rows)
    for failure in failures:
        print(failure, file=sys.stderr)
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
