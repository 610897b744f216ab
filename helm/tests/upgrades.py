"""Upgrades of a running release."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from command import flag
from objects import Doc, box, find, gateways, of_kind, port_names
from render import CREATE, EMPTY_NAMESPACE, Claim, Renderer, live_objects

GATEWAYS = "gateway.enabled=true"
RESTART = "settings.sessions_max=1000"
SCALED = "gateway.autoscaling.enabled=true"


def nodes_serve(docs: list[Doc]) -> bool:
    return "client" in port_names(find(docs, "StatefulSet"))


def checks_first(docs: list[Doc]) -> bool:
    hooks = [doc["metadata"]["annotations"]["helm.sh/hook"] for doc in of_kind(docs, "Pod")]
    return "pre-upgrade" in hooks


def expects(docs: list[Doc]) -> str:
    return flag(box(find(docs, "StatefulSet"))["args"], "--bootstrap-expect")


def claim_size(docs: list[Doc]) -> str:
    [claim] = find(docs, "StatefulSet")["spec"]["volumeClaimTemplates"]
    return str(claim["spec"]["resources"]["requests"]["storage"])


@dataclass
class Upgrade:
    """The values before and after, and a word of the expected error or a test of the result."""

    name: str
    before: list[str]
    after: list[str]
    outcome: str | Callable[[list[Doc]], bool]
    # Endings of the names of pods, or of the Deployment, that are not ready.
    unready: tuple[str, ...] = ()


UPGRADES = [
    Upgrade("a restart with pod 1 down", [], [RESTART], "second voter", ("-1",)),
    Upgrade("a restart that begins with the pod that is down", [], [RESTART], bool, ("-2",)),
    Upgrade("a restart with all pods down", [], [RESTART], bool, ("-0", "-1", "-2")),
    Upgrade("a restart while departing pods are down", ["replicas=5"], [RESTART], "second voter",
            ("-3", "-4")),
    Upgrade("the end of a canary with pod 0 down", ["updateStrategy.partition=2"], [], "second voter",
            ("-0",)),
    Upgrade("pausing a rollout with pod 1 down", [], ["updateStrategy.partition=2"], bool, ("-1",)),
    Upgrade("the end of OnDelete with pod 0 down", ["updateStrategy.type=OnDelete"], [], "second voter",
            ("-0",)),
    Upgrade("more gateways with pod 0 down", [GATEWAYS], [GATEWAYS, "gateway.replicas=3"], bool, ("-0",)),
    Upgrade("another document with pod 0 down", [], ["document=# other"], bool, ("-0",)),
    Upgrade("a repair", [], [RESTART, "updateStrategy.repairRevision=1"], bool, ("-0",)),
    Upgrade("the override of another revision", [], [RESTART, "updateStrategy.repairRevision=7"],
            "repairRevision=1", ("-0",)),
    Upgrade("a recovery", [], ["recover.enabled=true"], bool, ("-0", "-1")),
    # Otherwise 7 to 5 and then 5 to 3 could leave three pods for seven voters.
    Upgrade("5 to 3", ["replicas=5"], [], checks_first),
    Upgrade("3 to 5", [], ["replicas=5"], lambda d: not checks_first(d)),
    Upgrade("5 to 3 from pods that cannot leave", ["replicas=5", "core.leaveWhenScaledDown=false"],
            [], lambda d: not checks_first(d)),
    Upgrade("5 to 3 with the last pods down", ["replicas=5"], [], nodes_serve, ("-3", "-4")),
    Upgrade("5 to 3 with the first pods down", ["replicas=5"], [], "majority", ("-0", "-1")),
    Upgrade("3 to 1", [], ["replicas=1"], lambda d: checks_first(d) and expects(d) == "3"),
    Upgrade("3 to 1 with pod 0 down", [], ["replicas=1"], "majority", ("-0",)),
    Upgrade("3 to 1 from pods that cannot leave", ["core.leaveWhenScaledDown=false"],
            ["replicas=1"], "may fail to leave"),
    Upgrade("3 to 1 with another account", [], ["replicas=1", "serviceAccount.name=other"],
            "may fail to leave"),
    Upgrade("5 to 3 without leaving", ["replicas=5"], ["core.leaveWhenScaledDown=false"],
            "would stay voters"),
    Upgrade("3 to 5 with fixed members", ["core.membership=static"],
            ["core.membership=static", "replicas=5"], "core.membership=seeds"),
    Upgrade("another peer port", [], ["ports.peer=5001"], "ports.peer"),
    Upgrade("another disk size", [], ["persistence.size=20Gi"], lambda d: claim_size(d) == "10Gi"),
    Upgrade("another claim name", [], ["persistence.name=data2"], "must stay `data`"),
    Upgrade("gateways on", [], [GATEWAYS], nodes_serve),
    Upgrade("gateways that do not start", [GATEWAYS, "core.role=all"], [GATEWAYS], nodes_serve,
            ("-gateway",)),
    Upgrade("gateways that are ready", [GATEWAYS, "core.role=all"], [GATEWAYS],
            lambda d: not nodes_serve(d)),
    Upgrade("core nodes keep their role", [GATEWAYS], [GATEWAYS], lambda d: not nodes_serve(d),
            ("-gateway",)),
    Upgrade("the role core before the gateways", [], [GATEWAYS, "core.role=core"], "not ready"),
    Upgrade("gateways off in one step", [GATEWAYS], [], "core.role=all"),
    Upgrade("gateways off in two steps", [GATEWAYS, "core.role=all"], [], nodes_serve),
    Upgrade("broken gateways off", [GATEWAYS], [], nodes_serve, ("-gateway",)),
    Upgrade("autoscaling on", [GATEWAYS, "gateway.replicas=4"], [GATEWAYS, SCALED],
            lambda d: bool(gateways(d)["spec"].get("replicas") == 4)),
]


def check_upgrades(render: Renderer, claim: Claim) -> list[Doc]:
    """Judges every upgrade. Returns the objects of a scale-down that has the pre-upgrade hook."""
    for kind, sets in (("ServiceAccount", ["serviceAccount.create=false", "serviceAccount.name=parents"]),
                       ("Secret", ["image.pullSecrets[0].name=parents"])):
        for name in ("parents", "other"):
            docs, error = render([*sets, CREATE], {**EMPTY_NAMESPACE, f"{kind}/{name}": {"kind": kind}})
            claim(f"install: the {kind} of a parent chart", f"is needed only if it exists\n{error}",
                  bool(docs) and ("parents" in str(of_kind(docs, "Job"))) == (name == "parents"))

    earlier, _ = render([], {})
    find(earlier, "StatefulSet")["spec"]["template"]["spec"]["containers"][0]["env"] = []
    after, error = render([], live_objects(earlier))
    claim("upgrade: from nodes without a secret", f"is rejected\n{error}", not after and "must stop" in error)

    hooked: list[Doc] = []
    for case in UPGRADES:
        before, _ = render(case.before, {})
        after, error = render(case.after, live_objects(before, case.unready))
        if isinstance(case.outcome, str):
            holds = not after and case.outcome in error
        else:
            holds = bool(after) and case.outcome(after)
        claim(f"upgrade: {case.name}", f"has the expected outcome\n{error}",
              bool(before) and holds)
        hooked = after if checks_first(after) else hooked
    return hooked
