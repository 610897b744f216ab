"""Links between the chart's objects, which neither Helm nor Kubernetes' schemas check."""

from __future__ import annotations

from collections.abc import Container

from objects import LEAVE_TIMEOUT, WORKLOADS, Doc, box, labels, of_kind, pod, port_names, selects, servers

TCP = "TCP"


def check_links(docs: list[Doc]) -> list[str]:
    """Problems as sentences; empty when all is well. `docs` is one whole rendering."""
    sets = of_kind(docs, "StatefulSet")
    if len(sets) != 1:
        return [f"{len(sets)} StatefulSets instead of one"]
    problems = set_problems(sets[0])
    for workload in servers(docs):
        name = workload["metadata"]["name"]
        problems += [f"{name}: {problem}" for problem in pod_problems(workload, docs)]
    problems += service_problems(docs)
    problems += budget_problems(docs)
    problems += policy_problems(docs)
    problems += route_problems(docs)
    names = [(d["kind"], d["metadata"]["name"]) for d in docs]
    problems += [f"two objects named {n}" for n in {n for n in names if names.count(n) > 1}]
    return problems


def set_problems(workload: Doc) -> list[str]:
    spec = workload["spec"]
    problems = []
    if spec["podManagementPolicy"] != "Parallel":
        problems.append("podManagementPolicy is not Parallel")
    for claim in spec["volumeClaimTemplates"]:
        if claim["metadata"]["labels"] != spec["selector"]["matchLabels"]:
            problems.append("claim labels differ from the selector; they can never change later")
    if set(spec["persistentVolumeClaimRetentionPolicy"].values()) != {"Retain"}:
        problems.append("disks would be deleted with the pods")
    mounts = {m["name"]: m["mountPath"] for m in box(workload)["volumeMounts"]}
    arguments = box(workload)["args"]
    data = arguments[arguments.index("--data-dir") + 1]
    if not data.startswith(mounts.get(spec["volumeClaimTemplates"][0]["metadata"]["name"], "?") + "/"):
        problems.append(f"{data} is not below the mounted disk")
    return problems


def pod_problems(workload: Doc, docs: list[Doc]) -> list[str]:
    spec, main = pod(workload), box(workload)
    problems = []
    if not selects(workload["spec"]["selector"]["matchLabels"], labels(workload)):
        problems.append("does not select its own pods")
    numbers = [p["containerPort"] for p in main["ports"]]
    if len(set(numbers)) != len(numbers):
        problems.append("a container port is used twice")
    bare = [p["name"] for p in main["ports"] if p.get("protocol") != TCP]
    problems += [f"port {name} without protocol" for name in bare]
    client = "client" if "client" in port_names(workload) else "probes"
    paths = {"startupProbe": "/healthz", "livenessProbe": "/healthz", "readinessProbe": "/readyz"}
    for probe, path in paths.items():
        get = main[probe]["httpGet"]
        if get["path"] != path or get["port"] != client:
            problems.append(f"{probe} asks {get}, not {path} on the client port")
    if spec.get("enableServiceLinks") is not False:
        problems.append("service links would set ROOMCAST_* variables")
    problems += mount_problems(workload)
    problems += security_problems(spec, main)
    problems += account_problems(workload, docs)
    return problems


def mount_problems(workload: Doc, immutable: Container[str] = ()) -> list[str]:
    volumes = {v["name"] for v in pod(workload).get("volumes", [])}
    volumes |= {c["metadata"]["name"] for c in workload["spec"].get("volumeClaimTemplates", [])}
    mounts = box(workload).get("volumeMounts", [])
    problems = [f"mount {m['name']} has no volume" for m in mounts if m["name"] not in volumes]
    # A changed Secret reaches a folder, never a file that was mounted by itself.
    return problems + [f"mount {m['name']} has a subPath" for m in mounts
                       if "subPath" in m and m["name"] not in immutable]


def account_problems(workload: Doc, docs: list[Doc]) -> list[str]:
    """A pod talks to Kubernetes only to read its own set, and only if it may."""
    spec = pod(workload)
    problems = []
    accounts = {d["metadata"]["name"] for d in of_kind(docs, "ServiceAccount")}
    if accounts and spec["serviceAccountName"] not in accounts:
        problems.append("the pods name another service account")
    asks = any(entry["name"] == LEAVE_TIMEOUT for entry in box(workload)["env"])
    if spec.get("automountServiceAccountToken") is not asks:
        problems.append("the service account's token is mounted without need, or missing")
    rules = [rule for role in of_kind(docs, "Role") for rule in role["rules"]]
    own = {"apiGroups": ["apps"], "resources": ["statefulsets"], "verbs": ["get"],
           "resourceNames": [workload["metadata"]["name"]]}
    subjects = [s["name"] for binding in of_kind(docs, "RoleBinding") for s in binding["subjects"]]
    if asks and (rules != [own] or subjects != [spec["serviceAccountName"]]):
        problems.append("the pods may read something else than their own StatefulSet")
    return problems


