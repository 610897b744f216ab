"""The claims about the rendered chart; started by helm/check.

Arguments: helm, roomcast binary, Kubernetes version to lint for, Kubernetes versions to render for.
Each claim prints a line only when it fails; the closing line counts them.
"""

from __future__ import annotations

import copy
import importlib
import itertools
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from functools import lru_cache
from pathlib import Path
from typing import Any

import yaml
from backups import backup_problems, check_restore, check_schedule
from cells import check_cells
from command import check_flags, check_start, check_values, flag, later_flags
from configuration import check_configuration, check_live_configuration, job_problems
from document import check_document, document_problems, watcher_problems
from links import check_links
from monitoring import check_alert_values, check_monitoring
from objects import WORKLOADS, Doc, box, find, of_kind, pod, servers, watcher
from render import REQUIRED, Renderer
from repair import check_repair
from storage import check_storage
from upgrades import check_upgrades

schemas: Any = importlib.import_module("kubernetes_validate.utils")
# Else it reads a large file anew for each object.
schemas.schema_contents = lru_cache(maxsize=None)(schemas.schema_contents)

CHART = Path(__file__).resolve().parent.parent
RELEASE, NAMESPACE = "rel", "rooms"
# Add each version when it is released.
RELEASED_VERSIONS = {"0.1.0", "0.2.0", "0.3.0", "0.4.0"}
VALUES = [None, *sorted((CHART / "ci").glob("*-values.yaml"))]

# What must be refused, and a word of the reason that the reader must get.
REFUSED = [
    (["settings.sesions_max=1"], "sesions_max"),
    (["settings.connect_timeout=60"], "connect_timeout"),
    (["settings.sessions_max=many"], "sessions_max"),
    (["settings.outgoing_ca_file=a-secret"], "outgoing_ca_file"),
    (["settings.client_addr=0.0.0.0:1"], "ports.client"),
    (["settings.document=/cluster.toml"], "the value `document`"),
    (["settings.derived_tls=on"], "tls.clientSecret"),
    (["settings.drain_pace=1", "drain.pace=2"], "drain.pace"),
    (["settings.zone=a", "extraArgs={--zone=b}"], "extraArgs"),
    (["settings.zone=a", "extraEnv[0].name=ROOMCAST_ZONE"], "extraEnv"),
    (["document="], "--set-file document="),
    (["mode=development", "service.type=LoadBalancer"], "service.type: would expose"),
    (["mode=development", "service.type=NodePort"], "service.type: would expose"),
    (["mode=development", "ingress.enabled=true", "ingress.hosts={a}"], "ingress.enabled: would expose"),
    (["mode=development", "httpRoute.enabled=true", "httpRoute.parentRefs[0].name=a"],
     "httpRoute.enabled: would expose"),
    (["mode=development", "api.expose=true"], "api_token_file"),
    (["mode=development", "api.expose=true", 'document=# api_token_file = "a"'], "api_token_file"),
    (["gateway.enabled=true", "gateway.pods.drain.timeoutSeconds=300"], "at least 320"),
    (["replicas=2"], "replicas"),
    (["replicaCount=3"], "replicaCount"),
    (["mode=open"], "mode"),
    (["image.digest=sha256:short"], "digest"),
    (["ports.api=3000"], "three different ports"),
    (["drain.terminationGracePeriodSeconds=59"], "at least 60"),
    (["updateStrategy.partition=3"], "partition"),
    (["service.nodePort=30000"], "nodePort"),
    (["api.open=peers"], "open"),
    (["secret="], "create secret generic NAME --from-file=NAME/secrets"),
    (["settings.secret=visible"], "secret"),
    (["trustedProxies={balancer}"], "trustedProxies"),
    (["service.externalTrafficPolicy=Local"], "externalTrafficPolicy"),
    (["service.loadBalancerSourceRanges={10.0.0.0/8}"], "loadBalancerSourceRanges"),
    (["core.bootstrapExpect=3", "replicas=1"], "bootstrapExpect"),
    (["core.role=core"], "gateway.enabled"),
    (["restore.enabled=true", "recover.enabled=true"], "recover.enabled"),
    (["restore.enabled=true", "core.membership=static"], "core.membership"),
    (["restore.enabled=true", "updateStrategy.partition=1"], "partition"),
    (["restore.backup=x"], "backup.s3.path"),
    (["restore.backup=../x", "backup.volume.size=1Gi"], "restore"),
    (["restore.backup=x", "backup.volume.size=1Gi", "restore.ordinal=3"], "restore.ordinal"),
    (["restore.backup=x", "backup.volume.size=1Gi", "recover.enabled=true"], "remove restore.backup"),
    (["restore.backup=x", "backup.volume.size=1Gi", "core.membership=static"], "core.membership"),
    (["restore.split=true"], "needs restore.backup"),
    (["backup.enabled=true"], "exactly one of"),
    (["backup.enabled=true", "backup.volume.size=1Gi", "backup.s3.path=b"], "exactly one of"),
    (["backup.enabled=true", "backup.s3.path=b"], "backup.s3.secret"),
    (["backup.enabled=true", "backup.volume.size=1Gi"], "api.expose"),
    (["backup.s3.path=s3://bucket"], "path"),
    (["backup.keep=0"], "keep"),
    (["backup.maxAge=0s"], "maxAge"),
    (["backup.enabled=true", "backup.volume.size=1Gi", "api.expose=true", "backup.schedule=@weekly"],
     "backup.maxAge"),
    (["backup.enabled=true", "backup.volume.size=1Gi", "api.expose=true", "backup.schedule=@every 72h"],
     "backup.maxAge"),
    (["persistence.name=api-tls", "tls.apiSecret=s"], "another volume"),
    (["api.expose=true", "metrics.alerts.enabled=true", "metrics.alerts.disabled={Typo}"], "`Typo`"),
    (["api.expose=true", "metrics.alerts.enabled=true", "metrics.alerts.overrides.Typo.for=1m"], "`Typo`"),
    (["metrics.alerts.overrides.RoomcastPeerDown.severity=info"], "severity"),
    (["service.ipFamilyPolicy=PreferDualStack"], "listenHost"),
    (["gateway.pods.replicas=3"], "replicas"),
    (["ingress.enabled=true"], "ingress.hosts"),
    (["httpRoute.enabled=true"], "parentRefs"),
    (["metrics.podMonitor.enabled=true"], "api.expose"),
    (["metrics.alerts.enabled=true"], "api.expose"),
    (["extraVolumeMounts[0].name=x", "extraVolumeMounts[0].mountPath=/x",
      "extraVolumeMounts[0].subPath=x"], "subPath"),
]

