"""What Prometheus and Grafana are given: names that the nodes know, and alerts that do fire."""

from __future__ import annotations

import json
import re
import subprocess
import tempfile
from functools import cache
from pathlib import Path
from typing import Any

import yaml
from objects import Doc, find, of_kind
from render import Claim, Renderer

TESTS = Path(__file__).parent
METRICS = TESTS.parent.parent / "docs" / "reference" / "metrics.md"
# What Prometheus adds to every series.
ADDED = {"cluster", "job", "instance", "namespace", "pod", "le"}
# What usual scrape jobs add too. Prometheus then renames a metric's own label to exported_NAME.
TARGET_LABELS = ADDED | {"app", "component", "container", "endpoint", "env", "environment", "group", "host",
                         "hostname", "node", "region", "role", "service", "stage", "team", "version", "zone"}


def check_monitoring(docs: list[Doc]) -> list[str]:
    """Problems as sentences; empty when all is well."""
    problems = []
    for rule in of_kind(docs, "PrometheusRule"):
        problems += alert_problems(rule["spec"])
    for entry in of_kind(docs, "ConfigMap"):
        if "roomcast.json" in entry["data"]:
            problems += dashboard_problems(json.loads(entry["data"]["roomcast.json"]))
    return problems


def check_alert_values(render: Renderer, claim: Claim) -> None:
    def rules(**values: object) -> dict[str, Doc]:
        docs, _ = render(["api.expose=true"], {}, {"metrics": {"alerts": {"enabled": True, **values}}})
        groups = find(docs, "PrometheusRule")["spec"]["groups"]
        return {rule["alert"]: rule for group in groups for rule in group["rules"]}

    plain = rules()
    first, second, *_ = plain
    for disabled in ([first], {first: True, second: False}):
        claim(f"alerts.disabled={disabled}", "omits one rule",
              plain.keys() - rules(disabled=disabled) == {first})

    own = 'namespace="default",pod=~"rel-roomcast-([0-9]+|gateway-.+)"'
    shape = ('max by (cluster, job) (rate(roomcast_a%s[5m] offset 1m)) > on (job) '
             'process_b{%scode="roomcast_c}{"} or roomcast_d:sum')
    change = {"for": "9m", "labels": {"team": "chat"}, "expr": shape % ("", "")}
    changed = rules(overrides={first: change})
    expected = {**plain[first], **change, "labels": {**plain[first]["labels"], "team": "chat"},
                "expr": shape % (f"{{{own}}}", f"{own},")}
    claim("alerts.overrides", f"change one rule: {changed[first]}", changed == {**plain, first: expected})

    linked = [rule["annotations"] for rule in rules(manualUrl="https://example.com/docs/").values()]
    claim("alerts.manualUrl", "links each rule to its runbook",
          all(each.get("runbook_url") == f"https://example.com/docs/{each.get('manual')}" for each in linked))


def alert_problems(spec: Doc) -> list[str]:
    problems = []
    for alert in [rule for group in spec["groups"] for rule in group["rules"]]:
        names = unknown(alert["expr"], " ".join(alert["annotations"].values()))
        problems += [f"{alert['alert']} asks for {name}, which no node has" for name in names]
        problems += [f"{alert['alert']} needs the label {name}, which scrape jobs replace"
                     for name in needed_labels(alert) & (TARGET_LABELS - ADDED)]
    with tempfile.TemporaryDirectory() as scratch:
        rules, tests = Path(scratch, "alerts.yaml"), Path(scratch, "alerts_test.yaml")
        rules.write_text(yaml.safe_dump(spec))
        text = (TESTS / "alerts_test.yaml").read_text()
        tests.write_text(text.replace("../files/alerts.yaml", "alerts.yaml"))
        return problems + promtool("check", "rules", rules) + promtool("test", "rules", tests)


def needed_labels(alert: Doc) -> set[str]:
    """The labels that a rule selects, matches or shows. With `without`, it would only fire more than once."""
    lists = re.findall(r"\b(?:by|on|ignoring) \(([^)]*)\)", alert["expr"])
    return {*re.findall(r"\w+", " ".join(lists)), *re.findall(r'(\w+)(?:=~|!~|!=|=)"', alert["expr"]),
            *re.findall(r"\$labels\.(\w+)", " ".join(alert["annotations"].values()))}


def dashboard_problems(dashboard: Doc) -> list[str]:
    problems = []
    queries = [(variable["label"], variable["query"]["query"], "")
               for variable in dashboard["templating"]["list"] if variable["type"] == "query"]
    panels = [panel for panel in dashboard["panels"] if panel["type"] != "row"]
    for panel in panels:
        if panel["datasource"]["uid"] != "${datasource}":
            problems.append(f"{panel['title']} has a data source of its own")
        queries += [(panel["title"], target["expr"], target.get("legendFormat", ""))
                    for target in panel["targets"]]
    for title, query, legend in queries:
        names = unknown(query, legend)
        problems += [f"{title} asks for {name}, which no node has" for name in names]
    expressions = [target["expr"] for panel in panels for target in panel["targets"]]
    rules = [{"record": f"panel:{number}", "expr": text.replace("$__rate_interval", "1m")}
             for number, text in enumerate(expressions)]
    with tempfile.TemporaryDirectory() as scratch:
        file = Path(scratch, "dashboard.yaml")
        file.write_text(yaml.safe_dump({"groups": [{"name": "dashboard", "rules": rules}]}))
        return problems + promtool("check", "rules", file)


@cache
def known() -> dict[str, set[str]]:
    """Every series of docs/reference/metrics.md with its labels, and what Prometheus says of alerts."""
    series = {"ALERTS": {"alertname", "alertstate"}}
    rows = re.findall(r"^\| `(\w+)` \| (\w+) \| ([^|]*) \|", METRICS.read_text(), re.MULTILINE)
    for name, kind, labels in rows:
        endings = ["_bucket", "_sum", "_count"] if kind == "histogram" else [""]
        series |= {name + ending: set(re.findall(r"\w+", labels)) for ending in endings}
    return series


def unknown(query: str, shown: str) -> set[str]:
    """Metrics that no node has, and labels that these do not have."""
    bare = re.sub(r'"[^"]*"', '""', query)
    metrics = set(re.findall(r"\b(?:(?:roomcast|process)_\w+|ALERTS)\b", bare))
    labels = re.findall(r'(\w+)(?:=~|!~|!=|=)""', bare)
    labels += re.findall(r"\w+", " ".join(re.findall(r"\b(?:by|without|on) \(([^)]*)\)", bare)))
    labels += re.findall(r"{{ *(?:\$labels\.)?(\w+) *}}", shown)
    there = ADDED.union(*(known().get(metric, set()) for metric in metrics))
    return (metrics - known().keys()) | (set(labels) - there)


def promtool(*arguments: Any) -> list[str]:
    """What it complains about."""
    # The rule tests take seconds of CPU time, and run at a low priority beside builds.
    done = subprocess.run(["promtool", *arguments], capture_output=True, text=True, timeout=900,
                          check=False)
    return [done.stdout + done.stderr] if done.returncode else []
