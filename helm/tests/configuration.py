"""Claims about `settings` and about the Jobs that check the configuration."""

from __future__ import annotations

import subprocess
import tempfile
from pathlib import Path

import yaml
from backups import reachable_ports
from command import GIVEN, expand, started, with_file
from keys import SCHEMA, generated
from links import mount_problems, security_problems
from objects import WORKLOADS, Doc, box, is_hook, labels, of_kind, pod, servers
from render import Claim, Renderer

GATEWAY = "gateway: {enabled: true}"

# Values files in the order of -f; the flags from settings for the nodes, and for the gateways.
FLAGS: list[tuple[list[str], list[str], list[str]]] = [
    (["settings: {sessions_max: 2000000}"], ["--sessions-max=2000000"], ["--sessions-max=2000000"]),
    (["settings: {disk_reserve_bytes: 0, cookie: null, zone: ''}"], ["--disk-reserve-bytes=0"],
     ["--disk-reserve-bytes=0"]),
    (["settings: {websocket_compression: off}", "gateway: {settings: {allow_eio3: true}}"],
     ["--websocket-compression=off"], ["--allow-eio3=on", "--websocket-compression=off"]),
    (["settings: {cookie: a, zone: b}", "{settings: {cookie: null, zone: '$(POD_NAME)$$'}}",
      "gateway: {settings: {zone: ''}}"], ["--zone=$(POD_NAME)$$"], []),
    (["settings: {api_open: [metrics, openapi]}", "gateway: {settings: {api_open: ''}}"],
     ["--api-open=metrics,openapi"], []),
    (["drain: {pace: 5}", "gateway: {settings: {drain_pace: 9}}"], [], ["--drain-pace=9"]),
    # After --reuse-values from an older chart, the newer values are absent.
    (["{settings: null, configCheck: null, gateway: {settings: null}}",
      "updateStrategy: {repairRevision: null}"], [], []),
]

# Values, and whether the Jobs run without `lookup`.
SCOPES = [
    ("{}", True),
    ("{tls: {apiSecret: later}, api: {open: none}}", True),
    ("extraObjects: [{kind: Secret, metadata: {name: cluster-secret}}]", True),
    ("{initContainers: [{name: wait}], extraVolumes: [{name: x, emptyDir: {}}]}", True),
    ("image: {tag: stable}", True),
    ("extraArgs: [--outgoing-ca-file, /vault/ca.crt]", False),
    ("extraEnv: [{name: ROOMCAST_CONFIG, value: /made/by/init}]", False),
    ("extraEnvFrom: [{secretRef: {name: later}}]", False),
    ("{extraEnvFrom: [{secretRef: {name: there}}], configCheck: {scope: full}}", True),
    ("{image: {pullSecrets: [{name: x}]}, extraObjects: [{kind: Secret, metadata: {name: x}}]}", False),
    ("configCheck: {scope: none}", False),
]

BROKEN = [
    "settings: {memory_limit: 1kB}",
    "gateway: {settings: {cookie: 'a b'}}",
]


def run_job(job: Doc, binary: str) -> str:
    """Runs the Job's command with the files that its pod would have. Returns its error, if any."""
    contents = {path: text for path, text in GIVEN.items() for mount in box(job).get("volumeMounts", [])
                if path.startswith(mount["mountPath"])}
    env = {entry["name"]: entry.get("value", "10.0.0.1") for entry in box(job).get("env", [])}
    secret = {entry["name"]: entry.get("value", 4 * "01234567")
              for entry in box(job).get("env", []) if entry["name"] == "ROOMCAST_SECRET"}
    with tempfile.TemporaryDirectory() as scratch:
        words = box(job)["command"][1:] + box(job)["args"]
        line = [with_file(scratch, expand(word, env), contents) for word in words]
        done = subprocess.run([binary, *line], capture_output=True, text=True, timeout=60, check=False,
                              env={"PATH": "/usr/bin:/bin", **secret})
    return f"exit {done.returncode}: {done.stdout}{done.stderr}" if done.returncode else ""


