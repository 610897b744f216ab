"""The objects of one rendering, and how to find them."""

from __future__ import annotations

from typing import Any

# An object of Kubernetes, as YAML has it.
Doc = dict[str, Any]

# Kinds that have pods of Roomcast.
WORKLOADS = ("StatefulSet", "Deployment")

# With this variable, a node reads its StatefulSet and removes scaled-down members.
LEAVE_TIMEOUT = "ROOMCAST_LEAVE_TIMEOUT"


def of_kind(docs: list[Doc], *kinds: str) -> list[Doc]:
    return [doc for doc in docs if doc["kind"] in kinds]


def find(docs: list[Doc], kind: str, ending: str = "") -> Doc:
    return next(d for d in of_kind(docs, kind) if d["metadata"]["name"].endswith(ending))


def watcher(docs: list[Doc]) -> Doc:
    return find(docs, "Deployment", "-document")


def gateways(docs: list[Doc]) -> Doc:
    return find(docs, "Deployment", "-gateway")


def servers(docs: list[Doc]) -> list[Doc]:
    """The workloads that run `roomcast serve`: the nodes, and then the gateways."""
    deployments = [doc for doc in of_kind(docs, "Deployment") if doc is not watcher(docs)]
    return of_kind(docs, "StatefulSet") + deployments


def is_hook(doc: Doc) -> bool:
    return "helm.sh/hook" in doc["metadata"].get("annotations", {})


def pod(workload: Doc) -> Doc:
    spec: Doc = workload["spec"]["template"]["spec"]
    return spec


def box(workload: Doc) -> Doc:
    """The container that runs Roomcast."""
    found: Doc = pod(workload)["containers"][0]
    return found


def labels(workload: Doc) -> dict[str, str]:
    found: dict[str, str] = workload["spec"]["template"]["metadata"]["labels"]
    return found


def port_names(workload: Doc) -> set[str]:
    return {port["name"] for port in box(workload)["ports"]}


def selects(selector: dict[str, str], wanted: dict[str, str]) -> bool:
    return bool(selector) and all(wanted.get(key) == value for key, value in selector.items())
