"""Combines the runs of one quantity, and formats it."""

from dataclasses import dataclass
from statistics import median_high

from data import Failed, Measurement

# The words with which `bench` doubts a run, and their marks on the pages.
DISTURBED = "disturbed"
MARKS = {DISTURBED: "†", "generator bound": "‡", "load not reached": "‡"}


def marks_of(measurements: list[Measurement]) -> str:
    remarks = {remark for measurement in measurements for remark in measurement["remarks"]}
    return "".join(sorted({mark for doubt, mark in MARKS.items() if doubt in remarks}))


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


def figure_of(measurements: list[Measurement], table: str, row: str, name: str) -> Figure:
    runs = [run for run in measurements if (run["table"], run["row"]) == (table, row)]
    if not runs or any(name not in run["figures"] for run in runs):
        raise Failed(f"the results have no {name!r} for {row!r} in the table {table!r}")
    return Figure([run["figures"][name] for run in runs], marks_of(runs))
