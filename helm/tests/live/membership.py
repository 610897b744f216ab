"""Steps with restarts, scaling, lost disks and lost machines."""

from __future__ import annotations

import json
import os
import shlex
import subprocess
import tempfile
import time
from collections.abc import Callable

from .cluster import NAME, RELEASE, Cluster, Failed, LeftOut


def install(cluster: Cluster) -> None:
    cluster.run(["kubectl", "create", "namespace", cluster.namespace])
    cluster.create_secret()
    cluster.create()


def round_trip(cluster: Cluster) -> None:
    cluster.helm("test", RELEASE, "--timeout", "90s", "--logs")


def deleted_pod(cluster: Cluster) -> None:
    with cluster.load():
        cluster.kubectl("delete", "pod", f"{NAME}-1", within=120)
        cluster.wait_ready()


def rolling_restart(cluster: Cluster) -> None:
    with cluster.load():
        cluster.kubectl("rollout", "restart", f"statefulset/{NAME}")
        cluster.wait_ready()


def scaled(cluster: Cluster) -> None:
    with cluster.load():
        before = cluster.scale(5)
        cluster.scale(3)
        # Their disks are kept, but the nodes on them have left permanently.
        after = cluster.scale(5)
        if {after[3], after[4]} & set(before.values()):
            raise Failed(f"nodes came back under ids that had left: {before}, then {after}")
        cluster.scale(3)


def scaled_to_one(cluster: Cluster) -> None:
    """More than half leave together; the one that stays must not restart meanwhile."""
    with cluster.load():
        first = cluster.get("pod", f"{NAME}-0")["metadata"]["uid"]
        for replicas in (1, 5, 1, 3):
            cluster.scale(replicas)
        if cluster.get("pod", f"{NAME}-0")["metadata"]["uid"] != first:
            raise Failed("the pod that stayed was replaced")


def lost_disk(cluster: Cluster) -> None:
    before = cluster.ids()
    with cluster.load():
        cluster.lose_disks(2)
        cluster.wait_ready()
    after = cluster.ids()
    if len(after) != len(before) or after[2] in before.values():
        raise Failed(f"the lost node was not replaced: {before}, then {after}")


def has_core_nodes(cluster: Cluster) -> bool:
    spec = cluster.get("statefulset", NAME)["spec"]["template"]["spec"]
    return "core" in spec["containers"][0]["args"]


def gateway_count(cluster: Cluster) -> int:
    return int(cluster.get("deployment", f"{NAME}-gateway")["spec"]["replicas"])


def gateways(cluster: Cluster) -> None:
    with cluster.load():
        # Gateways that cannot be scheduled must not take the clients from the nodes.
        nowhere = "gateway.pods.nodeSelector.roomcast-e2e=nowhere"
        cluster.apply("upgrade", "gateway.enabled=true", nowhere, waits=False)
        cluster.apply("upgrade", waits=False)
        cluster.rejects("gateways are not ready", "core.role=core")
        if has_core_nodes(cluster):
            raise Failed("the nodes stop serving clients before the gateways are ready")
        cluster.values.remove(nowhere)
        cluster.apply("upgrade")
        cluster.apply("upgrade", "gateway.replicas=4")
        cluster.wait_ready()
        if not has_core_nodes(cluster):
            raise Failed("the nodes still serve clients beside ready gateways")
        cluster.apply("upgrade", "gateway.autoscaling.enabled=true")
        if gateway_count(cluster) != 4:
            raise Failed("turning autoscaling on changed the number of gateways")
        # The autoscaler enforces its maximum without metrics, and then owns the field.
        cluster.apply("upgrade", "gateway.autoscaling.maxReplicas=3")
        cluster.wait("the autoscaler to remove a gateway", lambda: gateway_count(cluster) == 3)
        cluster.kubectl("delete", "hpa", f"{NAME}-gateway")
        cluster.values += ["gateway.autoscaling.enabled=false", "gateway.replicas=1"]
        force = [] if cluster.helm("version", "--short").startswith("v3.") else ["--force-conflicts"]
        cluster.helm("upgrade", RELEASE, cluster.chart, "--wait", *force, *cluster.flags())
        if gateway_count(cluster) != 1:
            raise Failed("turning autoscaling off did not set the number of gateways")
        cluster.rejects("core.role=all", "gateway.enabled=false")
        # First the nodes serve clients again, then the gateways go.
        cluster.apply("upgrade", "core.role=all")
        cluster.wait_ready()
        cluster.apply("upgrade", "core.role=", "gateway.enabled=false")


