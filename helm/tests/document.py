"""Claims about the document, its watcher, and the values that it has replaced."""

from __future__ import annotations

import subprocess
import tempfile
from pathlib import Path

from backups import reachable_ports
from command import flag
from keys import moved_settings
from links import mount_problems, security_problems
from objects import Doc, box, find, labels, of_kind, pod, selects, servers, watcher
from render import CREATE, EMPTY_NAMESPACE, Claim, Live, Renderer, live_objects

# What the reader's Secrets hold, by their keys.
FILES = {
    "tokens": "ops all token-1-for-all-of-the-operators\nchat backend token-2-for-one-backend-program\n",
    "webhook-secrets": "whsec_" + 43 * "A" + "=\n",
    "jwt-secret": 4 * "0123456789abcdef" + "\n",
}
TOKENS = 'document=api_token_file = "secrets/tokens"'


def config_map(docs: list[Doc]) -> Doc:
    """The one that the watcher mounts."""
    [name] = [each["configMap"]["name"] for each in pod(watcher(docs))["volumes"] if "configMap" in each]
    return find(docs, "ConfigMap", name)


def mounted_secrets(docs: list[Doc]) -> list[str]:
    return [source["secret"]["name"] for volume in pod(watcher(docs))["volumes"]
            for source in volume.get("projected", {}).get("sources", [])]


def watcher_problems(docs: list[Doc]) -> list[str]:
    """What must hold in every rendering."""
    own, nodes = watcher(docs), box(find(docs, "StatefulSet"))["args"]
    main, arguments = box(own), box(own)["args"]
    immutable = {"document"} if config_map(docs).get("immutable") else set()
    [port] = main["ports"]
    budgets = [doc["spec"]["selector"]["matchLabels"] for doc in of_kind(docs, "PodDisruptionBudget")]
    peers = find(docs, "Service", "-peers")["spec"]["selector"]
    addresses = flag(nodes, "--seeds" if "--seeds" in nodes else "--initial-cluster").split(",")
    wanted = [
        (own["spec"]["replicas"] == 1 and own["spec"]["strategy"] == {"type": "Recreate"}, "is alone"),
        (selects(own["spec"]["selector"]["matchLabels"], labels(own)), "selects its pod"),
        (not any(selects(each, labels(own)) for each in [*budgets, peers]), "does not count as a node"),
        (main["readinessProbe"]["httpGet"]["port"] == port["name"]
         and flag(arguments, "--ready-addr").endswith(f":{port['containerPort']}"), "has its probe's port"),
        (not {"livenessProbe", "startupProbe"} & main.keys(), "is not restarted while it is unready"),
        (flag(arguments, "--mode") == flag(nodes, "--mode"), "has the nodes' mode"),
        ({each.split("=")[-1] for each in addresses} <= set(flag(arguments, "--seeds").split(",")),
         "knows all founders"),
        (not of_kind(docs, "NetworkPolicy") or "peer" in reachable_ports(docs, own), "reaches the peer port"),
        (pod(own)["automountServiceAccountToken"] is False and pod(own)["enableServiceLinks"] is False,
         "gets neither a token nor variables from Kubernetes"),
        (not any(volume.get("secret", {}).get("secretName") in mounted_secrets(docs)
                 for server in servers(docs) for volume in pod(server).get("volumes", [])),
         "alone mounts the document's files"),
    ]
    problems = [f"it is not true that the watcher {text}" for holds, text in wanted if not holds]
    return problems + mount_problems(own, immutable) + security_problems(pod(own), main)


def document_problems(docs: list[Doc], binary: str) -> list[str]:
    """The binary accepts the document, with the files at the places where the watcher mounts them."""
    main = box(watcher(docs))
    mounts = {mount["name"]: mount["mountPath"] for mount in main["volumeMounts"]}
    with tempfile.TemporaryDirectory() as root:
        Path(root + mounts["secrets"]).mkdir(parents=True)
        for key, text in FILES.items():
            Path(root + mounts["secrets"], key).write_text(text)
        Path(root + mounts["document"]).write_text(config_map(docs)["data"]["cluster.toml"])
        line = [binary, "apply", root + main["args"][0], "--check", "--mode", flag(main["args"], "--mode")]
        done = subprocess.run(line, capture_output=True, text=True, timeout=60, check=False, env={})
    return [f"`apply --check` fails: {done.stdout}{done.stderr}"] if done.returncode else []


