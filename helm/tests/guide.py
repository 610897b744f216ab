"""The files and commands of docs/guides/customers.md, which has their only copy."""

from __future__ import annotations

import re
from pathlib import Path

PAGE = Path(__file__).resolve().parents[2] / "docs" / "guides" / "customers.md"


def blocks(directive: str) -> list[str]:
    """The code blocks that follow this directive."""
    return re.findall(rf"(?ms)^<!-- {re.escape(directive)} -->\n```\w*\n(.*?)^```$", PAGE.read_text())


def file(name: str) -> str:
    [text] = blocks(f"file: {name}")
    return text


def commands() -> list[str]:
    """The blocks that need Kubernetes."""
    return blocks("skip: needs Kubernetes; helm/e2e runs this block")


def prepare(folder: Path, chart: Path) -> None:
    """Creates the files that the page's `helm install` commands read."""
    for name in ("cell.yaml", "cells.toml"):
        (folder / name).write_text(file(name))
    (folder / "helm").symlink_to(chart.resolve())
