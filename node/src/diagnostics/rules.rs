//! What is wrong, in one table: a node tells people so in its status, and Prometheus is given the
//! same as alert rules.

/// How bad it is.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Level {
    /// Clients or data suffer, or will soon.
    Error,
    /// Somebody should look at it by day.
    Warning,
}

/// When a rule holds.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Test {
    /// A gauge is above this.
    Above(f64),
    /// A gauge is below this.
    Below(f64),
    /// A gauge is exactly this.
    Equal(f64),
    /// A counter has grown by more than this in five minutes.
    Grew(f64),
    /// A gauge is more than this part of another one.
    Part(f64, &'static str),
    /// A gauge is at most this part of another one.
    AtMost(f64, &'static str),
    /// Nobody tells it: only Prometheus can know.
    Absent,
}

/// One row of the table.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rule {
    /// Its name, as Prometheus' alerts are called.
    pub name: &'static str,
    /// How bad it is.
    pub level: Level,
    /// What is looked at.
    pub metric: &'static str,
    /// Only with this label, or, after `!`, with none of these values (`|` between them).
    pub label: Option<(&'static str, &'static str)>,
    /// When it holds.
    pub test: Test,
    /// For how many minutes, before somebody is called.
    pub minutes: u32,
    /// What is wrong; `{label}` stands for a label's value.
    pub what: &'static str,
    /// What helps.
    pub help: &'static str,
    /// Where `docs/operations.md` says more, or another page.
    pub see: &'static str,
    /// Rules that can hold on any node as a consequence of this one.
    pub effects: &'static [&'static str],
    /// Rules that can hold on the same node as a consequence of this one.
    pub local_effects: &'static [&'static str],
}

const fn rule(name: &'static str, metric: &'static str, test: Test) -> Rule {
    Rule {
        name,
        level: Level::Error,
        metric,
        label: None,
        test,
        minutes: 1,
        what: "",
        help: "",
        see: "",
        effects: &[],
        local_effects: &[],
    }
}

/// The effects of anything that can leave a group without a working majority.
const STALLS_GROUPS: &[&str] = &["MembershipChangePending", "NoLeader"];
/// The effects on a node that cannot serve.
const STOPS_NODE: &[&str] = &["NoLeader", "NotReady"];
/// What helps when there are two clusters.
const TWO_CLUSTERS_HELP: &str = "move the data directories of the younger cluster's nodes aside \
    and restart them, so that they join the older cluster; if the address was given to another \
    cluster on purpose, remove that member (`roomcast remove-node`) or seed";

