"""Reads and writes the data file: the benchmarks' results, and the setup that produced them."""

import json
import re
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import TypedDict

ROOT = Path(__file__).resolve().parents[3]
FILE = Path(__file__).with_name("data.json")
# A measurement in the indented text of the file, where it is on the fourth level.
MEASUREMENT = re.compile(r"(?<=^ {4})\{$.*?^ {4}\}", re.MULTILINE | re.DOTALL)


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


class Measurement(TypedDict):
    """One run's result for one row, as `bench` and `counts` print it. Unknown figures are absent."""

    table: str
    row: str
    figures: dict[str, float]
    remarks: list[str]


@dataclass
class Result:
    date: str
    repeated_after_error: int = 0
    measurements: list[Measurement] = field(default_factory=list)


@dataclass
class Data:
    setup: Setup
    results: dict[str, Result] = field(default_factory=dict)

    def require_setup(self, setup: Setup) -> None:
        for name, stored in asdict(self.setup).items():
            if (found := getattr(setup, name)) != stored:
                raise Failed(f"the stored results have the {name} {stored!r}, not {found!r}; omit ONLY")

    def measurements(self, benchmark: str) -> list[Measurement]:
        if benchmark not in self.results:
            raise Failed(f"{FILE.name} has no result for {benchmark}; run: make figures ONLY={benchmark}")
        return self.results[benchmark].measurements

    def save(self) -> None:
        def on_one_line(found: re.Match[str]) -> str:
            return json.dumps(json.loads(found[0]), ensure_ascii=False)

        text = json.dumps(asdict(self), indent=1, ensure_ascii=False)
        FILE.write_text(MEASUREMENT.sub(on_one_line, text) + "\n", encoding="utf-8")


def load() -> Data:
    if not FILE.exists():
        raise Failed(f"{FILE.name} does not exist; run `make figures` without ONLY")
    stored = json.loads(FILE.read_text(encoding="utf-8"))
    return Data(Setup(**stored["setup"]), {name: Result(**item) for name, item in stored["results"].items()})
