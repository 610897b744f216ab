"""Steps that change the document, its files and the cluster secret."""

from __future__ import annotations

import json
import secrets
import shlex
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from . import readme
from .api import Api, api_of, wait_retained
from .cluster import CREATE, NAME, POLICY, QUICK, RELEASE, WATCHER, Cluster, require

NEWS = f'{POLICY}"news" = "join publish"\n'
# Long enough for a watcher to start and to retry several times.
QUIET_SECONDS = 20


def accepts(api: Api, token: str) -> bool:
    return bool(json.loads(Api(api.port, token).request("/v1/rooms"))["ok"])


def may_join(cluster: Cluster, room: str) -> bool:
    return cluster.succeeds("exec", f"{NAME}-0", "-c", "roomcast", "--", "roomcast", "check",
                            "--url", f"http://{NAME}:3000", "--namespace", "/", "--room", room)


def first_steps(cluster: Cluster) -> None:
    """The README's install, a change of its document, and a new API token."""
    headings = ("The Roomcast chart", "The document", "Tokens and keys")
    [install], [change], [rotate] = map(readme.blocks, headings)
    cluster.clear()
    cluster.kubectl("delete", "secret", RELEASE)
    with tempfile.TemporaryDirectory() as folder:
        own = shlex.join(cluster.flags(*QUICK, has_document=False))
        readme.run(cluster, folder, install.replace("--set create=", f"{own} --set create="))
        pods = cluster.pod_ids()
        document, tokens = Path(folder, RELEASE, "cluster.toml"), Path(folder, RELEASE, "secrets", "api-tokens")
        document.write_text(f'{document.read_text()}\n["/news".guests]\n"lobby" = "join"\n')
        log = readme.run(cluster, folder, change)
        require("the document is in effect" in log, f"the watcher's log is {log}")
        tokens.write_text(f"{tokens.read_text()}ops all {cluster.token}\n")
        readme.run(cluster, folder, rotate)
        with api_of(cluster) as api:
            cluster.wait("the new token", lambda: accepts(api, cluster.token))
    require(cluster.pod_ids() == pods, "a node restarted")


def changed(cluster: Cluster) -> None:
    cluster.reinstall(*QUICK, "gateway.enabled=true", "gateway.replicas=1", "core.role=all")
    pods = cluster.pod_ids()
    with cluster.load():
        require(not may_join(cluster, "news"), "the first document allows the room news")
        cluster.write_document('resume_window = "3m"', NEWS)
        cluster.apply("upgrade")
        # Nothing waits here, because `--wait` has.
        require(may_join(cluster, "news"), "the new policy is not in effect")
        require(cluster.setting("resume_window") == "3m", "the new setting is not in effect")
    require(cluster.pod_ids() == pods, "a node or a gateway restarted")
    maps = cluster.get("configmaps", "-lapp.kubernetes.io/component=document")["items"]
    require(len(maps) == 1, "the old document's ConfigMap is left")


def rejected(cluster: Cluster) -> None:
    cluster.reinstall(*QUICK)
    pods, version, revision = cluster.pod_ids(), cluster.version(), cluster.revision()
    with cluster.load():
        cluster.write_document(policy=f'{POLICY}"news" = "join pubish"\n')
        cluster.fails("UPGRADE FAILED", "upgrade", RELEASE, cluster.chart, "--wait",
                      f"--timeout={QUIET_SECONDS}s", *cluster.flags())
        line = len(cluster.document.read_text().splitlines())
        log = cluster.kubectl("logs", WATCHER)
        require(all(word in log for word in ("cluster.toml", f"line {line}", "pubish")), f"the log is {log}")
        require(cluster.is_ready() and cluster.version() == version, "the rejected document had an effect")
        cluster.helm("rollback", RELEASE, revision, "--wait")
        cluster.write_document(policy=NEWS)
        cluster.apply("upgrade")
        require(may_join(cluster, "news"), "the corrected policy is not in effect")
    require(cluster.pod_ids() == pods, "a node restarted")


def rolled_back(cluster: Cluster) -> None:
    """The rollback undoes a removed permission, and a removed retention rule within its grace period."""
    short = 'retention = "3s"\nretention_min = "1s"\nresume_window = "3s"'
    cluster.reinstall(*QUICK, "replicas=1", policy=NEWS,
                      keys=f'{short}\nretention_by_room = {{ "/#inbox:*" = "7d" }}')
    pods, revision = cluster.pod_ids(), cluster.revision()
    with api_of(cluster) as api:
        for room in [*["inbox:a"] * 5, "other"]:
            api.publish(room)
    wait_retained(cluster, "other", 0)
    wait_retained(cluster, "inbox:a", 5)
    cluster.write_document(short)
    cluster.apply("upgrade")
    wait_retained(cluster, "inbox:a", 0)
    require(not may_join(cluster, "news"), "the removed permission is still in effect")
    version = cluster.version()
    cluster.helm("rollback", RELEASE, revision, "--wait")
    require(cluster.version() > version and may_join(cluster, "news"), "the old text is no new version")
    wait_retained(cluster, "inbox:a", 5)
    require(cluster.pod_ids() == pods, "a node restarted")


