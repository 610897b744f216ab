"""Rejected upgrades and failed rollbacks, and their remedies in the README."""

from __future__ import annotations

import json
import shutil
import tempfile
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from .api import api_of
from .changes import CHECKS, POLICY, flood
from .cluster import NAME, PODS, QUICK, RELEASE, Cluster, Failed, require

PARENT = {
    "Chart.yaml": json.dumps({"apiVersion": "v2", "name": "shop", "version": "1.0.0",
                              "dependencies": [{"name": "roomcast", "version": "*", "alias": "rooms"}]}),
    "templates/policy.yaml": json.dumps({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "shop-policy"},
        "data": {"policy.toml": '["/".guests]\nlobby = "{{ .Values.rule }}"\n'}}),
}


def pod_ids(cluster: Cluster) -> set[str]:
    return {pod["metadata"]["uid"] for pod in cluster.get("pods", PODS)["items"]}


def lower_memory(cluster: Cluster) -> None:
    cluster.reinstall(*QUICK, "resources.limits.memory=512Mi", "resources.requests.memory=128Mi",
                      "settings.retention_min=10m")
    with api_of(cluster) as api:
        batches = flood(api)

        def is_half_full() -> bool:
            next(batches)
            return api.state_use() > 0.5

        cluster.wait("the state to use half of its limit", is_half_full)
    pods = pod_ids(cluster)
    cluster.rejects("config-check-node", "resources.limits.memory=192Mi")
    log = cluster.kubectl("logs", CHECKS, "--tail=-1")
    require("memory" in log, f"the check's log does not mention the memory: {log}")
    require(pod_ids(cluster) == pods, "the rejected upgrade restarted a pod")
    cluster.apply("upgrade", "resources.limits.memory=640Mi")


def rejected_revision(cluster: Cluster) -> None:
    cluster.reinstall(*QUICK, "replicas=1", f"clients.policy={POLICY}")
    cluster.rejects("config-check-node", f'clients.policy={POLICY}"news" = "pubish"')
    cluster.apply("upgrade")
    cluster.fails("config-check-node", "rollback", RELEASE)
    history = json.loads(cluster.helm("history", RELEASE, "-o", "json"))
    [deployed] = [entry["revision"] for entry in history if entry["status"] == "deployed"]
    cluster.helm("rollback", RELEASE, str(deployed))
    cluster.change("log=info")


def grown_disks(cluster: Cluster) -> None:
    def size() -> str:
        [claim] = cluster.get("statefulset", NAME)["spec"]["volumeClaimTemplates"]
        return str(claim["spec"]["resources"]["requests"]["storage"])

    cluster.reinstall(*QUICK, "replicas=1", "persistence.size=1Gi")
    pods = pod_ids(cluster)
    notes = cluster.change("persistence.size=2Gi")
    require("new disks still get 1Gi" in notes, f"the notes do not mention the size: {notes}")
    cluster.kubectl("delete", "statefulset", NAME, "--cascade=orphan")
    cluster.change()
    require(size() == "2Gi" and pod_ids(cluster) == pods, "the size is old, or a pod restarted")
    # Kubernetes may reject that revision's claim template.
    with suppress(Failed):
        cluster.helm("rollback", RELEASE, "1")
    cluster.change("log=info")


def subchart(cluster: Cluster) -> None:
    cluster.clear()
    values = [*cluster.base, *QUICK, "replicas=1", "clients.policyConfigMap=shop-policy"]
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

        def deploy(rule: str) -> list[str]:
            return ["upgrade", "--install", "shop", folder, "--wait", f"--set=rule={rule}",
                    *(f"--set=rooms.{pair}" for pair in values)]

        try:
            cluster.helm(*deploy("join"))
            cluster.fails("config-check-after", *deploy("join pubish"))
            cluster.helm(*deploy("join publish"))
            cluster.fails("config-check-after", *deploy("join pubish"))
            cluster.helm("rollback", "shop", "1", "--wait")
            cluster.kubectl("rollout", "restart", "statefulset/shop-rooms")
            cluster.kubectl("rollout", "status", "statefulset/shop-rooms", within=180)
        finally:
            cluster.uninstall("shop")


STEPS: dict[str, Callable[[Cluster], None]] = {
    "a memory limit that the state does not fit": lower_memory,
    "a rollback to a rejected revision": rejected_revision,
    "a rollback after the disks have grown": grown_disks,
    "a subchart whose parent breaks the policy": subchart,
}