def drained_machine(cluster: Cluster) -> None:
    if len(cluster.machines()) < 2:
        raise LeftOut("there is only one machine")
    machine = cluster.machine_of(f"{NAME}-0")
    with cluster.load():
        try:
            cluster.run(["kubectl", "drain", machine, "--ignore-daemonsets", "--timeout=240s",
                         f"--pod-selector=app.kubernetes.io/instance={RELEASE}"], 260)
        finally:
            cluster.run(["kubectl", "uncordon", machine])
        cluster.wait_ready()


def spread(cluster: Cluster) -> set[str]:
    """Gives each node a machine of its own, as after a drain people do; answers which."""
    for _ in range(3):
        pods = [f"{NAME}-{ordinal}" for ordinal in range(3)]
        machines = [cluster.machine_of(pod) for pod in pods]
        shared = [pod for pod, machine in zip(pods, machines) if machines.count(machine) > 1]
        if not shared:
            return set(machines)
        cluster.kubectl("delete", "pod", shared[0], within=120)
        cluster.wait_ready()
    raise LeftOut("nodes share a machine: with it, the majority would die")


def killed_machine(cluster: Cluster) -> None:
    kill, revive = os.environ.get("KILL"), os.environ.get("REVIVE")
    if not kill or not revive:
        raise LeftOut("KILL and REVIVE say how")
    with cluster.load() as own:
        machine = min(spread(cluster) - {own})
        try:
            cluster.run(["bash", "-c", kill.replace("{}", shlex.quote(machine))], 120)
            # Clients of that machine notice by their heartbeat.
            time.sleep(60)
        finally:
            cluster.run(["bash", "-c", revive.replace("{}", shlex.quote(machine))], 120)
        cluster.wait_ready()


def from_static(cluster: Cluster) -> None:
    """Another cluster, as the chart's first version founded them."""
    cluster.reinstall("core.membership=static")
    before = cluster.ids()
    with cluster.load():
        cluster.apply("upgrade", "core.membership=seeds")
        cluster.wait_ready()
        if cluster.ids() != before:
            raise Failed(f"the nodes have other ids: {before}, then {cluster.ids()}")
        cluster.scale(5)
        cluster.scale(3)


def sole_founder(cluster: Cluster) -> None:
    """Pod 0 bootstrapped the cluster alone. With an empty disk it must join the others."""
    cluster.reinstall("replicas=1")
    first = cluster.one_cluster(1)
    cluster.kubectl("scale", f"statefulset/{NAME}", "--replicas=3")
    cluster.one_cluster(3)
    with cluster.load():
        cluster.lose_disks(0)
        if cluster.one_cluster(3) != first:
            raise Failed("the pods are in a new cluster")
    cluster.kubectl("scale", f"statefulset/{NAME}", "--replicas=1")
    cluster.one_cluster(1)


def without_tokens(cluster: Cluster) -> None:
    """The document has no API token, and the same upgrade restarts the pod that stays."""
    cluster.reinstall(tokens="")
    cluster.apply("upgrade", "replicas=1", "podAnnotations.restart=now")
    cluster.one_cluster(1)
    round_trip(cluster)


def leftover_voters(cluster: Cluster) -> None:
    """Two pods never get the chance to leave."""
    cluster.reinstall("replicas=5")
    first = cluster.one_cluster(5)
    cluster.uninstall()
    cluster.apply("install", "replicas=3")
    if cluster.one_cluster(3) != first:
        raise Failed("the pods are in a new cluster")


def without_permission(cluster: Cluster) -> None:
    """The pods cannot read their StatefulSet, so an upgrade must not remove any of them."""
    cluster.reinstall("replicas=5")
    cluster.kubectl("delete", "rolebinding", NAME)
    for replicas in (3, 1):
        cluster.rejects("pre-upgrade", f"replicas={replicas}")
    cluster.kubectl("delete", "pod", f"{NAME}-scale-down-check")
    cluster.one_cluster(5)