# The values with which the chart has alerts and a dashboard.
WATCHED = ["api.expose=true", "metrics.alerts.enabled=true", "metrics.dashboard.enabled=true"]

# Kinds of others, for which Kubernetes has no schema.
FOREIGN = ("HTTPRoute", "PodMonitor", "PrometheusRule", "ServiceMonitor")


class Report:
    """Counts claims; a failed one is printed at once."""

    def __init__(self) -> None:
        self.passed = 0
        self.failed = 0

    def claim(self, where: str, text: str, holds: bool) -> None:
        if holds:
            self.passed += 1
            return
        self.failed += 1
        print(f"chart: FAILED  {where}: {text}", flush=True)


def run(arguments: list[str], stdin: str | None = None) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        arguments, input=stdin, capture_output=True, text=True, timeout=120, check=False)


def template(helm: str, kube: str, values: Path | None = None,
             sets: list[str] | None = None) -> subprocess.CompletedProcess[str]:
    command = [helm, "template", RELEASE, str(CHART), "-n", NAMESPACE]
    command += ["--kube-version", f"{kube}.0", "-f", str(REQUIRED)]
    if values:
        command += ["-f", str(values)]
    for pair in sets or []:
        command += ["--set", pair]
    return run(command)


def schema_problems(kube: str, docs: list[Doc]) -> list[str]:
    """Holds them against Kubernetes' own schemas."""
    problems = []
    for doc in docs:
        if doc["kind"] in FOREIGN:
            continue
        try:
            schemas.validate(doc, kube, strict=True)
        except (schemas.ValidationError, schemas.SchemaNotFoundError) as wrong:
            problems.append(f"{doc['kind']} {doc['metadata']['name']}: {wrong.message}")
    return problems


def read(text: str) -> list[Doc]:
    return [doc for doc in yaml.safe_load_all(text) if doc]


