"""Reads and writes the data file: the benchmarks' output, and the setup that produced it."""

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
FILE = Path(__file__).with_name("data.json")


class Failed(Exception):
    """The message is for the user."""


@dataclass
class Setup:
    version: str
    build: str
    sha256: str
    cores: int
    machine: str
    peers: str


@dataclass
class Result:
    date: str
    repeated_after_error: int = 0
    output: list[str] = field(default_factory=list)


@dataclass
class Data:
    setup: Setup
    results: dict[str, Result] = field(default_factory=dict)

    def require_setup(self, setup: Setup) -> None:
        for name, stored in asdict(self.setup).items():
            if (found := getattr(setup, name)) != stored:
                raise Failed(f"the stored results have the {name} {stored!r}, not {found!r}; omit ONLY")

    def output(self, benchmark: str) -> list[str]:
        if benchmark not in self.results:
            raise Failed(f"{FILE.name} has no result for {benchmark}; run: make figures ONLY={benchmark}")
        return self.results[benchmark].output

    def save(self) -> None:
        FILE.write_text(json.dumps(asdict(self), indent=1, ensure_ascii=False) + "\n", encoding="utf-8")


def load() -> Data:
    if not FILE.exists():
        raise Failed(f"{FILE.name} does not exist; run `make figures` without ONLY")
    stored = json.loads(FILE.read_text(encoding="utf-8"))
    return Data(Setup(**stored["setup"]), {name: Result(**item) for name, item in stored["results"].items()})
