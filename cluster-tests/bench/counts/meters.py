"""Counts what the nodes do while a `with` block runs.

Each meter adds its readings at the block's end. run.py describes the method.
"""

import re
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from subprocess import PIPE, STDOUT
from typing import NamedTuple

from cluster import DEADLINE_S, HOST, Disturbed, Failed, Node, running

INSTRUCTIONS, ALLOCATIONS = "Instructions", "Allocations"
SYSTEM_CALLS, WAKE_UPS, PEER_MESSAGES = "System calls", "Of those, wake-ups", "Peer messages"
ENTRIES, CALLGRIND_ENTRIES = "Log entries", "Log entries in callgrind"
COLUMNS = [INSTRUCTIONS, ALLOCATIONS, SYSTEM_CALLS, WAKE_UPS, PEER_MESSAGES, ENTRIES, CALLGRIND_ENTRIES]

CALLGRIND = [
    "valgrind",
    "--tool=callgrind",
    "--instr-atstart=no",
    "--separate-recs=1",
    "--dump-line=no",
    "--callgrind-out-file=profile-%p",
    "--vgdb-prefix=vgdb",
    # A node samples its metrics every ten seconds. That would fall into some measurements only.
    "--toggle-collect=roomcast::*::Diagnostics::read",
    "--toggle-collect=roomcast::*::Insight::read",
    # So would the digest of the state, which a young log takes often.
    "--toggle-collect=<roomcast*::seeded_hash",
    "--collect-atstart=yes",
]
SAMPLING = re.compile(r"metrics_exporter_prometheus::formatting::write_")
ALLOCATOR_ENTRY = re.compile(r"mi_(m|z|c|re)alloc(_aligned)?")
ALL_CALLS = "raw_syscalls:sys_enter"
# tokio wakes a thread in epoll by writing 8 bytes to an eventfd.
WAKE_UP_EVENTS = [
    "--event=syscalls:sys_enter_futex,syscalls:sys_enter_epoll_*wait",
    "--event=syscalls:sys_enter_write",
    "--filter=count==8",
]


class Reading(NamedTuple):
    amount: float
    seconds: float


Readings = dict[str, Reading]


@contextmanager
def log_entries(nodes: list[Node], readings: Readings, column: str) -> Iterator[None]:
    """Also detects elections. It causes work in a node, so it must enclose the other meters."""
    before, began = nodes[0].groups(), time.monotonic()
    yield
    entries = 0
    for old, new in zip(before, nodes[0].groups(), strict=True):
        if old["term"] != new["term"]:
            raise Disturbed(f"group {new['group']} held an election")
        entries += new["applied"] - old["applied"]
    readings[column] = Reading(entries, time.monotonic() - began)


@contextmanager
def peer_messages(nodes: list[Node], readings: Readings) -> Iterator[None]:
    ends = " or ".join(f"{end} {HOST}:{node.peer_port}" for node in nodes for end in ("src", "dst"))

    def segments() -> dict[str, int]:
        listing = subprocess.check_output(["ss", "-tinHO", "state", "established", ends], text=True)
        found = re.findall(r"^\d+ +\d+ +(\S+) +(\S+).* data_segs_out:(\d+)", listing, re.MULTILINE)
        return {f"{local} {remote}": int(count) for local, remote, count in found}

    before, began = segments(), time.monotonic()
    if not before:
        raise Failed("ss shows no connection between the nodes")
    yield
    after = segments()
    if before.keys() - after.keys():
        raise Disturbed("a connection between nodes closed")
    readings[PEER_MESSAGES] = Reading(sum(after.values()) - sum(before.values()), time.monotonic() - began)


@contextmanager
def system_calls(nodes: list[Node], readings: Readings) -> Iterator[None]:
    pids = ",".join(str(node.process.pid) for node in nodes)
    command = ["perf", "stat", "-x,", "--delay=-1", "--control=fd:0,1", f"--pid={pids}", "-e", ALL_CALLS]
    with running([*command, *WAKE_UP_EVENTS], stdin=PIPE, stdout=PIPE, stderr=PIPE) as perf:

        def control(order: str) -> float:
            assert perf.stdin and perf.stdout and perf.stderr
            print(order, file=perf.stdin, flush=True)
            if "ack" not in perf.stdout.readline():
                raise Failed(f"perf cannot count system calls; it may need root:\n{perf.stderr.read()}")
            return time.monotonic()

        began = control("enable")
        yield
        seconds = control("disable") - began
        perf.send_signal(signal.SIGINT)
        report = perf.communicate(timeout=DEADLINE_S)[1]
    counts = {name: int(count) for count, name in re.findall(r"^(\d+),,([^,]+)", report, re.MULTILINE)}
    if ALL_CALLS not in counts:
        raise Failed(f"perf counted no system calls:\n{report}")
    readings[SYSTEM_CALLS] = Reading(counts.pop(ALL_CALLS), seconds)
    readings[WAKE_UPS] = Reading(sum(counts.values()), seconds)


def control_callgrind(nodes: list[Node], *order: str) -> None:
    with ExitStack() as stack:
        calls = []
        for node in nodes:
            command = ["vgdb", "--vgdb-prefix=vgdb", "--max-invoke-ms=0", f"--pid={node.process.pid}", *order]
            calls.append(stack.enter_context(running(command, cwd=node.folder, stdout=PIPE, stderr=STDOUT)))
        for call in calls:
            output = call.communicate(timeout=DEADLINE_S)[0]
            if call.returncode:
                raise Failed(f"vgdb {' '.join(order)} failed:\n{output}")


def read_profile(profile: str) -> tuple[int, int]:
    """Returns the instructions, and the calls of mimalloc's entry points from outside mimalloc."""
    names: dict[str, str] = {}
    current = {"fn": "", "cfn": ""}
    allocations = 0
    for key, id, name, calls in re.findall(r"^(?:(c?fn)=\((\d+)\) ?(.*)|calls=(\d+))", profile, re.MULTILINE):
        if key:
            current[key] = names.setdefault(id, name)
        elif int(calls) and SAMPLING.match(current["cfn"]):
            raise Disturbed("a node sampled its metrics outside the functions that CALLGRIND excludes")
        elif ALLOCATOR_ENTRY.fullmatch(current["cfn"]) and not current["fn"].startswith(("mi_", "_mi_")):
            allocations += int(calls)
    totals = re.search(r"^totals: (\d+)", profile, re.MULTILINE)
    if not totals or not allocations:
        raise Failed("a profile shows no call of mimalloc; expected: a node binary with its symbols")
    return int(totals[1]), allocations


@contextmanager
def instructions(nodes: list[Node], readings: Readings, keep_as: Path | None) -> Iterator[None]:
    control_callgrind(nodes, "zero")
    began = time.monotonic()
    yield
    seconds = time.monotonic() - began
    control_callgrind(nodes, "dump")
    profiles = []
    for node in nodes:
        [profile] = node.folder.glob(f"profile-{node.process.pid}.*")
        profiles.append(profile.read_text())
        if keep_as:
            keep_as.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(profile, f"{keep_as}.node{node.id}")
        profile.unlink()
    counts = map(read_profile, profiles)
    for column, amounts in zip((INSTRUCTIONS, ALLOCATIONS), zip(*counts, strict=True), strict=True):
        readings[column] = Reading(sum(amounts), seconds)