def check_matrix(report: Report, helm: str, lint_version: str,
                 kubes: list[str]) -> dict[str, list[Doc]]:
    """Lints, renders and validates every values file for every Kubernetes version."""
    rendered = {}
    for values in VALUES:
        name = values.name if values else "default values"
        command = [helm, "lint", "--strict", "--kube-version", lint_version, "-f", str(REQUIRED), str(CHART)]
        lint = run(command + (["-f", str(values)] if values else []))
        report.claim(name, f"lints strictly\n{lint.stdout}{lint.stderr}", lint.returncode == 0)
        for kube in kubes:
            where = f"{name}, Kubernetes {kube}"
            done = template(helm, kube, values)
            report.claim(where, f"renders\n{done.stderr}", done.returncode == 0)
            if done.returncode != 0:
                continue
            rendered[where] = read(done.stdout)
            problems = schema_problems(kube, rendered[where])
            report.claim(where, f"fits the schemas: {problems}", not problems)
    return rendered


def check_released(report: Report, helm: str, kube: str) -> None:
    """An upgrade from the first chart changes nothing that must stay."""
    cases = yaml.safe_load((Path(__file__).parent / "released.yaml").read_text())
    # The way of the first chart has all of its arguments; the other one has its disks and names.
    for case, membership in itertools.product(cases, [["core.membership=static"], []]):
        docs = read(template(helm, kube, sets=[*case["sets"], *membership]).stdout)
        workload = find(docs, "StatefulSet")
        arguments = box(workload)["args"]
        # Kubernetes adds these two fields by itself, so they are not a change.
        for claim in workload["spec"]["volumeClaimTemplates"]:
            kind = (claim.pop("apiVersion", ""), claim.pop("kind", ""))
            report.claim("claim template", "has its kind", kind == ("v1", "PersistentVolumeClaim"))
        now = {
            "name": workload["metadata"]["name"],
            "fixed": {key: workload["spec"][key] for key in case["fixed"]},
            "arguments": {name: flag(arguments, name) for name in case["arguments"]}
            if membership else case["arguments"],
            "services": sorted(d["metadata"]["name"] for d in of_kind(docs, "Service")),
        }
        for key, value in now.items():
            text = f"{key} is as it was in the first chart: {value}"
            report.claim(" ".join(case["sets"]) or "default values", text, value == case[key])


def check_version(report: Report, docs: list[Doc]) -> None:
    """Machines cache images by tag, so a new build must never reuse a released version."""
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    crate = re.findall(r'(?m)^version = "(.+)"', (CHART.parent / "Cargo.toml").read_text())
    tag = container(docs)["image"].rpartition(":")[2]
    versions = {chart["version"], chart["appVersion"], tag}
    report.claim("version", f"{versions} equals the crate's {crate}", versions == set(crate))
    report.claim("version", f"{versions} is not released yet", not versions & RELEASED_VERSIONS)


def check_platforms(report: Report, helm: str, kube: str) -> None:
    """Values that other charts and platforms rely on."""
    kind = "requiredDuringSchedulingIgnoredDuringExecution"
    sets = [f"affinity.podAntiAffinity.{kind}[0].topologyKey=rack", "antiAffinity=hard",
            "commonLabels.team=chat", "gateway.enabled=true"]
    docs = read(template(helm, kube, sets=sets).stdout)
    keys = [term["topologyKey"] for term in nodes(docs)["affinity"]["podAntiAffinity"][kind]]
    report.claim("affinity", f"is merged: {keys}", keys == ["rack", "kubernetes.io/hostname"])
    for mode, expected in (("production", [True, False]), ("development", [False, False])):
        workloads = servers(read(template(helm, kube, sets=[f"mode={mode}", sets[-1]]).stdout))
        required = [kind in pod(doc)["affinity"]["podAntiAffinity"] for doc in workloads]
        report.claim(mode, f"requires separate machines for voters, gateways: {required}", required == expected)
    labelled = [*docs, *(doc["spec"]["template"] for doc in of_kind(docs, *WORKLOADS))]
    report.claim("commonLabels", "are on every object and pod",
                 all(doc["metadata"]["labels"].get("team") == "chat" for doc in labelled))
    policy = find(docs, "Pod")["metadata"]["annotations"]["helm.sh/hook-delete-policy"]
    report.claim("test pod", "stays for `helm test --logs`", "hook-succeeded" not in policy)
    with tempfile.TemporaryDirectory() as parent:
        shutil.copytree(CHART, Path(parent) / "charts" / "roomcast")
        needs = [{"name": "roomcast", "version": "*", "condition": "roomcast.enabled"}]
        chart = {"apiVersion": "v2", "name": "app", "version": "1.0.0", "dependencies": needs}
        (Path(parent) / "Chart.yaml").write_text(yaml.safe_dump(chart))
        done = run([helm, "template", parent, "--kube-version", kube,
                    "--set", "roomcast.enabled=true,roomcast.secret=s,roomcast.document=#"])
    report.claim("subchart", f"renders\n{done.stderr}", "kind: StatefulSet" in done.stdout)


