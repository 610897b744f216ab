"""Scheduled backups, and restores from them."""

from __future__ import annotations

import json
import math
import re
import secrets
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from . import readme
from .api import api_of
from .changes import restricted
from .cluster import NAME, PODS, QUICK, READY, Cluster, Json, require
from .storage import S3_VALUES, damaged_copies, s3_server, stored

BASE = (*QUICK, "api.expose=true", "backup.enabled=true", "backup.keep=2")
KEYS = 'retention = "1h"'
# Only the test starts these backups.
VOLUME = (*BASE, "backup.volume.size=1Gi", "backup.schedule=0 0 29 2 *", "backup.maxAge=1d")
RESTORES = f"-lapp.kubernetes.io/name={NAME}-restore"
EVENTS = {f"room-{room}": [[room, number] for number in range(80)] for room in range(10)}


def publish_events(cluster: Cluster) -> None:
    publishes = [{"rooms": [room], "event": "note", "args": args}
                 for room, events in EVENTS.items() for args in events]
    with api_of(cluster) as api:
        response = json.loads(api.request("/v1/publish-batch", {"publishes": publishes}))
    require(all(each["ok"] for each in response["outcomes"]), f"a publish failed: {response}")


def expect_events(cluster: Cluster) -> None:
    """Reads from a pod that has joined the restored one."""
    with api_of(cluster, f"{NAME}-2") as api:
        def history(room: str) -> list[object]:
            response = json.loads(api.request(f"/v1/history?room={room}&last=100"))
            return [event["args"] for event in response.get("events", [])]

        cluster.wait("every backed-up event", lambda: {room: history(room) for room in EVENTS} == EVENTS, 60)


def backup_age(cluster: Cluster) -> float:
    with api_of(cluster) as api:
        return max(api.metric("roomcast_backup_age_seconds"))


def back_up_now(cluster: Cluster) -> str:
    """Runs the CronJob's template, and returns the file's name."""
    job = f"backup-{secrets.token_hex(3)}"
    cluster.kubectl("create", "job", job, f"--from=cronjob/{NAME}-backup")
    cluster.kubectl("wait", f"job/{job}", "--for=condition=Complete", f"--timeout={READY}s",
                    within=READY + 10)
    log = cluster.kubectl("logs", f"job/{job}", "--all-containers")
    cluster.kubectl("delete", "job", job, "--cascade=foreground")
    return str(max(re.findall(r"roomcast-\d{8}T\d{6}Z-[0-9a-f]{8}\.backup", log)))


def restore_status(cluster: Cluster) -> Json:
    name = cluster.get("statefulset", NAME)["metadata"]["annotations"]["roomcast/restore-job"]
    status: Json = cluster.get("job", name)["status"]
    return status


def expect_failed_restore(cluster: Cluster, word: str = "") -> None:
    """The Job fails with this word in its log, and no node starts."""
    cluster.wait("the restore to fail", lambda: bool(restore_status(cluster).get("failed")))
    if word:
        logs = [status["state"].get("terminated", {}).get("message", "")
                for pod in cluster.get("pods", RESTORES)["items"]
                for kind in ("initContainerStatuses", "containerStatuses")
                for status in pod["status"].get(kind, [])]
        require(word in "".join(logs), f"the restore's log does not mention {word}: {logs}")
    time.sleep(5)
    for ordinal in range(3):
        cluster.wait_held(ordinal)


