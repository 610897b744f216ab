"""Claims about the CronJob for backups, and about the Job for a restore."""

from __future__ import annotations

import subprocess

from command import flag, known_flags
from links import security_problems
from objects import Doc, box, find, is_hook, labels, of_kind, pod, selects
from render import EMPTY_NAMESPACE, Claim, Live, Renderer, live_objects

NAME = "rel-roomcast"
ENABLED = ["backup.enabled=true", "api.expose=true"]
S3 = ["backup.s3.path=bucket/chat", "backup.s3.secret=keys"]
VOLUME = ["backup.volume.size=1Gi"]
RESTORE = [*S3, "restore.backup=monday.backup"]


def ordinary_jobs(docs: list[Doc]) -> list[Doc]:
    """The Jobs that are not hooks, and the CronJob's template."""
    templates = [doc["spec"]["jobTemplate"] for doc in of_kind(docs, "CronJob")]
    return templates + [job for job in of_kind(docs, "Job") if not is_hook(job)]


def containers(job: Doc) -> list[Doc]:
    return [*pod(job).get("initContainers", []), *pod(job)["containers"]]


def reachable_ports(docs: list[Doc], job: Doc) -> set[str]:
    """The restricted ports that the NetworkPolicy opens to the Job's pod."""
    return {rule["ports"][0]["port"] for policy in of_kind(docs, "NetworkPolicy")
            for rule in policy["spec"]["ingress"] for source in rule.get("from", [])
            if selects(source.get("podSelector", {}).get("matchLabels", {}), labels(job))}


def flag_problems(container: Doc, binary: str) -> list[str]:
    program, *words = container["command"] + container.get("args", [])
    if program != "roomcast":
        return []
    command = [word for word in words[:2] if word.isalpha()]
    done = subprocess.run([binary, *command, "--help"], capture_output=True, text=True, timeout=60,
                          check=False)
    unknown = {word for word in words if word.startswith("--")} - known_flags(done.stdout)
    return [f"`{' '.join(command)}` has no flag {name}" for name in sorted(unknown)]


def backup_problems(docs: list[Doc], binary: str) -> list[str]:
    """What must hold in every rendering."""
    problems = []
    for job in ordinary_jobs(docs):
        volumes = {volume["name"] for volume in pod(job)["volumes"]}
        for container in containers(job):
            problems += security_problems(pod(job), container) + flag_problems(container, binary)
            problems += [f"mount {mount['name']} has no volume" for mount in container["volumeMounts"]
                         if mount["name"] not in volumes]
        if "app.kubernetes.io/instance" in labels(job):
            problems.append("the release's selectors can match a Job's pod")
        if "peer" in reachable_ports(docs, job):
            problems.append("a Job's pod can reach the peer port")
    return problems


def restore_job(docs: list[Doc]) -> Doc | None:
    return next((job for job in of_kind(docs, "Job") if "-restore-" in job["metadata"]["name"]), None)


def check_schedule(render: Renderer, binary: str, claim: Claim) -> None:
    docs, _ = render([*ENABLED, *S3, "tls.apiSecret=certificate"], {})
    [job] = ordinary_jobs(docs)
    write, upload, record = containers(job)
    claim("backup to S3", "is recorded only after its upload",
          "--no-record" in write["args"] and upload["name"] == "upload" and record["args"][0] == "record")
    claim("backup to S3", "uses the API's TLS and the operator token",
          all(flag(each["args"], "--api").startswith(f"https://{NAME}-api.")
              and "--ca-file" in each["args"] and each["env"][0]["name"] == "ROOMCAST_SECRET"
              for each in (write, record)))
    claim("backup to S3", "keeps the cluster secret from rclone",
          [mount["name"] for mount in upload["volumeMounts"]] == ["backups"]
          and "cluster-secret" not in str(upload))
    claim("backup", "reaches only the API port", reachable_ports(docs, job) == {"api"})
    claim("backup", "runs at a time that exists on every day, in every time zone",
          int(find(docs, "CronJob")["spec"]["schedule"].split()[1]) >= 4)
    claim("backup", "sets the age for the alert",
          flag(box(find(docs, "StatefulSet"))["args"], "--backup-max-age") == "26h")

    # After --reuse-values from an older chart, the defaults of values.yaml are absent.
    absent = [f"backup.{key}=null" for key in ("schedule", "timeZone", "keep", "maxAge", "timeoutSeconds",
                                               "resources", "volume", "s3.image", "s3.endpoint", "s3.region")]
    reused, error = render([*ENABLED, *S3, "tls.apiSecret=certificate", *absent], {})
    claim("backup", f"has the same defaults after --reuse-values\n{error}", reused == docs)
    absent = ["backup=null", "restore=null", "persistence.name=null", "service.appProtocol=null",
              "create=null", "documentSecrets=null"]
    claim("older values", "render as the defaults do", render(absent, {}) == render([], {}))

    docs, _ = render([*ENABLED, *VOLUME, "backup.maxAge=off"], {})
    annotations = find(docs, "PersistentVolumeClaim")["metadata"]["annotations"]
    claim("backup volume", "survives an uninstall and pruning",
          annotations["helm.sh/resource-policy"] == "keep"
          and "Prune=false" in annotations["argocd.argoproj.io/sync-options"])
    claim("backup.maxAge=off", "sets no age",
          "--backup-max-age" not in box(find(docs, "StatefulSet"))["args"])
    problems = backup_problems(docs, binary)
    claim("backup volume", f"has valid Jobs: {problems}", not problems)
    claim("backup volume", "is bound by a Job", len(ordinary_jobs(docs)) == 2)
    bound = {f"PersistentVolumeClaim/{NAME}-backups": {"spec": {"volumeName": "pv"}}}
    claim("backup volume", "needs no Job once it is bound",
          len(ordinary_jobs(render([*ENABLED, *VOLUME], bound)[0])) == 1)