/// All rules, the worst first. A cause comes before its effects.
pub(crate) const RULES: &[Rule] = &[
    Rule {
        what: "the state differs from the other nodes': acknowledged events were lost elsewhere",
        help: "stop this node and keep its disk; then replace it",
        see: "operations.md#lost-and-old-disks",
        local_effects: STOPS_NODE,
        ..rule(
            "ReplicasDiffer",
            "roomcast_replicas_differ",
            Test::Above(0.0),
        )
    },
    Rule {
        what: "there are two clusters, and the nodes of the younger one have stopped serving",
        help: TWO_CLUSTERS_HELP,
        see: "observing.md#two-clusters",
        effects: &["OtherCluster", "PeerDown", "NoLeader", "NotReady"],
        ..rule(
            "OtherClusterIsOlder",
            "roomcast_other_cluster",
            Test::Above(1.0),
        )
    },
    Rule {
        what: "a node of another cluster responds at the address of a member or seed",
        help: TWO_CLUSTERS_HELP,
        see: "observing.md#two-clusters",
        local_effects: &["PeerDown"],
        ..rule("OtherCluster", "roomcast_other_cluster", Test::Equal(1.0))
    },
    Rule {
        what: "no node answers Prometheus",
        help: "start the nodes, or mend the way from Prometheus to their API ports",
        see: "operations.md#alerts",
        minutes: 5,
        ..rule("NobodyAnswers", "roomcast_ready", Test::Absent)
    },
    Rule {
        what: "the disk does not keep up: this node takes no entries and leads no group",
        help: "look at the disk, or at who else uses it",
        see: "disks.md",
        effects: STALLS_GROUPS,
        local_effects: STOPS_NODE,
        ..rule("DiskStalled", "roomcast_log_stalled", Test::Above(0.0))
    },
    Rule {
        what: "the disk is nearly full: nothing new is written to it",
        help: "free or grow the data directory's disk, or lower retention or retention-bytes; \
               if that frees no space within a minute, only freeing or growing the disk helps",
        see: "operations.md#full-disks",
        effects: STALLS_GROUPS,
        local_effects: &["NoLeader", "NotReady", "DiskFilling"],
        ..rule("DiskFull", "roomcast_log_space_low", Test::Above(0.0))
    },
    Rule {
        what: "node {node} does not answer",
        help: "read its log and start it again; if it has moved, tell the others where it is; if \
               its disk is lost, a new node takes its place",
        see: "operations.md#addresses",
        minutes: 5,
        effects: &["NoQuorum", "MembershipChangePending", "NoLeader"],
        ..rule("PeerDown", "roomcast_peer_up", Test::Below(1.0))
    },
    Rule {
        what: "the disk may be an old one: this node does not vote before it has caught up",
        help: "wait while the other nodes answer; start those that do not",
        see: "operations.md#lost-and-old-disks",
        minutes: 5,
        effects: STALLS_GROUPS,
        local_effects: STOPS_NODE,
        ..rule("DiskInDoubt", "roomcast_disk_in_doubt", Test::Above(0.0))
    },
    Rule {
        level: Level::Warning,
        what: "round trips between nodes exceed the peer-round-trip setting: elections may fail",
        help: "raise peer-round-trip on all nodes, or fix the network between them",
        see: "observing.md#round-trips",
        minutes: 5,
        effects: STALLS_GROUPS,
        ..rule(
            "SlowPeer",
            "roomcast_peer_round_trip_seconds",
            Test::Part(1.0, "roomcast_peer_round_trip_max_seconds"),
        )
    },
    Rule {
        what: "half of the voting nodes or fewer answer: nothing can be published",
        help: "start the nodes that do not answer",
        see: "operations.md#when-a-majority-is-lost",
        effects: STALLS_GROUPS,
        local_effects: STOPS_NODE,
        ..rule(
            "NoQuorum",
            "roomcast_voters_up",
            Test::AtMost(0.5, "roomcast_voters"),
        )
    },
    Rule {
        level: Level::Warning,
        what: "a membership change has not finished: the cluster may tolerate fewer failures",
        help: "it normally finishes within seconds; until then, keep all members running and do \
               not remove one",
        see: "operations.md#members",
        minutes: 5,
        effects: &["NoLeader", "TwoVoters"],
        local_effects: &["NotReady"],
        ..rule(
            "MembershipChangePending",
            "roomcast_membership_change_pending",
            Test::Above(0.0),
        )
    },
    Rule {
        what: "this node has no lease in a group: it sends that group's clients away",
        help: "more than half of the voting nodes must run and reach each other, and this node's \
               disk must keep up",
        see: "operations.md#members",
        local_effects: &["NotReady"],
        ..rule("NoLeader", "roomcast_lease_held", Test::Below(1.0))
    },
    Rule {
        what: "this node takes no new clients",
        help: "`/readyz` of its client port and `roomcast status` say why",
        see: "operations.md#balancer",
        minutes: 5,
        ..rule("NotReady", "roomcast_ready", Test::Below(1.0))
    },
    Rule {
        level: Level::Warning,
        what: "the cluster has two voters: it stops if either one fails",
        help: "add a third node",
        see: "operations.md#members",
        minutes: 15,
        ..rule("TwoVoters", "roomcast_voters", Test::Equal(2.0))
    },
    Rule {
        level: Level::Warning,
        what: "a gateway does not respond: its clients get no events until they reconnect",
        help: "restart the gateway, or fix the network between it and the members",
        see: "observing.md#lost-gateways",
        ..rule("GatewayDown", "roomcast_gateways_lost", Test::Above(0.0))
    },
    Rule {
        what: "memory is nearly used up",
        help: "give the node more memory, or keep less: retention-bytes, retention-count",
        see: "operations.md#limits",
        minutes: 5,
        ..rule(
            "MemoryHigh",
            "roomcast_memory_bytes",
            Test::Part(0.9, "roomcast_memory_max_bytes"),
        )
    },
    Rule {
        what: "nearly as many sessions as this node takes: new clients are sent elsewhere",
        help: "add nodes or gateways, or raise sessions-max and the limit of open files",
        see: "operations.md#gateways",
        minutes: 5,
        ..rule(
            "SessionsNearLimit",
            "roomcast_sessions",
            Test::Part(0.9, "roomcast_sessions_max"),
        )
    },
    Rule {
        what: "clients wait for a backend that is away",
        help: "start the program that serves their namespace, and read its log",
        see: "grpc.md#when-no-backend-is-there",
        ..rule(
            "BackendAway",
            "roomcast_backend_waits_total",
            Test::Grew(0.0),
        )
    },
    Rule {
        label: Some(("result", "no_namespace")),
        what: "clients ask for a namespace that nobody serves, and do not come back by themselves",
        help: "start its program, or mend the namespace's name in the clients",
        see: "grpc.md#when-no-backend-is-there",
        ..rule(
            "NamespaceUnserved",
            "roomcast_connects_total",
            Test::Grew(0.0),
        )
    },
    Rule {
        label: Some(("outcome", "failed")),
        what: "an application does not answer its webhooks",
        help: "look at the application's log, and at webhook-deadline",
        see: "webhooks.md",
        ..rule("WebhookFailing", "roomcast_webhooks_total", Test::Grew(0.0))
    },
    Rule {
        what: "the certificate of the {port} port expires within a week, or has expired",
        help: "put a new one into its file: it is read again by itself",
        see: "operations.md#when-a-certificate-changes",
        ..rule(
            "CertificateExpires",
            "roomcast_certificate_remaining_seconds",
            Test::Below(604_800.0),
        )
    },
    Rule {
        label: Some(("port", "peer")),
        what: "a node or a stranger fails to connect to the peer port: {reason}",
        help: "compare the certificates of the nodes",
        see: "operations.md#between-the-nodes",
        ..rule(
            "PeerTlsFailing",
            "roomcast_tls_handshakes_failed_total",
            // A node that stops can cut a handshake. One with wrong settings keeps trying.
            Test::Grew(10.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "the changed file of {key} is wrong: what it said before stays in force",
        help: "the node's log says what is wrong with it",
        see: "operations.md#settings",
        ..rule("FileRefused", "roomcast_file_refused", Test::Above(0.0))
    },
    Rule {
        label: Some(("outcome", "later")),
        what: "the provider of clients' tokens is away: its new clients wait",
        help: "look whether the nodes reach the addresses in jwt-issuers",
        see: "permissions.md#tokens",
        minutes: 5,
        ..rule(
            "TokenProviderAway",
            "roomcast_token_checks_total",
            Test::Grew(0.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "the disk has less than twice its reserve left",
        help: "make room on the data directory's disk before nothing new is written",
        see: "operations.md#full-disks",
        minutes: 15,
        ..rule(
            "DiskFilling",
            "roomcast_disk_reserve_bytes",
            Test::Part(0.5, "roomcast_disk_free_bytes"),
        )
    },
    Rule {
        label: Some(("outcome", "!verified|later")),
        level: Level::Warning,
        what: "clients bring tokens that are not taken: {outcome}",
        help: "`roomcast explain --refused` lists them; for token_expired, clients give `auth` \
               as a function that fetches a fresh token",
        see: "permissions.md#tokens",
        minutes: 5,
        ..rule(
            "TokensRefused",
            "roomcast_token_checks_total",
            Test::Grew(10.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "a program is refused at the API port: token {token}, {reason}",
        help: "give it a token with the scope that it needs",
        see: "http.md#tokens",
        ..rule(
            "ApiRefusing",
            "roomcast_api_refusals_total",
            Test::Grew(20.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "handlers of the application panic: {handler}",
        help: "the node's log has the panic's words",
        see: "rust.md",
        ..rule(
            "HandlerPanics",
            "roomcast_handler_panics_total",
            Test::Grew(0.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "clients are held back by a limit: {limit}",
        help: "somebody does too much, or the limit is too low",
        see: "operations.md#floods",
        minutes: 60,
        ..rule(
            "LimitReached",
            "roomcast_limits_reached_total",
            Test::Grew(0.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "clients do not keep up with their rooms, and catch up from the log",
        help: "`roomcast explain --slow` lists them",
        see: "observing.md#why-did-it-not-arrive",
        minutes: 15,
        ..rule(
            "ClientsFallBehind",
            "roomcast_sockets_fell_behind_total",
            Test::Grew(0.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "this node's own configuration has other settings than are in force",
        help: "`roomcast status` names them; give all nodes the same, and the newest counts",
        see: "operations.md#changing-settings",
        minutes: 1440,
        ..rule(
            "SettingsDiffer",
            "roomcast_settings_differing",
            Test::Above(0.0),
        )
    },
];

impl Rule {
    /// The rule with this name.
    pub(super) fn named(name: &str) -> Option<&'static Self> {
        RULES.iter().find(|rule| rule.name == name)
    }

    /// Whether the rule is about a sample with these labels.
    pub(super) fn means(&self, label: impl Fn(&str) -> Option<String>) -> bool {
        let Some((name, value)) = self.label else {
            return true;
        };
        let found = label(name).unwrap_or_default();
        match value.strip_prefix('!') {
            Some(others) => !others.split('|').any(|other| found == other),
            None => found == value,
        }
    }

    /// What is wrong, with the labels' values.
    pub(super) fn told(&self, labels: &[(String, String)]) -> String {
        let mut text = self.what.to_owned();
        for (name, value) in labels {
            text = text.replace(&format!("{{{name}}}"), value);
        }
        text
    }
}