def check_scale_guard(report: Report, helm: str, oldest: str, kube: str) -> None:
    """The policy names this release's workloads. `helm/e2e` tests its rules on a real cluster."""
    sets = ["gateway.enabled=true"]
    docs = read(template(helm, kube, sets=sets).stdout)
    problems = schema_problems(kube, docs)
    report.claim("scaleGuard", f"fits the schemas: {problems}", not problems)
    policy = find(docs, "ValidatingAdmissionPolicy")
    rules = policy["spec"]["matchConstraints"]["resourceRules"]
    guarded = {(*rule["resources"], *rule["resourceNames"]) for rule in rules}
    workloads = {(f"{doc['kind'].lower()}s/scale", doc["metadata"]["name"]) for doc in servers(docs)}
    report.claim("scaleGuard", f"covers {workloads}: {guarded}", guarded == workloads)
    bound = find(docs, "ValidatingAdmissionPolicyBinding")["spec"]["policyName"]
    report.claim("scaleGuard", "is bound", bound == policy["metadata"]["name"])
    for version, values in ((oldest, []), (kube, ["scaleGuard.enabled=false"])):
        docs = read(template(helm, version, sets=values).stdout)
        report.claim(f"{values} on Kubernetes {version}", "needs no cluster-wide permission",
                     bool(docs) and all("namespace" in doc["metadata"] for doc in docs))


def check_refusals(report: Report, helm: str, kube: str) -> None:
    for sets, word in REFUSED:
        done = template(helm, kube, sets=sets)
        text = f"is refused, and the reason names {word!r}\n{done.stderr}"
        report.claim(" ".join(sets), text, done.returncode != 0 and word in done.stderr)


def workload(docs: list[Doc]) -> Doc:
    found: Doc = find(docs, "StatefulSet")["spec"]
    return found


def container(docs: list[Doc]) -> Doc:
    return box(find(docs, "StatefulSet"))


def nodes(docs: list[Doc]) -> Doc:
    return pod(find(docs, "StatefulSet"))


Plants = dict[str, Callable[[list[Doc]], Any]]

# One mistake each, planted in a good rendering: the link check must see every one of them.
PLANTED: Plants = {
    "service to a port that is not there":
        lambda d: find(d, "Service", "cast")["spec"]["ports"][0].update(targetPort="web"),
    "service that selects nothing":
        lambda d: find(d, "Service", "cast")["spec"]["selector"].update(tier="x"),
    "sticky service":
        lambda d: find(d, "Service", "cast")["spec"].update(sessionAffinity="ClientIP"),
    "peers unseen until ready":
        lambda d: find(d, "Service", "-peers")["spec"].update(publishNotReadyAddresses=False),
    "port without protocol": lambda d: container(d)["ports"][0].pop("protocol"),
    "disruption budget of other pods":
        lambda d: find(d, "PodDisruptionBudget")["spec"]["selector"]["matchLabels"].update(a="b"),
    "disruption of two at once":
        lambda d: find(d, "PodDisruptionBudget")["spec"].update(maxUnavailable=2),
    "probe of a missing port":
        lambda d: container(d)["readinessProbe"]["httpGet"].update(port="http"),
    "liveness that asks for quorum":
        lambda d: container(d)["livenessProbe"]["httpGet"].update(path="/readyz"),
    "mount without a volume": lambda d: container(d)["volumeMounts"][0].update(name="disk"),
    "disk not mounted where the data is":
        lambda d: container(d)["volumeMounts"][0].update(mountPath="/x"),
    "service links":
        lambda d: nodes(d).update(enableServiceLinks=True),
    "pods one after the other":
        lambda d: workload(d).update(podManagementPolicy="OrderedReady"),
    "headless service of another name": lambda d: workload(d).update(serviceName="x"),
    "version in the claim's labels":
        lambda d: workload(d)["volumeClaimTemplates"][0]["metadata"]["labels"].update(version="1"),
    "policy for a port that is not there":
        lambda d: find(d, "NetworkPolicy")["spec"]["ingress"][0]["ports"][0].update(port="web"),
    "root": lambda d: nodes(d)["securityContext"].pop("runAsNonRoot"),
    "writable root": lambda d: container(d)["securityContext"].update(readOnlyRootFilesystem=False),
    "a file that would never change":
        lambda d: container(d)["volumeMounts"][0].update(subPath="tokens"),
    "a token of Kubernetes that nobody needs":
        lambda d: nodes(d).update(automountServiceAccountToken=True),
    "missing service account":
        lambda d: nodes(d).update(serviceAccountName="x"),
}


