"""Requests to the API port of a pod, through `kubectl port-forward`."""

from __future__ import annotations

import http.client
import json
import re
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from .cluster import NAME, Cluster, Json, require


@dataclass
class Api:
    port: int
    token: str

    def request(self, path: str, body: Json | None = None) -> str:
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)) as connection:
            connection.request("POST" if body else "GET", path, json.dumps(body) if body else None,
                               {"content-type": "application/json", "authorization": f"Bearer {self.token}"})
            return connection.getresponse().read().decode()

    def metric(self, prefix: str) -> set[float]:
        """The values of the series that start with this text."""
        lines = self.request("/metrics").splitlines()
        return {float(line.split()[-1]) for line in lines if line.startswith(prefix)}

    def state_use(self) -> float:
        """The state's size as a fraction of its limit."""
        used, limit = (max(self.metric(f'roomcast_resource_{name}{{resource="state"}}'))
                       for name in ("bytes", "max_bytes"))
        return used / limit

    def publish(self, room: str) -> None:
        response = self.request("/v1/publish", {"rooms": [room], "event": "note"})
        require(json.loads(response)["ok"], f"the publish failed: {response}")

    def retained(self, room: str) -> int | None:
        """None if the node cannot read at the moment."""
        response = json.loads(self.request(f"/v1/history?room={room}&last=100"))
        return len(response["events"]) if response["ok"] else None


@contextmanager
def api_of(cluster: Cluster, pod: str = f"{NAME}-0") -> Iterator[Api]:
    """The pod must not restart during the block."""
    line = ["kubectl", "-n", cluster.namespace, "port-forward", f"pod/{pod}", ":4000"]
    with tempfile.NamedTemporaryFile() as log, subprocess.Popen(line, stdout=log, stderr=log) as process:
        def ports() -> list[str]:
            return re.findall(r"127\.0\.0\.1:(\d+) ->", Path(log.name).read_text())
        try:
            cluster.wait("the forwarded port", lambda: bool(ports()), 30)
            yield Api(int(ports()[0]), cluster.token)
        finally:
            process.kill()


def wait_retained(cluster: Cluster, room: str, count: int) -> None:
    with api_of(cluster) as api:
        cluster.wait(f"{count} events in {room}", lambda: api.retained(room) == count, 60)
