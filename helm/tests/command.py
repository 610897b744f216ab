"""The pods' command lines, as Kubernetes would start them, held against the binary."""

from __future__ import annotations

import re
import subprocess
import tempfile
from functools import cache
from pathlib import Path

from objects import WORKLOADS, Doc, box, of_kind, pod, servers

# How the help marks what is not there yet.
LATER = "with a later version"


def expand(text: str, env: dict[str, str]) -> str:
    """Kubernetes' own substitution: $(NAME) when known, untouched when not, $$ for one dollar."""
    def one(match: re.Match[str]) -> str:
        if match.group(0) == "$$":
            return "$"
        return env.get(match.group(1), match.group(0))
    return re.sub(r"\$\$|\$\(([^)]*)\)", one, text)


def started(workload: Doc, ordinal: int) -> list[str]:
    """What `roomcast` gets in a pod of this workload."""
    env = {"POD_NAME": f"{workload['metadata']['name']}-{ordinal}", "POD_IP": f"10.0.0.{ordinal}"}
    known = {entry["name"] for entry in box(workload)["env"]}
    env = {name: value for name, value in env.items() if name in known}
    line = [expand(part, env) for part in box(workload)["command"] + box(workload)["args"]]
    if line[0] != "roomcast":
        raise ValueError(f"the pod starts {line[0]}")
    return line[1:]


def flag(arguments: list[str], name: str) -> str:
    if name not in arguments:
        raise ValueError(f"{name} is missing")
    return arguments[arguments.index(name) + 1]


def check_start(docs: list[Doc]) -> list[str]:
    """Each pod knows who it is, where the others are, and by which address they find it."""
    problems = []
    for workload in servers(docs):
        ports = {p["name"]: p["containerPort"] for p in box(workload)["ports"]}
        for ordinal in range(workload["spec"].get("replicas", 1)):
            arguments = started(workload, ordinal)
            where = f"{workload['metadata']['name']}, pod {ordinal}"
            membership = membership_problems(workload, arguments, ordinal)
            problems += [f"{where}: {text}" for text in membership]
            for name in ("client", "api", "peer"):
                declared = ports.get(name, ports.get("probes"))
                if flag(arguments, f"--{name}-addr").rsplit(":", 1)[1] != str(declared):
                    problems.append(f"{where} listens on another {name} port than it declares")
            if arguments[0] != "serve" or "$" in " ".join(arguments):
                problems.append(f"{where} starts as {arguments[:3]}, or a variable is not set")
    return problems


def membership_problems(workload: Doc, arguments: list[str], ordinal: int) -> list[str]:
    own = flag(arguments, "--advertise-peer")
    if workload["kind"] == "Deployment":
        fits = own.startswith(("10.0.0.", "[10.0.0.")) and "--data-dir" not in arguments
        return [] if fits else [f"a gateway that advertises {own}, or has a disk"]
    name, service = workload["metadata"]["name"], workload["spec"]["serviceName"]
    if not own.startswith(f"{name}-{ordinal}.{service}."):
        return [f"advertises {own}, which Kubernetes will not resolve"]
    if "--seeds" in arguments:
        *seeds, last = flag(arguments, "--seeds").split(",")
        if last != own.split(".", 1)[1]:
            return [f"the last seed is {last}, not the headless Service"]
        expected = int(flag(arguments, "--bootstrap-expect"))
        is_seed = ordinal < expected
        fits = len(seeds) == expected and (own in seeds) == is_seed
        return [] if fits else [f"{expected} of {seeds} are to found the cluster"]
    members = dict(m.split("=", 1) for m in flag(arguments, "--initial-cluster").split(","))
    replicas = workload["spec"]["replicas"]
    problems = []
    if sorted(members) != [str(i + 1) for i in range(replicas)]:
        problems.append(f"--initial-cluster has the ids {sorted(members)}")
    if members.get(str(ordinal + 1)) != own:
        problems.append("advertises another address than the list has")
    if flag(arguments, "--node-id") != f"{name}-{ordinal}":
        problems.append("has another pod's id")
    return problems


