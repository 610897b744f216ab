"""A split between two releases, with the files and commands of docs/guides/customers.md."""

from __future__ import annotations

import json
import secrets
import shlex
import tempfile
from collections.abc import Callable
from pathlib import Path

from .. import guide
from .api import Api, api_of
from .cluster import QUICK, READY, Cluster, Json, require


def run_blocks(cluster: Cluster, folder: str, *blocks: str) -> None:
    """Runs the blocks in the test's Kubernetes namespace, and installs the test's image."""
    values = [*QUICK, "resources.requests.memory=128Mi"]
    flags = shlex.join(cluster.flags(*values, has_document=False))
    prelude = f"""
        cd {shlex.quote(folder)}
        trap 'kill $(jobs -p) 2> /dev/null || true' EXIT
        kubectl() {{
          # `kill` must reach the program, not a shell around it.
          if [ "$1" = port-forward ]; then exec kubectl -n {cluster.namespace} "$@"; fi
          command kubectl -n {cluster.namespace} "$@"
        }}
        helm() {{
          if [ "$1" = install ]; then set -- install {flags} "${{@:2}}"; fi
          command {shlex.quote(cluster.helm_program)} -n {cluster.namespace} "$@"
        }}
    """
    cluster.run(["bash", "-ec", "\n".join([prelude, *blocks])], READY)


def publish(api: Api, org: str, key: str) -> Json:
    body = {"namespace": f"/org-{org}", "rooms": ["user:ada"], "event": "note", "args": [key], "key": key}
    response: Json = json.loads(api.request("/v1/publish", body))
    return response


def expect_accepted(cluster: Cluster, api: Api, org: str, key: str) -> None:
    cluster.wait(f"a publish for {org}", lambda: publish(api, org, key)["ok"], 30)


def expect_owner(cluster: Cluster, api: Api, own: str, foreign: str) -> None:
    """The cell has the events of one customer, and rejects the other."""
    expect_accepted(cluster, api, own, "after")
    history = json.loads(api.request(f"/v1/history?namespace=/org-{own}&room=user:ada&last=9"))
    require([event["args"] for event in history["events"]] == [["before"], ["after"]],
            f"the history of {own} is {history}")
    response = publish(api, foreign, "misrouted")
    require("unavailable" in str(response), f"the cell of {own} did not reject {foreign}: {response}")


def split(cluster: Cluster) -> None:
    install, *steps = guide.commands()
    cluster.clear()
    with tempfile.TemporaryDirectory() as folder:
        guide.prepare(Path(folder), Path(cluster.chart))
        Path(folder, "tokens").write_text(f"ops all {cluster.token}\n")
        Path(folder, "jwt-secret").write_text(secrets.token_hex(32))
        run_blocks(cluster, folder, install)
        with api_of(cluster, "a-roomcast-0") as old:
            for org in ("acme", "globex"):
                expect_accepted(cluster, old, org, "before")
            run_blocks(cluster, folder, *steps)
            expect_owner(cluster, old, "globex", "acme")
    # This pod was not restored: it has joined the new cell.
    with api_of(cluster, "b-roomcast-2") as new:
        expect_owner(cluster, new, "acme", "globex")


STEPS: dict[str, Callable[[Cluster], None]] = {
    "a split between two releases": split,
}