def check_restore(render: Renderer, claim: Claim) -> None:
    def expect(name: str, sets: list[str], live: Live, outcome: str | bool) -> list[Doc]:
        """The outcome is a word of the error, or whether there is a Job."""
        docs, error = render(sets, live)
        holds = outcome in error if isinstance(outcome, str) else docs and bool(restore_job(docs)) == outcome
        claim(f"restore: {name}", f"has the outcome {outcome!r}\n{error}", bool(holds))
        return docs

    first = expect("an install", RESTORE, EMPTY_NAMESPACE, True)
    job = restore_job(first) or {}

    def with_job(status: Doc, live: Live) -> Live:
        return {**live, f"Job/{job['metadata']['name']}": {**job, "status": status}}

    waiting, running = live_objects(first, is_waiting=True), live_objects(first)
    failed = with_job({"failed": 1}, waiting)
    other = [*S3, "restore.backup=tuesday.backup"]
    expect("after a failure", RESTORE, failed, True)
    expect("after its Job was deleted", RESTORE, waiting, True)
    again = restore_job(expect("another name after a failure", other, failed, True)) or job
    claim("restore", "gets a new Job for another name", again["metadata"]["name"] != job["metadata"]["name"])
    expect("no name after a failure", S3, failed, "empty cluster")
    expect("while the Job writes", other, with_job({"active": 1, "ready": 1}, waiting), "is writing")
    expect("after the Job succeeded", RESTORE, with_job({"succeeded": 1}, waiting), False)
    later = expect("once the cluster runs", RESTORE, running, False)
    expect("after the later loss of all disks", RESTORE, live_objects(later, is_waiting=True), False)
    expect("a later recovery", [*RESTORE, "recover.enabled=true"], live_objects(later), False)
    expect("another name once the cluster runs", other, running, "already has a cluster")
    orphans = {key: doc for key, doc in running.items() if not key.startswith("StatefulSet/")}
    expect("after the StatefulSet was replaced", RESTORE, orphans, False)
    enabled, _ = render(["restore.enabled=true"], {})
    pods = [pod(find(docs, "StatefulSet")) for docs in (first, later, enabled)]
    claim("restore", "restarts no pod when its Job goes, or for restore.enabled", pods == pods[:1] * 3)

    plain = live_objects(render([], {})[0])
    disks = {key: doc for key, doc in plain.items() if key.startswith("PersistentVolumeClaim/")}
    renamed = [*RESTORE, "persistence.name=data2", "restore.ordinal=2"]
    expect("a running release", RESTORE, plain, "already has a cluster")
    expect("old claims", RESTORE, disks, f"data-{NAME}-0")
    expect("old pods", renamed, orphans, "may still serve")
    expect("a missing backup volume", [*VOLUME, "restore.backup=x"], EMPTY_NAMESPACE, "does not exist")
    moved = pod(restore_job(expect("new claims", renamed, disks, True)) or job)
    [term] = moved["affinity"]["podAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    claim("restore", "writes the new disk of its pod, on that pod's machine",
          moved["volumes"][-1]["persistentVolumeClaim"]["claimName"] == f"data2-{NAME}-2"
          and list(term["labelSelector"]["matchLabels"].values()) == [f"{NAME}-2"]
          and all(entry["value"].startswith(f"{NAME}-2.") for entry in moved["containers"][0]["env"][1:]))