def job_problems(docs: list[Doc], binary: str) -> list[str]:
    """Each Job succeeds without the release's other objects, and none of those selects its pod."""
    problems = []
    accounts = [doc["metadata"]["name"] for doc in of_kind(docs, "ServiceAccount")]
    for job in filter(is_hook, of_kind(docs, "Job")):
        problems += mount_problems(job) + security_problems(pod(job), box(job))
        if pod(job).get("serviceAccountName") in accounts:
            problems.append("the Job's service account does not exist yet")
        if "app.kubernetes.io/instance" in labels(job):
            problems.append("the release's selectors can match the Job's pod")
        if "pre-rollback" not in job["metadata"]["annotations"]["helm.sh/hook"]:
            problems.append("a rollback could deploy a rejected revision")
        if error := run_job(job, binary):
            problems.append(error)
    return problems


def check_configuration(template: list[str], binary: str, claim: Claim) -> None:
    def render(*texts: str) -> list[Doc]:
        with tempfile.TemporaryDirectory() as scratch:
            line = [*template]
            for place, text in enumerate([GATEWAY, *texts]):
                Path(scratch, str(place)).write_text(text)
                line += ["-f", f"{scratch}/{place}"]
            done = subprocess.run(line, stdout=subprocess.PIPE, text=True, timeout=120, check=True)
        return [doc for doc in yaml.safe_load_all(done.stdout) if doc]

    claim(SCHEMA.name, "lists the binary's settings; run `make generate`",
          SCHEMA.read_text() == generated(binary))
    for texts, *expected in FLAGS:
        docs = render(*texts)
        for server, job, wanted in zip(servers(docs), of_kind(docs, "Job"), expected, strict=True):
            kind = server["kind"]
            flags = [word for word in started(server, 0) if word.startswith("--")]
            is_unique = len({word.split("=")[0] for word in flags}) == len(flags)
            claim(str(texts), f"gives the {kind} {wanted}: {flags}",
                  is_unique and [word for word in flags if "=" in word] == wanted)
            claim(str(texts), f"checks the flags of the {kind}",
                  box(job)["args"] == box(server)["args"])
    for text, is_checked in SCOPES:
        docs = render(text)
        jobs, problems = len(of_kind(docs, "Job")), job_problems(docs, binary)
        claim(text, f"has {2 * is_checked} checks: {jobs} {problems}", jobs == 2 * is_checked and not problems)
    for text in BROKEN:
        claim(text, "fails the check", any(run_job(job, binary) for job in of_kind(render(text), "Job")))


def check_live_configuration(render: Renderer, claim: Claim) -> None:
    """What the checks read from a cluster."""
    docs, _ = render(["gateway.enabled=true", "resources.limits.memory=3Gi"], {})
    node, gateway = of_kind(docs, "Job")
    asks = [{"name": "ROOMCAST_CHECK_CLUSTER", "value": "true"} in box(job)["env"] for job in (node, gateway)]
    claim("the nodes' check", "compares a node's memory limit with the cluster's state",
          asks == [True, False] and box(node)["resources"]["limits"] == {"memory": "3Gi"}
          and reachable_ports(docs, node) == {"peer"})
    service = {"name": "ROOMCAST_CHECK_IF_SERVING", "value": "rel-roomcast.default.svc.cluster.local:3000"}
    claim("the nodes' check", "needs no report of the state if the Service has no ready node",
          service in box(node)["env"])

    reference = {"secretKeyRef": {"name": "cluster-secret", "key": "secret", "optional": False}}
    claim("the cluster secret", "reaches nodes, gateways and the watcher only by reference",
          not of_kind(docs, "Secret")
          and all({"name": "ROOMCAST_SECRET", "valueFrom": reference} in box(doc)["env"]
                  for doc in of_kind(docs, *WORKLOADS)))

    docs, error = render([], {}, is_subchart=True)
    claim("a subchart's first check", f"does not wait for a Secret of its parent\n{error}",
          [("secretKeyRef" in str(job)) for job in of_kind(docs, "Job")] == [False])