def check_changes(render: Renderer, claim: Claim) -> None:
    gateways = ["gateway.enabled=true"]
    first, _ = render(gateways, {})
    # YAML, Helm and Kubernetes must leave all of this alone.
    text = '  # {{ .Release.Name }} $(POD_NAME) é \r\n---\n\n["/"]\n\t"a:*" = "join"\n\n'
    changed, error = render(gateways, {}, {"document": text})
    claim("the document", f"reaches its ConfigMap unchanged\n{error}",
          config_map(changed)["data"] == {"cluster.toml": text})
    claim("a changed document", "has a ConfigMap of another name",
          config_map(changed)["metadata"]["name"] != config_map(first)["metadata"]["name"])
    more, _ = render([*gateways, "documentSecrets={tokens,cluster-secret,keys}"], {})
    claim("documentSecrets", "are mounted once each, after `secret`",
          mounted_secrets(more) == ["cluster-secret", "tokens", "keys"])
    creating, _ = render([*gateways, "create=2026-12-30"], {})
    claim("create", "is the only way to --create-until",
          ["--create" in str(docs) for docs in (first, creating)] == [False, True])
    claim("create", "expires at the end of the next day",
          "'--create-until', '2027-01-01T00:00:00Z'" in str(creating))
    for repair in ("restore.enabled=true", "recover.enabled=true"):
        docs, error = render([repair, CREATE], {})
        claim("create", f"is ignored with {repair}\n{error}", bool(docs) and "--create" not in str(docs))
    for name, docs in (("document", changed), ("documentSecrets", more), ("create", creating)):
        claim(name, "replaces the watcher, and no node or gateway",
              servers(docs) == servers(first) and pod(watcher(docs)) != pod(watcher(first)))
    claim("the watcher", "is the same with and without `lookup`",
          watcher(render(gateways, live_objects(first))[0]) == watcher(first))


def check_create(render: Renderer, claim: Claim) -> None:
    installed, _ = render([CREATE], {})
    running, waiting = live_objects(installed), live_objects(installed, is_waiting=True)
    disks = {key: doc for key, doc in running.items() if key.startswith("PersistentVolumeClaim/")}
    # The last item is a word of the error, or empty if Helm accepts the values.
    cases: list[tuple[str, list[str], Live, str]] = [
        ("a first install", [CREATE], {}, ""),
        ("a first install without it", [], {}, "--set create=2"),
        ("a first install after its expiry", ["create=2026-12-30"], {}, "--set create=2"),
        ("a value that never expires", ["create=true"], {}, "expected the date"),
        ("a day that does not exist", ["create=2026-02-30"], {}, "expected the date"),
        ("a date in the future", ["create=2999-01-01"], running, "in the future"),
        ("the repair of a first install", [CREATE], waiting, ""),
        ("an upgrade that keeps it", ["create=2026-12-30"], running, ""),
        ("an upgrade that removes it", [], running, ""),
        ("an install on old disks", [], disks, ""),
        ("an install that lacks the disk of pod 0", [], dict(list(disks.items())[1:]), ""),
        ("a restore", ["restore.enabled=true"], {}, ""),
    ]
    for name, sets, live, word in cases:
        docs, error = render(sets, {**EMPTY_NAMESPACE, **live})
        claim(f"create: {name}", f"has the outcome {word!r}\n{error}",
              word in error and bool(docs) != bool(word))


def check_moved(render: Renderer, binary: str, claim: Claim) -> None:
    old: Doc = {
        "api": {"tokenSecret": "s"},
        "backends": {"policies": {"/chat": "wait"}},
        "clients": {"origins": ["*"], "issuers": ["https://a"], "audience": "a", "jwksUrls": {"a": "b"},
                    "identityClaim": "id", "tokenSecret": "s", "policy": "p", "policyConfigMap": "p"},
        "cluster": {"retention": "1h", "retentionBytes": "1MB", "resumeWindow": "1m"},
        "settings": {**dict.fromkeys(moved_settings(), 0), "retention_min": False},
        "tls": {"peerSecret": "s", "certManager": True, "peers": "optional"},
        "webhooks": {"urls": {"/a": "https://a"}, "secret": "s"},
    }
    docs, error = render([], {}, {**old, "gateway": {"settings": {"jwt_audience": "a"}}})
    paths = [f"{group}.{key}" for group, values in old.items() for key in values]
    paths.append("gateway.settings.jwt_audience")
    missing = [path for path in paths if f"  {path} has moved: " not in error]
    claim("moved values", f"are all named with their new place: not {missing}\n{error}",
          not docs and not missing)
    empty = {"api": {"tokenSecret": ""}, "clients": {"origins": [], "policy": ""},
             "tls": {"certManager": False}, "cluster": {"retention": None}, "settings": {"retention": ""}}
    claim("moved values", "are no error while they are empty", render([], {}, empty) == render([], {}))
    for key in moved_settings():
        done = subprocess.run([binary, "config", "check"], capture_output=True, text=True, timeout=60,
                              check=False, env={f"ROOMCAST_{key.upper()}": "1"})
        claim(key, f"has moved in the binary too: {done.stderr}",
              any(key.upper() in line and ("document" in line or "removed" in line)
                  for line in done.stderr.splitlines()))


def check_document(render: Renderer, binary: str, claim: Claim) -> None:
    check_changes(render, claim)
    check_create(render, claim)
    check_moved(render, binary, claim)
    docs, error = render(["mode=development", "api.expose=true", TOKENS], {})
    claim("development mode", f"exposes an API that has tokens\n{error}", bool(docs))
    docs, _ = render(["mode=development", "document="], {})
    claim("development mode", "serves the Services' names without a document",
          '"http://rel-roomcast.default.svc.cluster.local"' in config_map(docs)["data"]["cluster.toml"])
    docs, _ = render([], {}, {"document": '["/".guests]\nnews = "pubish"\n'})
    claim("planted: an invalid document", "is found", "pubish" in "".join(document_problems(docs, binary)))
