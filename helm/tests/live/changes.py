"""Steps in which a mistake in values or load must cost neither data nor service."""

from __future__ import annotations

import itertools
import json
import re
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from .api import Api, api_of, wait_retained
from .cluster import FOLDER, NAME, PODS, QUICK, READY, RELEASE, Cluster, Failed, require

INBOX = "settings.retention_by_room./#inbox:*"
POLICY = '["/".guests]\n"lobby" = "join publish"\n'
CHECKS = f"-lapp.kubernetes.io/name={NAME}-check"


def wait_setting(cluster: Cluster, key: str, value: str) -> None:
    def is_set() -> bool:
        return any((row["key"], row["value"]) == (key, value) for row in cluster.status()["settings"])
    cluster.wait(f"{key} to be {value!r}", is_set, 60)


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
                      "settings.retention_min=10m")
    with api_of(cluster) as api:
        batches = flood(api)

        def is_full() -> bool:
            rejected = list(itertools.islice(batches, 5))
            return all(rejected) and api.state_use() > 0.5

        api.publish("early")
        cluster.wait("a full state to reject publishes", is_full)

    def expect_no_crash() -> None:
        pods = cluster.get("pods", PODS)["items"]
        boxes = [box for pod in pods for box in pod["status"]["containerStatuses"]]
        require(not any(box["restartCount"] for box in boxes), f"a member crashed: {boxes}")

    expect_no_crash()
    cluster.kubectl("delete", "pod", f"{NAME}-0", within=120)
    cluster.wait_ready()
    wait_retained(cluster, "early", 1)
    expect_no_crash()


def merged_settings(cluster: Cluster) -> None:
    """The README's heartbeat command keeps a room rule, and a rollback undoes the rule's removal."""
    cluster.reinstall(*QUICK, "replicas=1", "settings.retention=3s", "settings.retention_min=1s",
                      "settings.resume_window=3s", f"{INBOX}=7d")
    with api_of(cluster) as api:
        for room in [*["inbox:a"] * 5, "other"]:
            api.publish(room)
    cluster.change("settings.ping_interval_ms=10000", "settings.ping_timeout_ms=5000",
                   "settings.retention_by_room./#$(POD_NAME)=1d")
    wait_setting(cluster, "retention-by-room", "/#$(POD_NAME)=1d,/#inbox:*=7d")
    wait_retained(cluster, "other", 0)
    wait_retained(cluster, "inbox:a", 5)
    cluster.change(f"{INBOX}=null")
    wait_retained(cluster, "inbox:a", 0)
    cluster.helm("rollback", RELEASE)
    cluster.wait_ready()
    wait_retained(cluster, "inbox:a", 5)


def invalid_configuration(cluster: Cluster) -> None:
    def expect_rejected(value: str, component: str, reason: str) -> None:
        cluster.rejects(f"config-check-{component}", value)
        log = cluster.kubectl("logs", CHECKS, "--tail=-1")
        require(reason in log, f"the check's log does not mention {reason}: {log}")

    def deployed() -> list[object]:
        items = cluster.get("statefulset,deployment,configmap", PODS)["items"]
        return [item.get("spec") or item["data"] for item in items]

    # The release itself creates this Secret, after the check.
    secret = ["apiVersion=v1", "kind=Secret", "metadata.name=signing", f"stringData.secrets={'ab' * 32}"]
    with restricted(cluster):
        cluster.reinstall(*QUICK, "replicas=1", "gateway.enabled=true", "gateway.replicas=1",
                          "mode=production", f"clients.policy={POLICY}",
                          "clients.tokenSecret=signing", "clients.audience=e2e",
                          *(f"extraObjects[0].{pair}" for pair in secret))
        before = deployed()
        expect_rejected(f'clients.policy={POLICY}"news" = "join pubish"', "node", "pubish")
        expect_rejected("gateway.settings.parser=morse", "gateway", "morse")
        expect_rejected("settings.retention_by_room./#inbox:{sub}=7d", "node", "{sub}")
        require(deployed() == before, "a rejected upgrade changed the release")
        cluster.apply("upgrade", f'clients.policy={POLICY}"news" = "join publish"')
        require(deployed() != before, "the corrected policy was not deployed")
        corrected = deployed()
        # Revision 2 has the invalid policy.
        with suppress(Failed):
            cluster.helm("rollback", RELEASE, "2")
        require(deployed() == corrected, "a rollback deployed a rejected configuration")
        cluster.helm("rollback", RELEASE, "1", "--wait")
        require(deployed() == before, "the first configuration is not back")


def voter_down(cluster: Cluster) -> None:
    cluster.reinstall(*QUICK)
    # An invalid image name keeps the pod down, without the wait for a machine to count as dead.
    cluster.kubectl("set", "image", f"pod/{NAME}-0", "roomcast=INVALID")
    cluster.kubectl("wait", f"pod/{NAME}-0", "--for=condition=Ready=false", "--timeout=90s", within=100)
    cluster.apply("upgrade", waits=False)
    error = cluster.rejects("second voter", "settings.resume_window=3m")
    override = re.findall(r"updateStrategy\.repairRevision=\d+", error)
    cluster.apply("upgrade", "settings.resume_window=3m", *override, waits=False)
    cluster.wait_ready()
    wait_setting(cluster, "resume-window", "3m")


def settings_after_backup(cluster: Cluster) -> None:
    cluster.reinstall(*QUICK, "replicas=1", "cluster.retention=1h")
    with api_of(cluster) as api:
        api.publish("inbox:a")
    with tempfile.TemporaryDirectory() as folder:
        cluster.back_up(folder)
        cluster.clear()
        cluster.apply("install", *QUICK, "restore.enabled=true", "cluster.retention=2h", f"{INBOX}=7d",
                      waits=False)
        cluster.wait_held(0)
        cluster.shell(cluster.printed("RESTORE")[0], folder)
    cluster.one_cluster(3)
    wait_retained(cluster, "inbox:a", 1)
    wait_setting(cluster, "retention", "2h")
    wait_setting(cluster, "retention-by-room", "/#inbox:*=7d")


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
                       "settings.sessions_max=1000", "clients.policyConfigMap=late"]
    try:
        with restricted(cluster):
            # A ConfigMap that does not exist yet is no error, but an existing one is checked.
            check("Complete")
            cluster.kubectl("create", "configmap", "late", "--from-literal=policy.toml=invalid")
            check("Failed")
            cluster.values += ["clients.policyConfigMap=", f"clients.policy={POLICY}"]
            kubectl("apply")
            cluster.kubectl("rollout", "status", gateways, within=READY)
            cluster.kubectl("annotate", gateways, "kubectl.kubernetes.io/last-applied-configuration-")
            # With this minimum, the autoscaler would not hide a reset to one gateway.
            cluster.values += ["gateway.autoscaling.enabled=true", "gateway.autoscaling.minReplicas=1",
                               "test.room=other", f'clients.policy={POLICY}"other" = "join"']
            kubectl("apply")
            kubectl("apply")
            check("Complete")
            require(cluster.get(gateways)["spec"]["replicas"] == 2, "the number of gateways changed")
    finally:
        kubectl("delete --ignore-not-found")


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
    "fault 3: an invalid policy or setting": invalid_configuration,
    "fault 4: a rollout while a voter is down": voter_down,
    "fault 5: new settings for a backup": settings_after_backup,
    "fault 7: helm template and kubectl apply": gitops,
    "fault 8: Compose builds its image": compose_builds,
    "fault 9: a gateway's drain exceeds its grace period": gateway_drain,
}
