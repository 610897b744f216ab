"""Steps in which a mistake in values or load must cost neither data nor service."""

from __future__ import annotations

import itertools
import json
import re
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from .api import Api, api_of, wait_retained
from .cluster import (
    CREATE,
    FOLDER,
    NAME,
    OBJECTS,
    POLICY,
    QUICK,
    READY,
    RELEASE,
    WATCHER,
    Cluster,
    Failed,
    require,
)

CHECKS = f"-lapp.kubernetes.io/name={NAME}-check"


@contextmanager
def restricted(cluster: Cluster) -> Iterator[None]:
    label = "pod-security.kubernetes.io/enforce"
    cluster.kubectl("label", "namespace", cluster.namespace, f"{label}=restricted")
    try:
        yield
    finally:
        cluster.kubectl("label", "namespace", cluster.namespace, f"{label}-")


def flood(api: Api) -> Iterator[bool]:
    """Publishes keyed events to 20 new rooms each, in 40 namespaces. Yields whether a batch was rejected."""
    for first in itertools.count(step=200):
        events = [{"namespace": f"/n{n % 40}", "event": "fill", "key": str(n),
                   "rooms": [f"{n}-{room}".ljust(100, "x") for room in range(20)]}
                  for n in range(first, first + 200)]
        response = json.loads(api.request("/v1/publish-batch", {"publishes": events}))
        yield "outcomes" in response and not any(each["ok"] for each in response["outcomes"])


def full_memory(cluster: Cluster) -> None:
    cluster.reinstall(*QUICK, "resources.limits.memory=192Mi", "resources.requests.memory=192Mi",
                      keys='retention_min = "10m"')
    with api_of(cluster) as api:
        batches = flood(api)

        def is_full() -> bool:
            rejected = list(itertools.islice(batches, 5))
            return all(rejected) and api.state_use() > 0.5

        api.publish("early")
        cluster.wait("a full state to reject publishes", is_full)

    def expect_no_crash() -> None:
        boxes = [box for pod in cluster.pods() for box in pod["status"]["containerStatuses"]]
        require(not any(box["restartCount"] for box in boxes), f"a member crashed: {boxes}")

    expect_no_crash()
    cluster.kubectl("delete", "pod", f"{NAME}-0", within=120)
    cluster.wait_ready()
    wait_retained(cluster, "early", 1)
    expect_no_crash()


def merged_settings(cluster: Cluster) -> None:
    """The README's heartbeat command keeps the other settings, and the document with its room rule."""
    cluster.reinstall(*QUICK, "replicas=1", "settings.sessions_max=1000",
                      keys='retention_by_room = { "/#inbox:*" = "7d" }')
    cluster.change("settings.ping_interval_ms=10000", "settings.ping_timeout_ms=5000")
    arguments = cluster.pods()[0]["spec"]["containers"][0]["args"]
    require({"--sessions-max=1000", "--ping-timeout-ms=5000"} <= set(arguments), f"the flags are {arguments}")
    require(cluster.setting("retention_by_room") == "/#inbox:*=7d", "the room rule is gone")


def invalid_configuration(cluster: Cluster) -> None:
    def expect_rejected(value: str, component: str, reason: str) -> None:
        cluster.rejects(f"config-check-{component}", value)
        log = cluster.kubectl("logs", CHECKS, "--tail=-1")
        require(reason in log, f"the check's log does not mention {reason}: {log}")

    def deployed() -> list[object]:
        items = cluster.get("statefulset,deployment,configmap", OBJECTS)["items"]
        return [item.get("spec") or item["data"] for item in items]

    # The release itself creates this Secret, after the check.
    secret = ["apiVersion=v1", "kind=Secret", "metadata.name=signing", f"stringData.hs256={'0123abcd' * 8}"]
    with restricted(cluster):
        cluster.reinstall(*QUICK, "replicas=1", "gateway.enabled=true", "gateway.replicas=1",
                          "documentSecrets={signing}", *(f"extraObjects[0].{pair}" for pair in secret),
                          keys='jwt_secret_file = "secrets/hs256"\njwt_audience = "e2e"')
        before, revision = deployed(), cluster.revision()
        expect_rejected("settings.cookie=a b", "node", "cookie")
        expect_rejected("gateway.settings.cookie=morse code", "gateway", "morse")
        require(deployed() == before, "a rejected upgrade changed the release")
        cluster.apply("upgrade", "settings.cookie=ab")
        require(deployed() != before, "the corrected setting was not deployed")
        corrected = deployed()
        # That revision has the invalid cookie.
        with suppress(Failed):
            cluster.helm("rollback", RELEASE, str(int(revision) + 1))
        require(deployed() == corrected, "a rollback deployed a rejected configuration")
        cluster.helm("rollback", RELEASE, revision, "--wait")
        require(deployed() == before, "the first configuration is not back")


