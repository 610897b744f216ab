"""Writes the performance page's tables, the charts and README's figures from the data file."""

import argparse
import sys
from pathlib import Path

import charts
import headlines
import tables
from data import ROOT, Data, Failed, load
from markdown import replace_between

PAGE, README, IMAGES = ROOT / "docs/reference/performance.md", ROOT / "README.md", ROOT / "docs/images"


def read(path: Path) -> str:
    return path.read_text(encoding="utf-8") if path.exists() else ""


def files(data: Data) -> dict[Path, str]:
    page = read(PAGE)
    for name, part in tables.PARTS.items():
        page = replace_between(page, f"<!-- generated {name} -->", f"<!-- end {name} -->", part(data))
    return {
        PAGE: page,
        README: replace_between(read(README), "## In figures", "## ", headlines.section(data)),
        IMAGES / "peers.svg": charts.peers(data),
        IMAGES / "overload.svg": charts.overload(data),
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="write nothing, and fail if a file differs")
    options = parser.parse_args()
    stale = {path: text for path, text in files(load()).items() if text != read(path)}
    if stale and options.check:
        names = ", ".join(str(path.relative_to(ROOT)) for path in stale)
        raise Failed(f"the data file disagrees with {names}; run: make figures-render")
    for path, text in stale.items():
        path.write_text(text, encoding="utf-8")


if __name__ == "__main__":
    try:
        main()
    except Failed as failure:
        sys.exit(f"figures: {failure}")
