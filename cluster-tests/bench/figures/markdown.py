"""Formats Markdown, and replaces the generated parts of a page."""

import re
import textwrap

from data import Failed

WIDTH = 130


def paragraph(text: str) -> str:
    indent = "  " if text.startswith("- ") else ""
    return textwrap.fill(
        text, WIDTH, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False
    )


def table(columns: list[str], rows: list[list[str]]) -> str:
    head, *body = (f"| {' | '.join(cells)} |" for cells in [columns, *rows])
    return "\n".join([head, "|---" * len(columns) + "|", *body])


def replace_between(page: str, start: str, end: str, text: str) -> str:
    """Replaces what lies between the line `start` and the next line that begins with `end`."""
    found = re.search(f"^{re.escape(start)}\n(.*?)^{re.escape(end)}", page, re.MULTILINE | re.DOTALL)
    if not found:
        raise Failed(f"a page lacks the line {start!r}, or a later line that begins with {end!r}")
    return f"{page[: found.start(1)]}\n{text}\n\n{page[found.end(1) :]}"