PLANTED_WATCHER: Plants = {
    "two watchers in a rollout": lambda d: watcher(d)["spec"].update(strategy={"type": "RollingUpdate"}),
    "a watcher that is restarted": lambda d: box(watcher(d)).update(livenessProbe={}),
    "a document that can change in place": lambda d: find(d, "ConfigMap").update(immutable=False),
    "a peer port that is closed to the watcher":
        lambda d: find(d, "NetworkPolicy")["spec"]["ingress"][1]["from"].pop(0),
    "a node with the document's files":
        lambda d: nodes(d).update(volumes=[{"name": "x", "secret": {"secretName": "cluster-secret"}}]),
}


def set_flag(docs: list[Doc], name: str, value: str) -> None:
    arguments = container(docs)["args"]
    arguments[arguments.index(name) + 1] = value


# The same for the start line, and for what the binary itself says.
PLANTED_START: Plants = {
    "an address the list does not have": lambda d: set_flag(d, "--advertise-peer", "x:5000"),
    "a port that is not declared": lambda d: set_flag(d, "--client-addr", "0.0.0.0:1"),
    "one id for all": lambda d: set_flag(d, "--node-id", "1"),
    "a variable that is not set": lambda d: set_flag(d, "--node-id", "$(POD)"),
    "a shell": lambda d: container(d).update(command=["/bin/sh", "-c", "roomcast serve"]),
}
PLANTED_SCHEMA: Plants = {
    "a misspelt field": lambda d: workload(d).update(replica=3),
    "a kind that is no more": lambda d: find(d, "Service").update(apiVersion="v0"),
}
PLANTED_BINARY: Plants = {
    "a flag that does not exist": lambda d: container(d)["args"].extend(["--colour", "red"]),
    "a value that is refused": lambda d: set_flag(d, "--groups", "none"),
    "a variable that does not exist":
        lambda d: container(d)["env"].append({"name": "ROOMCAST_COLOUR", "value": "red"}),
}


def alert(docs: list[Doc], name: str) -> Doc:
    rules = find(docs, "PrometheusRule")["spec"]["groups"][0]["rules"]
    found: Doc = next(rule for rule in rules if rule["alert"] == f"Roomcast{name}")
    return found


def add_alert(docs: list[Doc], expr: str, summary: str = "") -> None:
    rules = find(docs, "PrometheusRule")["spec"]["groups"][0]["rules"]
    rules.append({"alert": "Planted", "expr": expr, "annotations": {"summary": summary}})


def change_dashboard(docs: list[Doc], old: str, new: str) -> None:
    data = find(docs, "ConfigMap", "-dashboard")["data"]
    data["roomcast.json"] = data["roomcast.json"].replace(old, new)


# The same for what watches the nodes.
PLANTED_MONITORING: Plants = {
    "an alert for the pods of others":
        lambda d: alert(d, "PeerDown").update(expr='roomcast_peer_up{namespace="x"} < 1'),
    "an alert that cannot be read": lambda d: add_alert(d, "up >"),
    "an alert by a metric that is not there":
        lambda d: add_alert(d, "roomcast_colours > 0"),
    "an alert that tells a label that is not there":
        lambda d: add_alert(d, "roomcast_sockets < 0", "{{ $labels.colour }}"),
    "a panel of a metric that is not there":
        lambda d: change_dashboard(d, "roomcast_sockets{", "roomcast_colours{"),
    "a panel by a label that is not there":
        lambda d: change_dashboard(d, "sum by (result)", "sum by (colour)"),
    "a panel that cannot be read": lambda d: change_dashboard(d, "sum by (result)", "sum by"),
    "a panel with a data source of its own":
        lambda d: change_dashboard(d, "${datasource}", "prometheus"),
}


