"""Rejected upgrades and failed rollbacks, and their remedies in the README."""

from __future__ import annotations

import json
import shutil
import tempfile
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from .api import api_of
from .changes import CHECKS, flood
from .cluster import CREATE, NAME, QUICK, RELEASE, Cluster, Failed, require

PARENT = {
    "Chart.yaml": json.dumps({"apiVersion": "v2", "name": "shop", "version": "1.0.0",
                              "dependencies": [{"name": "roomcast", "version": "*", "alias": "rooms"}]}),
    "templates/secret.yaml": json.dumps({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "shop"},
        "stringData": {"secret": "{{ .Values.secret }}", "api-tokens": "ops all {{ .Values.token }}"}}),
}


def lower_memory(cluster: Cluster) -> None:
    cluster.reinstall(*QUICK, "resources.limits.memory=512Mi", "resources.requests.memory=128Mi",
                      keys='retention_min = "10m"')
    with api_of(cluster) as api:
        batches = flood(api)

        def is_half_full() -> bool:
            next(batches)
            return api.state_use() > 0.5

        cluster.wait("the state to use half of its limit", is_half_full)
    pods = cluster.pod_ids()
    cluster.rejects("config-check-node", "resources.limits.memory=192Mi")
    log = cluster.kubectl("logs", CHECKS, "--tail=-1")
    require("memory" in log, f"the check's log does not mention the memory: {log}")
    # With another secret, the check cannot ask the nodes, although they serve.
    cluster.kubectl("create", "secret", "generic", "other", f"--from-literal=secret={cluster.secret[::-1]}")
    cluster.rejects("config-check-node", "secret=other")
    log = cluster.kubectl("logs", CHECKS, "--tail=-1")
    require("was not checked" in log, f"the check's log does not say that it could not run: {log}")
    require(cluster.pod_ids() == pods, "a rejected upgrade restarted a pod")
    cluster.apply("upgrade", "resources.limits.memory=640Mi")


def rejected_revision(cluster: Cluster) -> None:
    cluster.reinstall(*QUICK, "replicas=1")
    cluster.rejects("config-check-node", "settings.cookie=a b")
    cluster.apply("upgrade")
    cluster.fails("config-check-node", "rollback", RELEASE)
    cluster.helm("rollback", RELEASE, cluster.revision())
    cluster.change("log=info")


def grown_disks(cluster: Cluster) -> None:
    def size() -> str:
        [claim] = cluster.get("statefulset", NAME)["spec"]["volumeClaimTemplates"]
        return str(claim["spec"]["resources"]["requests"]["storage"])

    cluster.reinstall(*QUICK, "replicas=1", "persistence.size=1Gi")
    pods, revision = cluster.pod_ids(), cluster.revision()
    notes = cluster.change("persistence.size=2Gi")
    require("new disks still get 1Gi" in notes, f"the notes do not mention the size: {notes}")
    cluster.kubectl("delete", "statefulset", NAME, "--cascade=orphan")
    cluster.change()
    require(size() == "2Gi" and cluster.pod_ids() == pods, "the size is old, or a pod restarted")
    # Kubernetes may reject that revision's claim template.
    with suppress(Failed):
        cluster.helm("rollback", RELEASE, revision)
    cluster.change("log=info")


def subchart(cluster: Cluster) -> None:
    cluster.clear()
    values = [*cluster.base, *QUICK, "replicas=1", "secret=shop"]
    with tempfile.TemporaryDirectory() as folder:
        for name, text in PARENT.items():
            Path(folder, name).parent.mkdir(exist_ok=True)
            Path(folder, name).write_text(text)
        chart, charts = Path(cluster.chart), Path(folder, "charts")
        charts.mkdir()
        if chart.is_dir():
            shutil.copytree(chart, charts / "roomcast")
        else:
            shutil.copy(chart, charts)

        def deploy(rule: str, *more: str) -> list[str]:
            cluster.write_document(policy=f'["/".guests]\nlobby = "{rule}"\n')
            return ["upgrade", "--install", "shop", folder, "--wait", *more,
                    f"--set=secret={cluster.secret},token={cluster.token}",
                    f"--set-file=rooms.document={cluster.document}",
                    *(f"--set=rooms.{pair}" for pair in values)]

        try:
            cluster.helm(*deploy("join", f"--set=rooms.{CREATE}"))
            cluster.helm(*deploy("join publish"))
            cluster.fails("UPGRADE FAILED", *deploy("join pubish", "--timeout=30s"))
            cluster.helm("rollback", "shop", "2", "--wait")
            cluster.kubectl("rollout", "restart", "statefulset/shop-rooms")
            cluster.kubectl("rollout", "status", "statefulset/shop-rooms", within=180)
        finally:
            cluster.uninstall("shop")


STEPS: dict[str, Callable[[Cluster], None]] = {
    "a memory limit that the state does not fit": lower_memory,
    "a rollback to a rejected revision": rejected_revision,
    "a rollback after the disks have grown": grown_disks,
    "a subchart whose parent creates the Secret": subchart,
}