def voter_down(cluster: Cluster) -> None:
    cluster.reinstall(*QUICK)
    # An invalid image name keeps the pod down, without the wait for a machine to count as dead.
    cluster.kubectl("set", "image", f"pod/{NAME}-0", "roomcast=INVALID")
    cluster.kubectl("wait", f"pod/{NAME}-0", "--for=condition=Ready=false", "--timeout=90s", within=100)
    cluster.apply("upgrade", waits=False)
    error = cluster.rejects("second voter", "settings.sessions_max=1000")
    override = re.findall(r"updateStrategy\.repairRevision=\d+", error)
    cluster.apply("upgrade", "settings.sessions_max=1000", *override, waits=False)
    cluster.wait_ready()
    require(all("--sessions-max=1000" in pod["spec"]["containers"][0]["args"] for pod in cluster.pods()),
            "a pod lacks the setting")


def settings_after_backup(cluster: Cluster) -> None:
    cluster.reinstall(*QUICK, "replicas=1", keys='retention = "1h"')
    with api_of(cluster) as api:
        api.publish("inbox:a")
    with tempfile.TemporaryDirectory() as folder:
        cluster.back_up(folder)
        cluster.clear()
        cluster.write_document('retention = "2h"\nretention_by_room = { "/#inbox:*" = "7d" }')
        cluster.apply("install", *QUICK, "restore.enabled=true", waits=False)
        cluster.wait_held(0)
        cluster.shell(cluster.printed("RESTORE")[0], folder)
    cluster.one_cluster(3)
    wait_retained(cluster, "inbox:a", 1)
    settings = [cluster.setting(key) for key in ("retention", "retention_by_room")]
    require(settings == ["2h", "/#inbox:*=7d"], f"the settings are {settings}")


def gitops(cluster: Cluster) -> None:
    """The README's procedure. As under Argo CD, the checks run first, and the chart has no `lookup`."""
    gateways = f"deployment/{NAME}-gateway"

    def kubectl(verb: str, *flags: str) -> None:
        text = cluster.helm("template", RELEASE, cluster.chart, "--skip-tests", *flags, *cluster.flags())
        with tempfile.NamedTemporaryFile("w") as file:
            print(text, file=file, flush=True)
            cluster.kubectl(*verb.split(), "-f", file.name, within=READY)

    def check(outcome: str) -> None:
        for verb in ("replace --force", f"wait --for=condition={outcome} --timeout=90s"):
            kubectl(verb, "--show-only", "templates/config-check.yaml")

    cluster.clear()
    cluster.values += [*QUICK, "replicas=1", "gateway.enabled=true", "gateway.replicas=2",
                       CREATE, "settings.cookie=a b"]
    try:
        with restricted(cluster):
            check("Failed")
            cluster.values += ["settings.cookie=ab"]
            check("Complete")
            kubectl("apply")
            cluster.kubectl("rollout", "status", gateways, within=READY)
            cluster.wait_ready()
            pods, version = cluster.pod_ids(), cluster.version()
            cluster.write_document(policy=f'{POLICY}"other" = "jion"')
            kubectl("apply")
            require(not cluster.succeeds("rollout", "status", WATCHER, "--timeout=20s")
                    and cluster.version() == version, "an invalid document was accepted")
            cluster.write_document('resume_window = "3m"')
            kubectl("apply")
            cluster.kubectl("rollout", "status", WATCHER, within=READY)
            require(cluster.setting("resume_window") == "3m" and cluster.pod_ids() == pods,
                    "the document is not in effect, or a pod restarted")
            cluster.kubectl("annotate", gateways, "kubectl.kubernetes.io/last-applied-configuration-")
            # With this minimum, the autoscaler would not hide a reset to one gateway.
            cluster.values += ["gateway.autoscaling.enabled=true", "gateway.autoscaling.minReplicas=1",
                               "test.room=other"]
            kubectl("apply")
            kubectl("apply")
            check("Complete")
            require(cluster.get(gateways)["spec"]["replicas"] == 2, "the number of gateways changed")
    finally:
        kubectl("delete --ignore-not-found")
        # `kubectl apply` leaves the earlier documents, and Helm could not adopt them.
        cluster.kubectl("delete", "configmap", OBJECTS)


def compose_builds(_: Cluster) -> None:
    """Static, because a Kubernetes cluster cannot run Compose."""
    contexts = re.findall(r"(?m)^ +build: (\S+)", (FOLDER.parent / "compose.yaml").read_text())
    require(any((FOLDER.parent / each / "Dockerfile").is_file() for each in contexts),
            "compose.yaml does not build its image")


def gateway_drain(cluster: Cluster) -> None:
    cluster.reinstall(*QUICK, "replicas=1")
    slow = ["gateway.enabled=true", "gateway.replicas=1", "gateway.pods.drain.timeoutSeconds=300"]
    cluster.rejects("must be at least 316", *slow)
    cluster.apply("upgrade", *slow, "gateway.pods.drain.terminationGracePeriodSeconds=316")


STEPS: dict[str, Callable[[Cluster], None]] = {
    "fault 1: the state fills the memory": full_memory,
    "fault 2: a changed setting keeps the room rules": merged_settings,
    "fault 3: an invalid setting": invalid_configuration,
    "fault 4: a rollout while a voter is down": voter_down,
    "fault 5: new settings for a backup": settings_after_backup,
    "fault 7: helm template and kubectl apply": gitops,
    "fault 8: Compose builds its image": compose_builds,
    "fault 9: a gateway's drain exceeds its grace period": gateway_drain,
}
