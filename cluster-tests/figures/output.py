"""Parses the output of the benchmarks."""

import re
from dataclasses import dataclass
from statistics import median_high

from data import Failed

# The words with which `bench` doubts a run, and their marks on the pages.
DISTURBED = "disturbed"
MARKS = {DISTURBED: "†", "generator bound": "‡", "load not reached": "‡"}
CGROUPS = re.compile(r"A cgroup limits each node to \d+ MiB\.|Each node has \d+% of a core\.")
KILL = re.compile(r"kill \d+: node \d+ led group \d+: (\d+) ms")
TITLE = re.compile(r"\d+ (sockets|rooms|connects|idle|publisher).*")
TABLE_LINE = re.compile(r"\|.*\|")

Row = dict[str, str]


def results_in(text: str) -> list[str]:
    """Drops progress and diagnostics, which can contain paths."""
    kept = (CGROUPS, KILL, TITLE, TABLE_LINE)
    return [line for line in text.splitlines() if any(pattern.fullmatch(line) for pattern in kept)]


def rows_of(lines: list[str]) -> list[Row]:
    """Returns the rows of all Markdown tables. The key `title` has the last other line before a row."""
    rows: list[Row] = []
    columns: list[str] = []
    title = ""
    for line, following in zip(lines, [*lines[1:], ""]):
        cells = [cell.strip() for cell in line.split("|")[1:-1]]
        if not cells:
            title = line
        elif following.lstrip("| ").startswith("---"):
            columns = cells
        elif not cells[0].startswith("---"):
            rows.append({"title": title, **dict(zip(columns, cells, strict=True))})
    return rows


def numbers_in(cell: str) -> list[float]:
    return [float(found) for found in re.findall(r"\d+(?:\.\d+)?", cell)]


def marks_of(doubts: str) -> str:
    return "".join(sorted({mark for doubt, mark in MARKS.items() if doubt in doubts}))


def rounded(value: float) -> str:
    """Formats a value with at most three significant digits and two decimals."""
    value = float(f"{value:.3g}")
    return f"{value:,.2f}".rstrip("0").rstrip(".")


@dataclass
class Figure:
    """One quantity in all runs."""

    values: list[float]
    marks: str

    @property
    def median(self) -> float:
        return median_high(self.values)

    def __str__(self) -> str:
        return rounded(self.median) + self.marks

    def with_range(self) -> str:
        least, most = rounded(min(self.values)), rounded(max(self.values))
        return str(self) if least == most else f"{self} ({least}–{most})"


def figure_of(lines: list[str], title: str, server: str, column: str) -> Figure:
    rows = [row for row in rows_of(lines) if (row["title"], row["server"]) == (title, server)]
    if not rows or column not in rows[0]:
        raise Failed(f"the output has no {column!r} for {server!r} in the table {title!r}")
    return Figure([float(row[column]) for row in rows], marks_of(" ".join(row["in doubt"] for row in rows)))
