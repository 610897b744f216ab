"""Claims about `settings` and about the Jobs that check the configuration."""

from __future__ import annotations

import subprocess
import tempfile
from pathlib import Path

import yaml
from backups import reachable_ports
from command import expand, files, started, with_file
from keys import generated
from links import mount_problems, security_problems
from objects import WORKLOADS, Doc, box, find, is_hook, labels, of_kind, pod
from render import Claim, Renderer

RULES = "settings: {retention_by_room: {'/#a': 7d, '/#b': 1d}}"
GATEWAY = "gateway: {enabled: true}"
POLICY = "clients: {policy: \"['/'.guests]\\nlobby = 'join'\"}"

# Values files in the order of -f; the flags from settings for the nodes, and for the gateways.
FLAGS: list[tuple[list[str], list[str], list[str]]] = [
    (["settings: {retention_count: 20000000}"], ["--retention-count=20000000"], []),
    (["settings: {lifecycle_records: 0, lease: null, zone: ''}"], ["--lifecycle-records=0"], []),
    (["settings: {websocket_compression: off}", "gateway: {settings: {allow_eio3: true}}"],
     ["--websocket-compression=off"], ["--allow-eio3=on", "--websocket-compression=off"]),
    ([RULES, "settings: {retention_by_room: {'/#b': null, '/#$(POD_NAME)$$': 2d}}"],
     ["--retention-by-room=/#$(POD_NAME)$$=2d,/#a=7d"], []),
    ([RULES, "settings: {retention_by_room: null}"], [], []),
    (["settings: {jwt_audience: [a, b]}", "gateway: {settings: {jwt_audience: ''}}"],
     ["--jwt-audience=a,b"], []),
    (["settings: {backend_policies: {/a: wait, /b: wait}}",
      "gateway: {settings: {backend_policies: {/b: '', /c: refuse}}}"],
     ["--backend-policies=/a=wait,/b=wait"], ["--backend-policies=/a=wait,/c=refuse"]),
    (["drain: {pace: 5}", "gateway: {settings: {drain_pace: 9}}"], [], ["--drain-pace=9"]),
    # After --reuse-values from an older chart, the newer values are absent.
    (["{settings: null, configCheck: null, gateway: {settings: null}}",
      "updateStrategy: {repairRevision: null}"], [], []),
]

# Values, and what the Job checks without `lookup`.
SCOPES = [
    ("{}", "config"),
    ("{tls: {apiSecret: later}, api: {tokenSecret: later, open: none}}", "config"),
    ("{webhooks: {secret: later, urls: {/a: 'https://app'}}, clients: {tokenSecret: later, audience: a}}",
     "config"),
    ("extraObjects: [{kind: Secret, metadata: {name: cluster-secret}}]", "config"),
    ("clients: {policy: '', policyConfigMap: later}", "config"),
    ("{initContainers: [{name: wait}], extraVolumes: [{name: x, emptyDir: {}}]}", "config"),
    ("image: {tag: stable}", "config"),
    ("extraArgs: [--jwt-key-file, /vault/key]", "policy"),
    ("extraEnv: [{name: ROOMCAST_CONFIG, value: /made/by/init}]", "policy"),
    ("extraEnvFrom: [{secretRef: {name: later}}]", "policy"),
    ("{extraEnvFrom: [{secretRef: {name: there}}], configCheck: {scope: full}}", "config"),
    ("{image: {pullSecrets: [{name: x}]}, extraObjects: [{kind: Secret, metadata: {name: x}}]}", ""),
    ("configCheck: {scope: none}", ""),
]

BROKEN = [
    "clients: {policy: \"['/'.guests]\\nnews = 'pubish'\"}",
    ("{clients: {policyConfigMap: p}, "
     "extraObjects: [{kind: ConfigMap, metadata: {name: p}, data: {policy.toml: invalid}}]}"),
    "settings: {retention_by_room: {inbox: 7d}}",
    "gateway: {settings: {cookie: 'a b'}}",
]


def run_job(job: Doc, binary: str) -> str:
    """Runs the Job's command with the files that its pod would have. Returns its error, if any."""
    annotations = job["spec"]["template"]["metadata"]["annotations"]
    volumes = {volume["name"]: volume for volume in pod(job).get("volumes", [])}
    contents = {}
    for mount in box(job).get("volumeMounts", []):
        if projected := volumes[mount["name"]].get("projected"):
            item = projected["sources"][0]["downwardAPI"]["items"][0]
            name = item["fieldRef"]["fieldPath"].split("'")[1]
            contents[f"{mount['mountPath']}/{item['path']}"] = annotations[name]
        else:
            contents |= {path: text for path, text in files([]).items()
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

    for path, text in generated(binary).items():
        claim(path.name, "lists the binary's settings; run `make generate`", path.read_text() == text)
    for texts, *expected in FLAGS:
        docs = render(*texts)
        for kind, job, wanted in zip(("StatefulSet", "Deployment"), of_kind(docs, "Job"), expected,
                                     strict=True):
            flags = [word for word in started(find(docs, kind), 0) if word.startswith("--")]
            is_unique = len({word.split("=")[0] for word in flags}) == len(flags)
            claim(str(texts), f"gives the {kind} {wanted}: {flags}",
                  is_unique and [word for word in flags if "=" in word] == wanted)
            claim(str(texts), f"checks the flags of the {kind}",
                  box(job)["args"] == box(find(docs, kind))["args"])
    for text, scope in SCOPES:
        docs = render(POLICY, text)
        scopes = [box(job)["command"][1] for job in of_kind(docs, "Job")]
        problems = job_problems(docs, binary)
        claim(text, f"checks {scope!r}: {scopes} {problems}", scopes == scope.split() * 2 and not problems)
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

    reference = {"secretKeyRef": {"name": "cluster-secret", "key": "secret", "optional": False}}
    claim("the cluster secret", "reaches nodes and gateways only by reference",
          not of_kind(docs, "Secret")
          and all({"name": "ROOMCAST_SECRET", "valueFrom": reference} in box(doc)["env"]
                  for doc in of_kind(docs, *WORKLOADS)))

    # The release that owns the live policy, and the hooks that must read it.
    for owner, readers in (("rel", ["post"]), (None, ["post"]), ("another", ["post", "pre"])):
        policy = {"metadata": {"annotations": {"meta.helm.sh/release-name": owner}}}
        live = {"ConfigMap/shared": policy} if owner else {}
        docs, error = render(["clients.policyConfigMap=shared"], live, is_subchart=True)
        hooks = sorted(job["metadata"]["annotations"]["helm.sh/hook"].split("-")[0]
                       for job in of_kind(docs, "Job") if "shared" in str(pod(job)["volumes"]))
        claim(f"a subchart with a policy of {owner}", f"reads it in {readers}: {hooks}\n{error}",
              hooks == readers)
