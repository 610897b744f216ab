"""Renders a copy of the chart, which reads the live objects from a file in place of a cluster."""

from __future__ import annotations

import json
import shutil
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

import yaml
from objects import WORKLOADS, Doc, of_kind, pod

Claim = Callable[[str, str, bool], None]
# Objects by KIND/NAME.
Live = dict[str, Doc]

LOOKUP = """{{- define "roomcast.lookup" -}}
{{- $live := (index . 0).Values.global.live -}}
{{- default dict (get $live (printf "%s/%s" (index . 2) (index . 3))) | toJson -}}
{{- end -}}
"""

REQUIRED = Path(__file__).with_name("required.yaml")
CREATE = f"create={time.strftime('%Y-%m-%d')}"

# Every namespace has this object.
EMPTY_NAMESPACE: Live = {"ConfigMap/kube-root-ca.crt": {"kind": "ConfigMap"}}


class Renderer:
    """The release `rel`, alone or as the subchart `rooms` of a parent."""

    def __init__(self, helm: str, chart: Path, kube: str, scratch: Path) -> None:
        self.helm, self.kube, self.parent = helm, kube, scratch / "parent"
        self.chart, self.values = self.parent / "charts" / "roomcast", scratch / "live.json"
        shutil.copytree(chart, self.chart)
        (self.chart / "templates" / "_lookup.tpl").write_text(LOOKUP)
        needs = [{"name": "roomcast", "version": "*", "alias": "rooms"}]
        parent = {"apiVersion": "v2", "name": "app", "version": "1.0.0", "dependencies": needs}
        (self.parent / "Chart.yaml").write_text(yaml.safe_dump(parent))

    def __call__(self, sets: list[str], live: Live, values: Doc | None = None,
                 is_subchart: bool = False) -> tuple[list[Doc], str]:
        """Returns the objects and Helm's error."""
        own = {**yaml.safe_load(REQUIRED.read_text()), **(values or {})}
        own = {"rooms": own} if is_subchart else own
        self.values.write_text(json.dumps({"global": {"live": live}, **own}))
        line = [self.helm, "template", "rel", str(self.parent if is_subchart else self.chart),
                "--kube-version", self.kube, "-f", str(self.values)]
        line += [f"--set={'rooms.' * is_subchart}{pair}" for pair in sets]
        done = subprocess.run(line, capture_output=True, text=True, timeout=120, check=False)
        return [doc for doc in yaml.safe_load_all(done.stdout) if doc], done.stderr


def live_objects(docs: list[Doc], unready: tuple[str, ...] = (), is_waiting: bool = False) -> Live:
    """What Kubernetes would have for this rendering. Waiting pods are in their init container."""
    live = {}
    for workload in of_kind(docs, *WORKLOADS):
        name, replicas = workload["metadata"]["name"], workload["spec"]["replicas"]
        status = {} if is_waiting or name.endswith(unready) else {"readyReplicas": replicas}
        live[f"{workload['kind']}/{name}"] = {**workload, "status": status}
        for member in (f"{name}-{ordinal}" for ordinal in range(replicas)):
            conditions = [{"type": "Initialized", "status": str(not is_waiting)},
                          {"type": "Ready", "status": str(not (is_waiting or member.endswith(unready)))}]
            live[f"Pod/{member}"] = {"spec": pod(workload), "status": {"conditions": conditions}}
            for claim in workload["spec"].get("volumeClaimTemplates", []):
                live[f"PersistentVolumeClaim/{claim['metadata']['name']}-{member}"] = claim
    return live