def drill(cluster: Cluster) -> None:
    values = (*BASE, *S3_VALUES, "backup.schedule=* * * * *")
    with restricted(cluster), s3_server(cluster):
        cluster.reinstall(*values, keys=KEYS)
        old = cluster.one_cluster(3)
        publish_events(cluster)
        early, seen = stored(cluster), set[str]()

        def has_pruned() -> bool:
            names = stored(cluster)
            seen.update(names - early)
            return len(seen) >= 3 and names == set(sorted(seen)[-2:])

        cluster.wait("three backups, of which two are kept", has_pruned, 420)
        cluster.wait("a recent backup in the metric", lambda: backup_age(cluster) < 90, 120)

        cluster.clear()
        cluster.write_document(KEYS)
        require(not cluster.get("pvc")["items"], "a volume has survived")
        backups = stored(cluster)
        cluster.apply("install", *values, "restore.backup=typo.backup", waits=False)
        expect_failed_restore(cluster, max(backups))
        cluster.apply("upgrade", f"restore.backup={max(backups)}")
        new = cluster.one_cluster(3)
        require(new != old, "the restored cluster has the old ID")
        expect_events(cluster)

        cluster.apply("upgrade")
        require(not cluster.get("jobs", RESTORES)["items"], "an upgrade kept the finished Job")
        cluster.lose_disks(0)
        require(cluster.one_cluster(3) == new, "a lost disk was restored again")
        back_up_now(cluster)
        require(backups < stored(cluster), "the new cluster's backups displaced those of the old cluster")
        cluster.uninstall()


def in_place(cluster: Cluster) -> None:
    """The README's steps, with a backup on a volume."""
    with restricted(cluster), tempfile.TemporaryDirectory() as folder:
        cluster.reinstall(*VOLUME, keys=KEYS)
        old = cluster.one_cluster(3)
        require(math.isnan(backup_age(cluster)), "a new cluster reports a backup")
        publish_events(cluster)
        pruned, _, backup = (back_up_now(cluster) for _ in range(3))
        cluster.wait("a recent backup in the metric", lambda: backup_age(cluster) < 90, 30)
        cluster.rejects("already has a cluster", f"restore.backup={backup}")

        def run(block: str, name: str = backup) -> None:
            readme.run(cluster, folder, f"backup={name}; export ROOMCAST_SECRET={cluster.secret}\n{block}")

        verify, save, stop, install, finish, delete = readme.blocks("Restoring")
        run(verify.replace("condition=Complete", "condition=Failed"), pruned)
        run(verify)
        with api_of(cluster) as api:
            run(save.replace(":14000", f":{api.port}"))
        require(all(Path(folder, name).read_text() for name in ("roomcast.log", "revocations.json")),
                "the logs or the revocations were not saved")
        run(stop)
        # The way back: the old disks are intact.
        run("helm install chat ./helm -n rooms -f saved.yaml")
        require(cluster.one_cluster(3) == old, "the old cluster did not return")
        for block in (stop, install, finish, delete):
            run(block)
        require(cluster.one_cluster(3) != old, "the old cluster still runs")
        expect_events(cluster)


def failed_restores(cluster: Cluster) -> None:
    cluster.reinstall(*VOLUME, keys=KEYS)
    publish_events(cluster)
    backup = back_up_now(cluster)
    cluster.uninstall()
    cluster.rejects("claims already exist", f"restore.backup={backup}", verb="install")
    cluster.apply("install", "persistence.name=data2", "restore.backup=typo.backup", waits=False)
    expect_failed_restore(cluster, "typo.backup")
    cluster.rejects("empty cluster", "restore.backup=")
    with damaged_copies(cluster, backup):
        cluster.apply("upgrade", "restore.backup=cut.backup", waits=False)
        expect_failed_restore(cluster, "truncated")
        cluster.apply("upgrade", "restore.backup=slow.backup", waits=False)
        cluster.wait("the restore to run", lambda: bool(restore_status(cluster).get("ready")))
        cluster.rejects("is writing the disk")
        cluster.kubectl("delete", "pod", RESTORES)
        expect_failed_restore(cluster)
    cluster.apply("upgrade", f"restore.backup={backup}")
    cluster.one_cluster(3)
    expect_events(cluster)
    require(len(cluster.get("pvc", PODS)["items"]) == 6, "the old disks are gone")


STEPS: dict[str, Callable[[Cluster], None]] = {
    "the drill: backups to S3, the loss of all volumes, and a restore": drill,
    "backups to a volume, and a restore in place": in_place,
    "a restore with a wrong name, a truncated file and an interruption": failed_restores,
}
