"""Describes the binary, the other servers and the machine."""

import hashlib
import json
import os
import platform
import re
import subprocess
import tomllib
from pathlib import Path

from data import ROOT, Failed, Setup

PEERS = ROOT / "cluster-tests/bench/peers"


def version_of(program: str | Path) -> str:
    found = re.search(r"\d+\.\d+\.\d+\S*", subprocess.check_output([program, "--version"], text=True))
    if not found:
        raise Failed(f"{program} --version prints no version")
    return found[0]


def hardware() -> str:
    model = re.search(r"^model name\s*: (.+)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    cpu = re.sub(r"\((R|TM)\)", "", model[1]) if model else platform.machine()
    gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    return f"{cpu}, {gib:.0f} GiB of memory"


def describe(binary: Path, build: str, nats: Path) -> Setup:
    crates = tomllib.loads((PEERS / "socketioxide/Cargo.toml").read_text())["dependencies"]
    packages = json.loads((PEERS / "socketio/package.json").read_text())["dependencies"]
    peers = (
        f"socketioxide {crates['socketioxide'].lstrip('=')}, socket.io {packages['socket.io']} "
        f"on Node.js {version_of('node')}, Redis {version_of('redis-server')} and NATS {version_of(nats)}"
    )
    digest = hashlib.sha256(binary.read_bytes()).hexdigest()
    return Setup(version_of(binary), build, digest, len(os.sched_getaffinity(0)), hardware(), peers)


def user_seconds_of_others() -> float:
    """Returns the user time of all processes, except this program's finished descendants."""
    user, nice = Path("/proc/stat").read_text().split()[1:3]
    return (int(user) + int(nice)) / os.sysconf("SC_CLK_TCK") - os.times().children_user