def security_problems(spec: Doc, main: Doc) -> list[str]:
    context = spec.get("securityContext", {})
    inner = main.get("securityContext", {})
    wanted = [
        (context.get("runAsNonRoot") is True, "runAsNonRoot"),
        (context.get("seccompProfile", {}).get("type") == "RuntimeDefault", "seccompProfile"),
        (inner.get("readOnlyRootFilesystem") is True, "readOnlyRootFilesystem"),
        (inner.get("allowPrivilegeEscalation") is False, "allowPrivilegeEscalation"),
        (inner.get("capabilities", {}).get("drop") == ["ALL"], "capabilities"),
    ]
    return [f"{name} is not what the restricted profile wants" for good, name in wanted if not good]


def service_problems(docs: list[Doc]) -> list[str]:
    workloads = of_kind(docs, *WORKLOADS)
    services = {d["metadata"]["name"]: d["spec"] for d in of_kind(docs, "Service")}
    problems = []
    for name, service in services.items():
        reached = [w for w in workloads if selects(service["selector"], labels(w))]
        if not reached:
            problems.append(f"service {name} selects no pod")
        for port in service["ports"]:
            if not any(port["targetPort"] in port_names(w) for w in reached):
                problems.append(f"service {name} leads to the missing port {port['targetPort']}")
            if port.get("protocol") != TCP or not port.get("appProtocol"):
                problems.append(f"service {name} has a port without protocol")
    headless = services.get(of_kind(docs, "StatefulSet")[0]["spec"]["serviceName"])
    if headless is None:
        return problems + ["no service for the pods' names"]
    if headless.get("clusterIP") != "None" or headless.get("publishNotReadyAddresses") is not True:
        problems.append("the peers' service does not show pods that are not ready")
    others = [s for s in services.values() if s.get("clusterIP") != "None"]
    targets = [[p["targetPort"] for p in s["ports"]] for s in others]
    clients = [s for s, ports in zip(others, targets) if "client" in ports]
    if len(clients) != 1 or clients[0].get("sessionAffinity") != "None":
        problems.append("there is not exactly one client service, without affinity")
    if any(ports not in (["client"], ["api"]) for ports in targets):
        problems.append("a service shows several ports, or one that is not its own")
    return problems


def budget_problems(docs: list[Doc]) -> list[str]:
    problems = []
    for budget in of_kind(docs, "PodDisruptionBudget"):
        selector = budget["spec"]["selector"]["matchLabels"]
        reached = [w for w in of_kind(docs, *WORKLOADS) if selects(selector, labels(w))]
        if len(reached) != 1:
            problems.append(f"a disruption budget is for {len(reached)} kinds of pods")
            continue
        spec = reached[0]["spec"]
        allowed = 1 if spec.get("replicas", 1) > 1 else 0
        if reached[0]["kind"] == "StatefulSet" and budget["spec"]["maxUnavailable"] != allowed:
            problems.append("the disruption budget lets more go than one voter of several")
    return problems


def policy_problems(docs: list[Doc]) -> list[str]:
    workloads = of_kind(docs, *WORKLOADS)
    names = {name for workload in workloads for name in port_names(workload)}
    problems = []
    for policy in of_kind(docs, "NetworkPolicy"):
        spec = policy["spec"]
        if not all(selects(spec["podSelector"]["matchLabels"], labels(w)) for w in workloads):
            problems.append("the network policy leaves pods out")
        used = {p["port"] for rule in spec["ingress"] for p in rule["ports"]}
        problems += [f"the network policy names the missing port {p}" for p in used - names]
    return problems


def route_problems(docs: list[Doc]) -> list[str]:
    """Ways in from outside end at the clients' service; an autoscaler has its Deployment."""
    services = {d["metadata"]["name"]: d["spec"]["ports"] for d in of_kind(docs, "Service")}
    problems = []
    for route in of_kind(docs, "HTTPRoute"):
        for backend in [b for rule in route["spec"]["rules"] for b in rule["backendRefs"]]:
            ports = {port["port"] for port in services.get(backend["name"], [])}
            if backend["port"] not in ports:
                problems.append(f"the route leads to the missing service {backend}")
    for ingress in of_kind(docs, "Ingress"):
        for path in [p for rule in ingress["spec"]["rules"] for p in rule["http"]["paths"]]:
            service = path["backend"]["service"]
            ports = {port["name"] for port in services.get(service["name"], [])}
            if service["port"]["name"] not in ports:
                problems.append(f"the ingress leads to the missing service {service}")
            if (path["pathType"] == "Prefix") == ("." in path["path"]):
                problems.append(f"some controllers reject {path}, or do not match the paths below it")
    deployments = {d["metadata"]["name"] for d in of_kind(docs, "Deployment")}
    for scaler in of_kind(docs, "HorizontalPodAutoscaler"):
        if scaler["spec"]["scaleTargetRef"]["name"] not in deployments:
            problems.append("the autoscaler has nothing to scale")
    for monitor in of_kind(docs, "ServiceMonitor"):
        wanted = monitor["spec"]["selector"]["matchLabels"]
        found = [d for d in of_kind(docs, "Service") if selects(wanted, d["metadata"]["labels"])]
        if len(found) != 1:
            problems.append(f"the monitor finds {len(found)} services")
    return problems
