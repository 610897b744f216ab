"""Pods that hold or change backups: an S3 server, and a shell on the backup volume."""

from __future__ import annotations

import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager

from .cluster import NAME, READY, Cluster, Failed, Json

RCLONE_IMAGE = os.environ.get("RCLONE_IMAGE", "docker.io/rclone/rclone:1.73.3")
S3_IMAGE = os.environ.get("S3_IMAGE", "docker.io/chrislusf/seaweedfs:4.18")
S3_VALUES = ("backup.s3.path=backups/chat", "backup.s3.endpoint=http://s3:8333", "backup.s3.secret=s3",
             f"backup.s3.image={RCLONE_IMAGE}")


def container(name: str, image: str, *command: str, **fields: object) -> Json:
    context = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
    return {"name": name, "image": image, "imagePullPolicy": "IfNotPresent", "command": command,
            "securityContext": context, **fields}


@contextmanager
def running(cluster: Cluster, name: str, spec: Json) -> Iterator[None]:
    """A ready pod that Pod Security "restricted" admits, with the user of the chart's pods."""
    context = {"runAsNonRoot": True, "runAsUser": 65532, "runAsGroup": 65532, "fsGroup": 65532,
               "seccompProfile": {"type": "RuntimeDefault"}}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": name}},
           "spec": {"securityContext": context, "enableServiceLinks": False,
                    "terminationGracePeriodSeconds": 1, **spec}}
    cluster.kubectl("create", "-f", cluster.file(pod))
    try:
        cluster.kubectl("wait", f"pod/{name}", "--for=condition=Ready", f"--timeout={READY}s",
                        within=READY + 10)
        yield
    finally:
        cluster.kubectl("delete", "pod", name)


def rclone(cluster: Cluster, *words: str) -> str:
    return cluster.kubectl("exec", "s3", "-c", "rclone", "--", "rclone", *words)


def stored(cluster: Cluster) -> set[str]:
    """The names below the path of S3_VALUES."""
    return {path.removeprefix("chat/")
            for path in rclone(cluster, "lsf", "--recursive", "--files-only", ":s3:backups").split()}


@contextmanager
def s3_server(cluster: Cluster) -> Iterator[None]:
    """SeaweedFS with the bucket of S3_VALUES. It reads its credentials from the same Secret."""
    keys = [{"secretRef": {"name": "s3"}}]
    server = container(
        "server", S3_IMAGE, "weed", "server", "-dir=/data", "-ip=127.0.0.1", "-s3", "-s3.ip.bind=0.0.0.0",
        "-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=16",
        "-volume.minFreeSpace=1MiB", envFrom=keys,
        readinessProbe={"tcpSocket": {"port": 8333}, "periodSeconds": 1},
        volumeMounts=[{"name": "data", "mountPath": "/data"}, {"name": "tmp", "mountPath": "/tmp"}])
    variables = {"RCLONE_CONFIG": "/dev/null", "RCLONE_S3_PROVIDER": "Other", "RCLONE_S3_ENV_AUTH": "true",
                 "RCLONE_S3_ENDPOINT": "http://127.0.0.1:8333", "AWS_EC2_METADATA_DISABLED": "true"}
    client = container("rclone", RCLONE_IMAGE, "sleep", "86400", envFrom=keys,
                       env=[{"name": name, "value": value} for name, value in variables.items()])
    volumes: list[Json] = [{"name": name, "emptyDir": {}} for name in ("data", "tmp")]

    def has_bucket() -> bool:
        try:
            rclone(cluster, "mkdir", ":s3:backups")
        except Failed:
            return False
        return True

    cluster.kubectl("create", "secret", "generic", "s3", "--from-literal=AWS_ACCESS_KEY_ID=e2e",
                    f"--from-literal=AWS_SECRET_ACCESS_KEY={secrets.token_hex(16)}")
    cluster.kubectl("create", "service", "clusterip", "s3", "--tcp=8333")
    try:
        with running(cluster, "s3", {"containers": [server, client], "volumes": volumes}):
            cluster.wait("the bucket", has_bucket, 90)
            yield
    finally:
        cluster.kubectl("delete", "secret/s3", "service/s3")


@contextmanager
def damaged_copies(cluster: Cluster, backup: str) -> Iterator[None]:
    """Adds two files to the backup volume: cut.backup is truncated, and slow.backup stalls in its middle."""
    script = """set -e; cd /backups
        head -c "$(( $(wc -c < "$BACKUP") / 2 ))" "$BACKUP" > cut.backup
        mkfifo slow.backup
        { cat cut.backup; sleep 86400; } > slow.backup"""
    shell = container(
        "shell", RCLONE_IMAGE, "sh", "-c", script, env=[{"name": "BACKUP", "value": backup}],
        readinessProbe={"exec": {"command": ["sh", "-c", "test -p /backups/slow.backup"]}},
        volumeMounts=[{"name": "backups", "mountPath": "/backups"}])
    volume = {"name": "backups", "persistentVolumeClaim": {"claimName": f"{NAME}-backups"}}
    # The restore's Job mounts the volume on this machine.
    spec = {"containers": [shell], "volumes": [volume], "nodeName": cluster.machine_of(f"{NAME}-0")}
    with running(cluster, "shell", spec):
        yield
