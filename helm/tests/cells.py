"""Renders the two releases of docs/guides/customers.md with the page's own commands."""

from __future__ import annotations

import re
import shlex
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path

import guide
import yaml
from backups import reachable_ports
from document import mounted_secrets
from objects import Doc, of_kind, servers, watcher


def check_cells(helm: str, chart: Path, kube: str, namespace: str,
                claim: Callable[[str, str, bool], None]) -> dict[str, list[Doc]]:
    """Returns the renderings, for the checks that every rendering gets."""
    script = "".join(guide.commands())
    with tempfile.TemporaryDirectory() as folder:
        def render(arguments: str) -> list[Doc]:
            own = shlex.join(["-n", namespace, "--kube-version", kube])
            line = ["bash", "-c", f"{shlex.quote(helm)} template {arguments} {own}"]
            done = subprocess.run(line, cwd=folder, stdout=subprocess.PIPE, timeout=120, check=True)
            return [doc for doc in yaml.safe_load_all(done.stdout) if doc]

        guide.prepare(Path(folder), chart)
        old, new = map(render, re.findall(r"(?m)^helm install (.+)", script))

    services = {f"{doc['metadata']['name']}:{port['port']}"
                for doc in of_kind(old + new, "Service") for port in doc["spec"]["ports"]}
    named = set(re.findall(r"\b\w+-roomcast[\w-]*:\d+", guide.PAGE.read_text()))
    claim("cells", f"have the Services {named}: {services}", bool(named) and named <= services)
    secrets = {*mounted_secrets(old), *mounted_secrets(new)}
    claim("cells", f"mount the Secrets that the page creates: {secrets}",
          secrets == set(re.findall(r"create secret generic (\S+)", script)))
    reachable = {port for workload in [*servers(old), watcher(old)] for port in reachable_ports(new, workload)}
    claim("cells", f"reach no restricted port of each other: {reachable}", not reachable)
    return {"the old cell": old, "the new cell": new}
