"""One release on a Kubernetes cluster, and the commands that act on it."""

from __future__ import annotations

import json
import os
import re
import secrets
import shlex
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

Json = dict[str, Any]

FOLDER = Path(__file__).resolve().parents[2]
RELEASE = "e2e"
NAME = f"{RELEASE}-roomcast"
OBJECTS = f"-lapp.kubernetes.io/instance={RELEASE}"
PODS = f"{OBJECTS},app.kubernetes.io/component in (node,gateway)"
WATCHER = f"deployment/{NAME}-document"
POLICY = '["/".guests]\n"lobby" = "join publish"\n'
URL = f"http://{NAME}:3000"
CLIENTS = int(os.environ.get("CLIENTS", "20"))
# What one `roomcast check` takes; more clients are spread over several.
CLIENTS_EACH = 1000
# Until all clients are there, who come one after the other, and until they have come to their end.
LOAD_START, LOAD_END = 60 + CLIENTS // 2, 240
READY = 300
CREATE = f"create={time.strftime('%Y-%m-%d')}"
# Values that shorten rollouts, for steps that do not test their timing.
QUICK = ("minReadySeconds=0", "drain.endpointDelaySeconds=1", "probes.startup.periodSeconds=1",
         "probes.readiness.periodSeconds=1", "resources.requests.cpu=100m")
EXACT = re.compile(r"\b[1-9]\d* events published.* clients received [1-9]\d*: 0 lost, "
                   r"0 duplicated, 0 out of order; \d+ disconnects, 0 sessions not recovered")


class Failed(Exception):
    """Something is not as it must be."""


class LeftOut(Exception):
    """This cluster, or this version, cannot do it."""


def require(holds: object, problem: str) -> None:
    if not holds:
        raise Failed(problem)