def start_problems(docs: list[Doc]) -> list[str]:
    """A start line so broken that it cannot be read is a problem like any other."""
    try:
        return check_start(docs)
    except ValueError as error:
        return [str(error)]


def check_planted(report: Report, docs: list[Doc], plants: Plants,
                  check: Callable[[list[Doc]], list[str]]) -> None:
    """A check that cannot fail is none: every planted mistake must be found."""
    for name, plant in plants.items():
        broken = copy.deepcopy(docs)
        plant(broken)
        report.claim(f"planted: {name}", "is found", bool(check(broken)))


def main() -> None:
    helm, binary, lint_version, *kubes = sys.argv[1:]
    report = Report()
    rendered = check_matrix(report, helm, lint_version, kubes)
    check_refusals(report, helm, kubes[-1])
    check_released(report, helm, kubes[-1])
    check_version(report, read(template(helm, kubes[-1]).stdout))
    check_scale_guard(report, helm, kubes[0], kubes[-1])
    check_platforms(report, helm, kubes[-1])
    check_configuration([helm, "template", RELEASE, str(CHART), "--kube-version", kubes[-1],
                         "-f", str(REQUIRED)], binary, report.claim)
    with tempfile.TemporaryDirectory() as scratch:
        render = Renderer(helm, CHART, kubes[-1], Path(scratch))
        rendered["a scale-down"] = check_upgrades(render, report.claim)
        check_schedule(render, binary, report.claim)
        check_document(render, binary, report.claim)
        for check in (check_restore, check_storage, check_live_configuration, check_alert_values):
            check(render, report.claim)
    problems = schema_problems(kubes[-1], rendered["a scale-down"])
    report.claim("a scale-down", f"fits the schemas: {problems}", not problems)
    for where, docs in check_cells(helm, CHART, kubes[-1], NAMESPACE, report.claim).items():
        rendered[where] = docs
        problems = schema_problems(kubes[-1], docs)
        report.claim(where, f"fits the schemas: {problems}", not problems)
    restoring, recovering = (read(template(helm, kubes[-1], sets=[f"{name}.enabled=true"]).stdout)
                             for name in ("restore", "recover"))
    check_repair(restoring, recovering, binary, report.claim)
    for where, docs in rendered.items():
        problems = check_links(docs) + start_problems(docs) + watcher_problems(docs)
        report.claim(where, f"links and start command: {problems}", not problems)

    untried: set[str] = set()

    def binary_problems(docs: list[Doc]) -> list[str]:
        later = later_flags(docs, binary)
        untried.update(later)
        return check_flags(docs, binary) + ([] if later else check_values(docs, binary))

    for where, docs in rendered.items():
        problems = binary_problems(docs) + job_problems(docs, binary) + backup_problems(docs, binary)
        problems += document_problems(docs, binary)
        report.claim(where, f"is what the binary takes: {problems}", not problems)
    plain = read(template(helm, kubes[-1], sets=["core.membership=static"]).stdout)
    report.claim("fixed members", "were rendered", bool(plain))
    if plain:
        check_planted(report, plain, PLANTED, check_links)
        check_planted(report, plain, PLANTED_WATCHER, watcher_problems)
        check_planted(report, plain, PLANTED_START, start_problems)
        check_planted(report, plain, PLANTED_BINARY, binary_problems)
        check_planted(report, plain, PLANTED_SCHEMA,
                      lambda docs: schema_problems(kubes[-1], docs))
    watched = read(template(helm, kubes[-1], sets=WATCHED).stdout)
    problems = check_monitoring(watched)
    report.claim("alerts and dashboard", f"are well: {problems}", bool(watched) and not problems)
    if watched:
        check_planted(report, watched, PLANTED_MONITORING, check_monitoring)
    if untried:
        print(f"chart: not tried, for the binary takes it later: {' '.join(sorted(untried))}")
    print(f"chart: {report.passed} passed, {report.failed} failed", flush=True)
    sys.exit(1 if report.failed else 0)


if __name__ == "__main__":
    main()
