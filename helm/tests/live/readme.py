"""Runs the blocks of the chart's README against the test's release."""

from __future__ import annotations

import re
import shlex
import textwrap
from pathlib import Path

from .cluster import FOLDER, READY, RELEASE, Cluster

BLOCK = r"(?ms)<!-- skip: needs Kubernetes; helm/e2e runs this block -->\n *```sh\n(.*?)^ *```$"
# The README defines this function in its first block.
UPGRADE = r"(?m)^upgrade\(\) .*\n"


def blocks(heading: str) -> list[str]:
    """The blocks between this heading and the next one."""
    text = (FOLDER / "README.md").read_text().partition(f"# {heading}\n")[2]
    section = re.split(r"(?m)^##+ ", text)[0]
    return [textwrap.dedent(block) for block in re.findall(BLOCK, section)]


def run(cluster: Cluster, folder: str, block: str) -> str:
    """Runs the block in the folder, where the release `chat` is the test's. Returns its output."""
    chart = Path(folder, "helm")
    if not chart.exists():
        chart.symlink_to(Path(cluster.chart).resolve())
    [upgrade] = re.findall(UPGRADE, (FOLDER / "README.md").read_text())
    script = re.sub(r"\bchat\b", RELEASE, upgrade + block).replace("-n rooms", f"-n {cluster.namespace}")
    prelude = f"""cd {shlex.quote(folder)}
        helm() {{ command {shlex.quote(cluster.helm_program)} "$@"; }}
    """
    return cluster.run(["bash", "-e", "-o", "pipefail", "-c", prelude + script], 2 * READY)