@cache
def help_of(binary: str, command: str) -> str:
    done = subprocess.run([binary, command, "--help"], capture_output=True, text=True, timeout=10,
                          check=False)
    return done.stdout if done.returncode == 0 else ""


def known_flags(text: str) -> set[str]:
    return set(re.findall(r"(?<![\w-])--[a-z][a-z0-9-]*", text))


def commands(docs: list[Doc]) -> list[list[str]]:
    """Every command line of `roomcast` in all pods: services, hooks, tests."""
    pods = [pod(workload) for workload in of_kind(docs, *WORKLOADS)]
    pods += [test["spec"] for test in of_kind(docs, "Pod")]
    boxes = [container for spec in pods
             for container in spec["containers"] + spec.get("initContainers", [])]
    lines = [b.get("command", []) + b.get("args", []) for b in boxes]
    hooks = [b.get("lifecycle", {}).get("preStop", {}) for b in boxes]
    lines += [hook["exec"]["command"] for hook in hooks if "exec" in hook]
    return [line[1:] for line in lines if line and line[0] == "roomcast"]


def check_flags(docs: list[Doc], binary: str) -> list[str]:
    """Every flag and every ROOMCAST_* variable of the chart is one the binary itself names."""
    problems = []
    for command, *arguments in commands(docs):
        known = known_flags(help_of(binary, command))
        used = [argument.split("=")[0] for argument in arguments if argument.startswith("--")]
        problems += [f"`{command}` has no flag {name}" for name in used if name not in known]
    text = help_of(binary, "serve")
    variables = {"ROOMCAST_" + name[2:].upper().replace("-", "_") for name in known_flags(text)}
    variables |= set(re.findall(r"ROOMCAST_[A-Z_]+", text))
    for workload in of_kind(docs, *WORKLOADS):
        names = {entry["name"] for entry in box(workload)["env"]}
        own = {name for name in names if name.startswith("ROOMCAST_")}
        problems += [f"`serve --help` does not name {name}" for name in own - variables]
    return problems


# A certificate with its key, made for this test; nobody trusts it.
CERTIFICATE = (Path(__file__).parent / "certificate.pem").read_text()

# What the reader's Secrets and ConfigMaps hold, by the files that the chart mounts.
GIVEN = {
    **{f"/etc/roomcast/tls/{port}/tls.{kind}": CERTIFICATE
       for port in ("client", "api") for kind in ("crt", "key")},
    "/etc/roomcast/outgoing-ca/ca.crt": CERTIFICATE,
}


def with_file(scratch: str, argument: str, contents: dict[str, str]) -> str:
    """The same argument; a file of a volume is one that is there."""
    if argument not in contents:
        return argument
    file = Path(scratch) / argument.replace("/", "_")
    file.write_text(contents[argument])
    return str(file)


def later_flags(docs: list[Doc], binary: str) -> set[str]:
    """Flags of this rendering that the binary names, and takes only in a later version."""
    entries = re.split(r"\n\s+(?=--)", help_of(binary, "serve"))
    later = {entry.split()[0] for entry in entries if LATER in " ".join(entry.split())}
    return later & {a for w in servers(docs) for a in started(w, 0)}


def check_values(docs: list[Doc], binary: str) -> list[str]:
    """The binary accepts every value: given one wrong flag besides, it complains of that one alone.

    It names all wrong values at once and opens nothing then, so nothing is started here.
    """
    problems = []
    for workload in servers(docs):
        arguments = started(workload, 0) + ["--connect-timeout", "nonsense"]
        with tempfile.TemporaryDirectory() as scratch:
            arguments = [with_file(scratch, argument, GIVEN) for argument in arguments]
            done = subprocess.run([binary, *arguments], capture_output=True, text=True, timeout=10,
                                  check=False, env={"PATH": "/usr/bin:/bin"})
        refused = [line.strip() for line in done.stderr.splitlines() if line.startswith("  ")]
        if done.returncode == 0 or not any("--connect-timeout" in line for line in refused):
            problems.append(f"`serve` did not refuse a planted wrong value: {done.stderr}")
        problems += [f"`serve` refuses: {line}" for line in refused if "--connect-timeout" not in line]
    return problems