def rotated_token(cluster: Cluster) -> None:
    """The file is in a Secret of its own, as a secret manager would write it."""
    old, new = secrets.token_hex(32), secrets.token_hex(32)

    def store(text: str) -> None:
        cluster.patch_secret("managed", "tokens", text)
        # The kubelet then refreshes the pod's files at once, and not within two minutes.
        cluster.kubectl("annotate", "pod", "-lapp.kubernetes.io/component=document", "--overwrite",
                        f"refresh={secrets.token_hex(4)}")

    cluster.kubectl("create", "secret", "generic", "managed", f"--from-literal=tokens=app read {old}")
    cluster.reinstall(*QUICK, "documentSecrets={managed}", tokens="tokens")
    pods = cluster.pod_ids()
    with cluster.load(), api_of(cluster, f"{NAME}-2") as api:
        require(accepts(api, old) and not accepts(api, new), "the first token is not the only one")
        store("app read short")
        cluster.wait("the watcher to reject the file", lambda: not cluster.is_applied())
        require(accepts(api, old), "an invalid file had an effect")
        store(f"app read {new}")
        cluster.wait("the new token", lambda: accepts(api, new))
        require(not accepts(api, old), "the old token still works")
        cluster.wait("the watcher to be ready", cluster.is_applied)
    require(cluster.pod_ids() == pods, "a node restarted")


def rotated_secret(cluster: Cluster) -> None:
    [restart] = readme.blocks("Rotating the cluster secret")
    cluster.reinstall(*QUICK)
    old, new = cluster.secret, secrets.token_hex(32)
    with cluster.load(), tempfile.TemporaryDirectory() as folder:
        for value in (f"{old},{new}", f"{new},{old}", new):
            cluster.patch_secret(RELEASE, "secret", value)
            readme.run(cluster, folder, restart)
    cluster.one_cluster(3)


def two_watchers(cluster: Cluster) -> None:
    """A second watcher has the same document, and a third one has another."""
    def start(name: str, text: str) -> None:
        pod = cluster.get(WATCHER)["spec"]["template"]
        pod["metadata"]["name"] = pod["metadata"]["labels"]["app.kubernetes.io/component"] = name
        pod["spec"]["volumes"][0]["configMap"]["name"] = name
        cluster.kubectl("create", "configmap", name, f"--from-literal=cluster.toml={text}")
        cluster.kubectl("create", "-f", cluster.file({"apiVersion": "v1", "kind": "Pod", **pod}))
        cluster.kubectl("wait", f"pod/{name}", "--for=condition=Ready", "--timeout=90s", within=100)

    cluster.reinstall(*QUICK)
    try:
        start("twin", cluster.document.read_text())
        require(cluster.is_applied(), "an equal document displaced the release's watcher")
        start("rival", cluster.document.read_text().replace(POLICY, NEWS))
        version = cluster.version()
        cluster.wait("the release's watcher to be unready", lambda: not cluster.is_applied(), 60)
        time.sleep(QUIET_SECONDS)
        require(cluster.version() == version and may_join(cluster, "news"), "the watchers undo each other")
        cluster.kubectl("rollout", "restart", WATCHER)
        cluster.wait_ready()
        cluster.kubectl("wait", "pod/rival", "--for=condition=Ready=false", "--timeout=60s", within=70)
        require(cluster.version() == version + 1 and not may_join(cluster, "news"), "the restart had no effect")
    finally:
        cluster.kubectl("delete", "pod,configmap", "twin", "rival", "--ignore-not-found")


def lost_cluster(cluster: Cluster) -> None:
    cluster.clear()
    cluster.rejects("--set create=2", verb="install")
    cluster.reinstall(*QUICK)
    old = cluster.one_cluster(3)
    cluster.rejects("expected the date", "create=true")
    cluster.lose_disks(0, 1, 2)
    cluster.kubectl("rollout", "restart", WATCHER)
    cluster.wait("the empty nodes to run",
                 lambda: [pod["status"]["phase"] for pod in cluster.pods()] == ["Running"] * 3)
    time.sleep(QUIET_SECONDS)
    require(not cluster.get("statefulset", NAME)["status"].get("readyReplicas") and not cluster.is_applied(),
            "empty disks started a cluster")
    cluster.helm("upgrade", RELEASE, cluster.chart, "--wait", *cluster.flags(CREATE))
    require(cluster.one_cluster(3) != old, "the lost cluster is back")


def development(cluster: Cluster) -> None:
    cluster.clear()
    cluster.document.write_text("")
    cluster.create(*QUICK, "mode=development")
    first = cluster.one_cluster(3)
    cluster.helm("test", RELEASE, "--timeout", "90s")
    require(may_join(cluster, "news"), "development mode rejects a client")
    cluster.write_document()
    cluster.apply("upgrade", "mode=production")
    require(cluster.one_cluster(3) == first, "the pods are in a new cluster")
    require(may_join(cluster, "lobby") and not may_join(cluster, "news"), "the policy is not in effect")


STEPS: dict[str, Callable[[Cluster], None]] = {
    "document: the README's first steps": first_steps,
    "document: a change restarts no pod": changed,
    "document: a rejection fails --wait": rejected,
    "document: a rollback": rolled_back,
    "document: a rotated token": rotated_token,
    "document: a rotated cluster secret": rotated_secret,
    "document: two watchers": two_watchers,
    "document: all disks lost after create has expired": lost_cluster,
    "document: from development to production": development,
}