def scale_guard(cluster: Cluster) -> None:
    """The admission policy rejects an unsafe `kubectl scale`, and nothing else."""
    may_create = ["kubectl", "auth", "can-i", "create", "validatingadmissionpolicies"]
    if subprocess.run(may_create, capture_output=True, timeout=60, check=False).returncode != 0:
        raise LeftOut("this account may not create an admission policy")
    if int(json.loads(cluster.kubectl("version", "-o", "json"))["serverVersion"]["minor"][:2]) < 30:
        raise LeftOut("an admission policy needs Kubernetes 1.30")
    nodes, gateway = f"statefulset/{NAME}", f"deployment/{NAME}-gateway"

    def expect(workload: str, replicas: int, word: str) -> None:
        """Waits, because the API server loads a changed policy in the background."""
        def is_rejected() -> bool:
            try:
                cluster.kubectl("scale", workload, f"--replicas={replicas}", "--dry-run=server")
            except Failed as error:
                return word in str(error)
            return False
        cluster.wait(f"{workload} with {replicas} replicas to be rejected", is_rejected, 30)

    try:
        cluster.reinstall("scaleGuard.enabled=true", "core.membership=static")
        for replicas in (5, 1):
            expect(nodes, replicas, "fixed number of nodes")
        cluster.reinstall("scaleGuard.enabled=true", "gateway.enabled=true", "replicas=5")
        for replicas in (4, 3, 1, 0):
            expect(nodes, replicas, "helm upgrade")
        expect(gateway, 0, "core.role=all")
        cluster.apply("upgrade", "replicas=3")
        cluster.one_cluster(3)
        with cluster.load():
            cluster.kubectl("scale", gateway, "--replicas=1")
            cluster.kubectl("scale", nodes, "--replicas=5")
            cluster.one_cluster(5)
    finally:
        # Deleting the namespace would leave the policy behind.
        cluster.kubectl("delete", "validatingadmissionpolicy,validatingadmissionpolicybinding",
                        f"{NAME}.{cluster.namespace}.scale-guard", "--ignore-not-found")


def with_history(cluster: Cluster) -> tuple[str, int]:
    """A new cluster that has stored events. Returns its id and the length of its logs."""
    cluster.reinstall()
    with cluster.load():
        pass
    return cluster.one_cluster(3), cluster.applied()


def expect_successor(cluster: Cluster, old: str, applied: int) -> str:
    new = cluster.one_cluster(3)
    if new == old or cluster.applied() < applied:
        raise Failed(f"cluster {new} has {cluster.applied()} entries; {old} had {applied}")
    round_trip(cluster)
    return new


def restored(cluster: Cluster) -> None:
    old, applied = with_history(cluster)
    with tempfile.TemporaryDirectory() as folder:
        cluster.back_up(folder)
        cluster.shell("roomcast backup verify roomcast.backup", folder)
        cluster.uninstall()
        cluster.apply("install", "persistence.name=data2", "restore.enabled=true", waits=False)
        send, wait, finish = cluster.printed("RESTORE")
        cluster.wait_held(0)
        send_part = send.replace("roomcast.backup", "<(head -c 100 roomcast.backup)")
        cluster.shell(f"! {send_part}", folder)
        cluster.shell(send, folder)
        cluster.shell(wait, folder)
        new = expect_successor(cluster, old, applied)
        # With the value still on, neither a restart nor a lost disk restores anything.
        with cluster.load():
            cluster.kubectl("delete", "pod", f"{NAME}-1", within=120)
            cluster.wait_ready()
            cluster.lose_disks(0)
            cluster.wait_ready()
        cluster.shell(finish, folder)
    if cluster.one_cluster(3) != new:
        raise Failed("the pods are in a new cluster")


def recovered(cluster: Cluster) -> None:
    old, applied = with_history(cluster)
    cluster.lose_disks(0, 1)
    cluster.apply("upgrade", "recover.enabled=true", waits=False)
    lines = [line.replace(f"{NAME}-N", f"{NAME}-2") for line in cluster.printed("RECOVER")]
    save, pause, *start, forward, backup, replace, finish = lines
    with tempfile.TemporaryDirectory() as folder:
        cluster.shell(f"{save} && test -s roomcast.log && {pause}", folder)
        cluster.wait_held(2)
        for line in start:
            cluster.shell(line, folder)
        cluster.back_up(folder, forward, backup)
        for ordinal in (0, 1):
            cluster.wait_held(ordinal)
            cluster.shell(replace.replace(f"{NAME}-M", f"{NAME}-{ordinal}"), folder)
        cluster.wait("the pods to join",
                     lambda: cluster.get("statefulset", NAME)["status"].get("readyReplicas") == 3)
        cluster.shell(finish, folder)
    expect_successor(cluster, old, applied)


STEPS: dict[str, Callable[[Cluster], None]] = {
    "install with --wait": install,
    "helm test": round_trip,
    "a pod deleted": deleted_pod,
    "a rolling restart": rolling_restart,
    "scaled to 5 and back to 3": scaled,
    "scaled to 1 and back to 3": scaled_to_one,
    "a pod deleted with its disk": lost_disk,
    "gateways up and down": gateways,
    "a machine drained": drained_machine,
    "a machine killed": killed_machine,
    "from a fixed number of nodes": from_static,
    "the sole founder loses its disk": sole_founder,
    "3 to 1 without API tokens": without_tokens,
    "leftover voters after a reinstall": leftover_voters,
    "a scale-down without permission": without_permission,
    "the guard against kubectl scale": scale_guard,
    "restore as printed": restored,
    "recover as printed": recovered,
}
