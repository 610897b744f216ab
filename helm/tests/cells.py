"""Renders the two releases of docs/guides/customers.md with the page's own commands."""

from __future__ import annotations

import re
import shlex
import subprocess
import tempfile
import tomllib
from collections.abc import Callable
from pathlib import Path

import guide
import yaml
from objects import Doc, find, labels, of_kind, pod, selects


def check_cells(helm: str, chart: Path, kube: str, namespace: str,
                claim: Callable[[str, str, bool], None]) -> dict[str, list[Doc]]:
    """Returns the renderings, for the checks that every rendering gets."""
    script = "".join(guide.commands())
    with tempfile.TemporaryDirectory() as folder:
        def render(arguments: str) -> list[Doc]:
            line = [helm, "template", *shlex.split(arguments), "-n", namespace, "--kube-version", kube]
            done = subprocess.run(line, cwd=folder, stdout=subprocess.PIPE, timeout=120, check=True)
            return [doc for doc in yaml.safe_load_all(done.stdout) if doc]

        guide.prepare(Path(folder), chart)
        old, new = map(render, re.findall(r"(?m)^helm install (.+)", script))

    old_nodes, new_nodes = find(old, "StatefulSet"), find(new, "StatefulSet")
    services = {f"{doc['metadata']['name']}:{port['port']}"
                for doc in of_kind(old + new, "Service") for port in doc["spec"]["ports"]}
    named = set(re.findall(r"\b\w+-roomcast[\w-]*:\d+", guide.PAGE.read_text()))
    claim("cells", f"have the Services {named}: {services}", bool(named) and named <= services)
    secrets = {each["secret"]["secretName"] for each in pod(new_nodes)["volumes"] if "secret" in each}
    variables = [entry.get("valueFrom", {}) for nodes in (old_nodes, new_nodes)
                 for entry in pod(nodes)["containers"][0]["env"]]
    secrets |= {each["secretKeyRef"]["name"] for each in variables if "secretKeyRef" in each}
    claim("cells", f"mount the Secrets that the page creates: {secrets}",
          secrets == set(re.findall(r"create secret generic (\S+)", script)))
    reachable = {rule["ports"][0]["port"] for rule in find(new, "NetworkPolicy")["spec"]["ingress"]
                 for source in rule.get("from", [])
                 if selects(source["podSelector"]["matchLabels"], labels(old_nodes))}
    claim("cells", f"reach each other's API port, but not the peer port: {reachable}", reachable == {"api"})
    node = tomllib.loads(guide.file("a.toml"))
    settings = {**node["engine"], **node["cluster"]}
    claim("cells", "have the settings of a.toml",
          yaml.safe_load(guide.file("cell.yaml"))["settings"] == settings)
    return {"the old cell": old, "the new cell": new}