class Cluster:
    """One release in a namespace of its own."""

    def __init__(self) -> None:
        self.namespace = f"roomcast-e2e-{secrets.token_hex(3)}"
        helm = os.environ.get("HELM") or shutil.which("helm")
        self.helm_program = helm or str(FOLDER.parent / ".tools" / "helm" / "helm")
        self.chart = os.environ.get("CHART", str(FOLDER))
        self.image = os.environ.get("IMAGE", "")
        # The scale guard would outlive the namespace, and a test cluster may have one machine.
        self.values: list[str] = [f"secret={RELEASE}", "scaleGuard.enabled=false", "antiAffinity=soft"]
        if self.image:
            repository, _, tag = self.image.rpartition(":")
            self.values += [f"image.repository={repository}", f"image.tag={tag}"]
        self.base = [*self.values]
        self.secret, self.token = secrets.token_hex(32), secrets.token_hex(32)
        self.scratch = tempfile.TemporaryDirectory()
        self.document = Path(self.scratch.name, "cluster.toml")
        self.write_document()

    def write_document(self, keys: str = "", policy: str = POLICY, tokens: str = "api-tokens") -> None:
        """Sets the document of the next install or upgrade. `tokens` is a key of a Secret, or empty."""
        token_file = f'api_token_file = "secrets/{tokens}"' if tokens else ""
        self.document.write_text(f"{token_file}\n{keys}\n{policy}")

    def create_secret(self) -> None:
        self.kubectl("delete", "secret", RELEASE, "--ignore-not-found")
        self.kubectl("create", "secret", "generic", RELEASE, f"--from-literal=secret={self.secret}",
                     f"--from-literal=api-tokens=ops all {self.token}")

    def patch_secret(self, name: str, key: str, text: str) -> None:
        self.kubectl("patch", "secret", name, "-p", json.dumps({"stringData": {key: text}}))

    def run(self, line: list[str], within: int = 60) -> str:
        try:
            done = subprocess.run(line, capture_output=True, text=True, timeout=within, check=False)
        except subprocess.TimeoutExpired as late:
            raise Failed(f"{shlex.join(line)}: not done within {within} s") from late
        if done.returncode != 0:
            raise Failed(f"{shlex.join(line)}: {done.stdout}{done.stderr}".strip())
        return done.stdout

    def kubectl(self, *words: str, within: int = 60) -> str:
        return self.run(["kubectl", "-n", self.namespace, *words], within)

    def succeeds(self, *words: str) -> bool:
        try:
            self.kubectl(*words)
        except Failed:
            return False
        return True

    def get(self, *words: str) -> Json:
        found: Json = json.loads(self.kubectl("get", *words, "-o", "json"))
        return found

    def helm(self, *words: str, within: int = READY + 30) -> str:
        return self.run([self.helm_program, "-n", self.namespace, *words], within)

    def apply(self, verb: str, *more: str, waits: bool = True) -> None:
        """Installs or upgrades; by default, returns when all is ready."""
        self.values += more
        self.helm(verb, RELEASE, self.chart, "--timeout", f"{READY}s", *["--wait"] * waits, *self.flags())

    def create(self, *more: str) -> None:
        """Starts a new cluster. Its values then have a date that has expired, as on any later day."""
        self.values += more
        self.helm("install", RELEASE, self.chart, "--timeout", f"{READY}s", "--wait", *self.flags(CREATE))
        self.apply("upgrade", "create=2026-12-30")

    def flags(self, *more: str, has_document: bool = True) -> list[str]:
        """The release's values and these, as arguments for Helm."""
        files = ["-f", os.environ["VALUES"]] if os.environ.get("VALUES") else []
        files += [f"--set-file=document={self.document}"] * has_document
        return [*files, *(f"--set={pair}" for pair in [*self.values, *more])]

    def revision(self) -> str:
        """The newest revision that Helm has deployed."""
        history = json.loads(self.helm("history", RELEASE, "-o", "json"))
        [deployed] = [entry["revision"] for entry in history if entry["status"] == "deployed"]
        return str(deployed)

    def change(self, *values: str, reuse: str = "--reset-then-reuse-values") -> str:
        """Upgrades with only these values, as the README does. Returns Helm's output after the rollout."""
        output = self.helm("upgrade", RELEASE, self.chart, reuse, *(f"--set={pair}" for pair in values))
        self.wait_ready()
        return output

    def image_name(self) -> str:
        """As the chart writes it."""
        spec = self.get("statefulset", NAME)["spec"]["template"]["spec"]
        name: str = spec["containers"][0]["image"]
        return name

    def wait_ready(self) -> None:
        """Until every pod of the set is ready and of the newest revision, and so is the watcher."""
        self.wait("all nodes to be ready", self.is_ready)
        self.wait("the watcher to be ready", self.is_applied)

    def is_applied(self) -> bool:
        watcher = self.get(WATCHER)
        status = watcher["status"]
        counts = {status.get(kind) for kind in ("replicas", "readyReplicas", "updatedReplicas")}
        return status.get("observedGeneration") == watcher["metadata"]["generation"] and counts == {1}

    def pods(self) -> list[Json]:
        """The nodes and the gateways."""
        found: list[Json] = self.get("pods", PODS)["items"]
        return found

    def pod_ids(self) -> set[tuple[str, int]]:
        """Changes if a pod is replaced, or its container restarts."""
        return {(pod["metadata"]["uid"], pod["status"]["containerStatuses"][0]["restartCount"])
                for pod in self.pods()}

    def is_ready(self) -> bool:
        workload = self.get("statefulset", NAME)
        wanted, status = workload["spec"]["replicas"], workload["status"]
        seen = status.get("observedGeneration") == workload["metadata"]["generation"]
        counts = {status.get(kind, 0) for kind in ("replicas", "readyReplicas")}
        # Absent once a roll-out is over.
        counts.add(status.get("updatedReplicas", wanted))
        is_rolled_out = status.get("currentRevision") == status.get("updateRevision")
        return bool(seen) and is_rolled_out and counts == {wanted}

    def wait(self, what: str, is_so: Callable[[], bool], within: int = READY) -> None:
        end = time.monotonic() + within
        while not is_so():
            if time.monotonic() > end:
                raise Failed(f"waited {within} s for {what}")
            time.sleep(1)

    def machine_of(self, pod: str) -> str:
        machine: str = self.get("pod", pod)["spec"]["nodeName"]
        return machine

    def machines(self) -> list[str]:
        """Those that take pods."""
        items = json.loads(self.run(["kubectl", "get", "nodes", "-o", "json"]))["items"]
        return [m["metadata"]["name"] for m in items if not m["spec"].get("unschedulable")]

    @contextmanager
    def load(self) -> Iterator[str]:
        """Clients that count while the block runs; what they say is judged at its end.

        Gives the machine that they are on.
        """
        name = f"load-{secrets.token_hex(3)}"
        line = ["roomcast", "check", "--url", URL, "--room", "lobby", "--for", "1h", "--clients"]
        counts = [min(CLIENTS_EACH, CLIENTS - first) for first in range(0, CLIENTS, CLIENTS_EACH)]
        boxes = [{"name": f"load-{place}", "image": self.image_name(),
                  "imagePullPolicy": "IfNotPresent", "command": [*line, str(count)]}
                 for place, count in enumerate(counts)]
        spec = {"terminationGracePeriodSeconds": LOAD_END, "restartPolicy": "Never",
                "containers": boxes}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
        self.run(["kubectl", "-n", self.namespace, "create", "-f", self.file(pod)])
        try:
            # Those who listen, and those who publish.
            wanted = CLIENTS + len(boxes)
            self.wait("the clients to connect",
                      lambda: self.connected() >= wanted or self.has_ended(name), LOAD_START)
            if self.has_ended(name):
                raise Failed(f"the clients have ended: {self.said(name)}")
            time.sleep(3)
            yield self.machine_of(name)
        except Exception:
            self.kubectl("delete", "pod", name, "--now", "--wait=false")
            raise
        time.sleep(3)
        # It gets SIGTERM, and tells what it has counted. A deleted pod would take its log with it.
        self.kubectl("patch", "pod", name, "-p", '{"spec":{"activeDeadlineSeconds":1}}')
        self.wait("the clients to end", lambda: self.has_ended(name), LOAD_END)
        said = self.said(name)
        self.kubectl("delete", "pod", name, "--wait=false")
        print("      " + said.replace("\n", "\n      "), flush=True)
        if len(EXACT.findall(said)) != len(boxes):
            raise Failed("events or sessions were lost")

    def has_ended(self, pod: str) -> bool:
        boxes = self.get("pod", pod)["status"].get("containerStatuses", [])
        return bool(boxes) and all("terminated" in box["state"] for box in boxes)

    def said(self, pod: str) -> str:
        return self.kubectl("logs", pod, "--all-containers").strip()

    def file(self, document: Json) -> str:
        path = Path(self.scratch.name, "object.json")
        path.write_text(json.dumps(document))
        return str(path)

    def status(self, ordinal: int = 0) -> Json:
        """What a node says of the cluster."""
        line = ["exec", f"{NAME}-{ordinal}", "-c", "roomcast", "--", "roomcast", "status", "--json"]
        status: Json = json.loads(self.kubectl(*line))
        return status

    def version(self) -> int:
        """The version of the document."""
        return int(self.status()["document"]["version"])

    def setting(self, key: str) -> str:
        """The value of a key of the document, as a node has it in force."""
        [value] = [row["value"] for row in self.status()["settings"] if row["key"].replace("-", "_") == key]
        return str(value)

    def connected(self) -> int:
        return sum(group["connected"] for group in self.status()["groups"])

    def ids(self) -> dict[int, int]:
        """The cluster's nodes: the ordinal of each one's pod, and its id."""
        nodes = self.status()["nodes"]
        found = {int(n["address"].split(".")[0].rpartition("-")[2]): n["id"] for n in nodes}
        if len(found) != len(nodes):
            raise Failed(f"two nodes have the address of one pod: {nodes}")
        return found

    def scale(self, replicas: int) -> dict[int, int]:
        """As `ids`, when the new pods are ready and the others have ended."""
        self.apply("upgrade", f"replicas={replicas}")
        self.wait_ready()
        self.wait("pods to end", lambda: len(self.pods()) == replicas)
        ids = self.ids()
        if sorted(ids) != list(range(replicas)):
            raise Failed(f"{replicas} pods, but these are the nodes by pod: {ids}")
        return ids

    def one_cluster(self, replicas: int) -> str:
        """Waits until the pods are exactly the voters of one cluster. Returns its id."""
        self.wait("all nodes to be ready", self.is_ready)
        self.wait(f"{replicas} members", lambda: len(self.status()["nodes"]) == replicas, 90)
        found = [self.status(ordinal) for ordinal in range(replicas)]
        clusters: set[str] = {status["cluster_id"] for status in found}
        voters = {node["id"] for node in found[0]["nodes"] if node["votes"]}
        if len(clusters) != 1 or voters != {status["node_id"] for status in found}:
            raise Failed(f"the pods are in the clusters {clusters}; pod 0 has the voters {voters}")
        return clusters.pop()

    def uninstall(self, release: str = RELEASE) -> None:
        """Keeps the disks."""
        self.helm("uninstall", release, "--wait", "--ignore-not-found")
        pods = f"-lapp.kubernetes.io/instance={release}"
        self.wait("the pods to end", lambda: not self.get("pods", pods)["items"])

    def clear(self) -> None:
        """Removes the release with its disks, values and document, and undoes changes of its Secret."""
        self.uninstall()
        self.kubectl("delete", "pvc,job", "--all")
        self.values = [*self.base]
        self.write_document()
        self.create_secret()

    def reinstall(self, *values: str, **document: str) -> None:
        """A new cluster, with these values only, and these arguments of `write_document`."""
        self.clear()
        self.write_document(**document)
        self.create(*values)

    def fails(self, word: str, *words: str) -> str:
        """This Helm command must fail with this word. Returns the error."""
        try:
            self.helm(*words)
        except Failed as error:
            if word not in str(error):
                raise
            return str(error)
        raise Failed(f"helm {shlex.join(words)} was accepted")

    def rejects(self, word: str, *values: str, verb: str = "upgrade") -> str:
        """An upgrade with these values must fail with this word. Returns the error."""
        return self.fails(word, verb, RELEASE, self.chart, "--timeout", f"{READY}s", "--wait",
                          *self.flags(*values))

    def lose_disks(self, *ordinals: int) -> None:
        pods = [f"{NAME}-{ordinal}" for ordinal in ordinals]
        claim = self.get("statefulset", NAME)["spec"]["volumeClaimTemplates"][0]["metadata"]["name"]
        self.kubectl("delete", "pvc", *(f"{claim}-{pod}" for pod in pods), "--wait=false")
        self.kubectl("delete", "pod", *pods, within=120)

    def printed(self, heading: str = "") -> list[str]:
        """The commands in the release's notes, from a heading on."""
        notes = self.helm("get", "notes", RELEASE)
        lines = notes[notes.index(heading):].splitlines()
        return [line.strip() for line in lines if line.startswith(("  kubectl ", "  helm ", "  ROOMCAST_"))]

    def shell(self, line: str, folder: str) -> str:
        line = re.sub("^helm", shlex.quote(self.helm_program), line)
        line = line.replace(" CHART ", f" {shlex.quote(str(Path(self.chart).resolve()))} ")
        return self.run(["bash", "-c", f"cd {shlex.quote(folder)} && {line}"], READY)

    def back_up(self, folder: str, *commands: str) -> None:
        """Runs these commands, or the printed ones. The port-forward prints a line when it listens."""
        forward, backup, *_ = commands or self.printed("Make a backup")
        self.shell(f"exec 3< <(exec {forward}) && trap 'kill $!' EXIT && read -r <&3 && {backup}", folder)

    def wait_held(self, ordinal: int) -> None:
        """Until the pod runs the init container of `restore` or `recover`."""
        def is_held() -> bool:
            found = self.get("pods", f"--field-selector=metadata.name={NAME}-{ordinal}")["items"]
            boxes = [b for pod in found for b in pod["status"].get("initContainerStatuses", [])]
            return any("running" in box["state"] for box in boxes)
        self.wait(f"pod {ordinal} to wait in its init container", is_held)

    def applied(self) -> int:
        """The number of log entries in all groups."""
        return sum(group["applied"] for group in self.status()["groups"])
