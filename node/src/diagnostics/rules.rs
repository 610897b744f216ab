//! The table of alert rules. It drives both `roomcast status` and the Prometheus rule file.

use super::details::{self, Evidence};
use super::hosts::NodeName;
use super::overload;

/// The severity of a problem.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub(crate) enum Level {
    /// Clients or data are affected, or will be soon.
    Error,
    /// An operator should investigate during working hours.
    Warning,
}

/// The condition under which a rule holds.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Condition {
    /// A gauge is above this value.
    Above(f64),
    /// A gauge is below this value.
    Below(f64),
    /// A gauge equals this value.
    Equal(f64),
    /// A counter has increased by more than this in five minutes.
    Increased(f64),
    /// A gauge exceeds this fraction of another gauge.
    FractionAbove(f64, &'static str),
    /// A gauge is at most this fraction of another gauge.
    FractionAtMost(f64, &'static str),
    /// No node reports the metric. Only Prometheus can detect this.
    Absent,
}

/// One alert rule.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rule {
    /// The alert's name, without the `Roomcast` prefix.
    pub name: &'static str,
    /// The severity.
    pub level: Level,
    /// The metric that the condition applies to.
    pub metric: &'static str,
    /// Restricts the rule to samples with this label value. `!a|b` matches all values except `a`
    /// and `b`.
    pub label: Option<(&'static str, &'static str)>,
    /// The condition.
    pub condition: Condition,
    /// How many minutes the condition must hold before Prometheus fires the alert.
    pub minutes: u32,
    /// What is wrong. `{label}` is replaced by the label's value, and in `roomcast status` "this
    /// node" is replaced by the node's id.
    pub what: &'static str,
    /// What the operator can do about it.
    pub help: &'static str,
    /// The manual page with details, relative to `docs/`.
    pub see: &'static str,
    /// Returns the sentences that name the nodes, groups or addresses concerned.
    pub(super) details: fn(&Evidence<'_>) -> Vec<String>,
    /// Rules that can hold on any node as a consequence of this one.
    pub effects: &'static [&'static str],
    /// Rules that can hold on the same node as a consequence of this one.
    pub local_effects: &'static [&'static str],
}

const fn rule(name: &'static str, metric: &'static str, condition: Condition) -> Rule {
    Rule {
        name,
        level: Level::Error,
        metric,
        label: None,
        condition,
        minutes: 1,
        what: "",
        help: "",
        see: "",
        details: details::none,
        effects: &[],
        local_effects: &[],
    }
}

/// The effects of anything that can leave a group without a working majority.
const STALLS_GROUPS: &[&str] = &["MembershipChangePending", "NoLeader"];
/// The effects on a node that cannot serve.
const STOPS_NODE: &[&str] = &["NoLeader", "NotReady"];
/// The advice for both rules about a second cluster.
const TWO_CLUSTERS_HELP: &str = "move the data directories of the younger cluster's nodes aside \
    and restart those nodes, so that they join the older cluster; if the address was reassigned \
    to another cluster on purpose, remove that member (`roomcast remove-node`) or seed";

/// All rules, the worst first. A cause comes before its effects.
pub(crate) const RULES: &[Rule] = &[
    Rule {
        what: "a replica's state differs from that of the other nodes: acknowledged events were \
             lost elsewhere",
        help: "stop the node that reports this and keep its disk, then replace the node",
        see: "guides/disks.md#lost-and-old-disks",
        local_effects: STOPS_NODE,
        ..rule(
            "ReplicasDiffer",
            "roomcast_replicas_differ",
            Condition::Above(0.0),
        )
    },
    Rule {
        what: "events are lost, because no member has an intact copy: their readers are told \
             of a gap",
        help: "check the disks of all members; `roomcast status` and the server log name the \
             namespaces, rooms and offsets",
        see: "guides/disks.md#damaged-files",
        details: details::events_lost,
        ..rule(
            "EventsLost",
            "roomcast_events_lost_total",
            Condition::Increased(0.0),
        )
    },
    Rule {
        what: "damaged disks may have lost the last writes before the nodes stopped: readers are \
             told of a gap",
        help: "check the disks, and repeat the last writes that are missing; this alert ends after \
             24 hours",
        see: "guides/disks.md#damaged-files",
        minutes: 0,
        ..rule(
            "WritesMayBeLost",
            "roomcast_writes_may_be_lost",
            Condition::Above(0.0),
        )
    },
    Rule {
        what: "there are two clusters, and the nodes of the younger one have stopped serving",
        help: TWO_CLUSTERS_HELP,
        see: "guides/monitoring.md#two-clusters",
        effects: &["OtherCluster", "PeerDown", "NoLeader", "NotReady"],
        details: details::other_cluster,
        ..rule(
            "OtherClusterIsOlder",
            "roomcast_other_cluster",
            Condition::Above(1.0),
        )
    },
    Rule {
        what: "a node of another cluster responds at the address of a member or seed",
        help: TWO_CLUSTERS_HELP,
        see: "guides/monitoring.md#two-clusters",
        local_effects: &["PeerDown"],
        details: details::other_cluster,
        ..rule(
            "OtherCluster",
            "roomcast_other_cluster",
            Condition::Equal(1.0),
        )
    },
    Rule {
        what: "the last good backup is older than backup-max-age, or none was made in that time",
        help: "check the log of the job that makes the backups, and run it again",
        see: "guides/disks.md#scheduled-backups",
        minutes: 5,
        ..rule(
            "BackupOverdue",
            "roomcast_backup_overdue",
            Condition::Above(0.0),
        )
    },
    Rule {
        what: "Prometheus cannot scrape any node",
        help: "start the nodes, or fix the network path from Prometheus to their API ports",
        see: "reference/alerts.md",
        minutes: 5,
        ..rule("NobodyAnswers", "roomcast_ready", Condition::Absent)
    },
    Rule {
        what: "the disk is stalled: this node accepts no Raft log entries and leads no group",
        help: "check the disk's health, and whether other processes are saturating it",
        see: "guides/disks.md#slow-disks",
        effects: STALLS_GROUPS,
        local_effects: STOPS_NODE,
        ..rule("DiskStalled", "roomcast_log_stalled", Condition::Above(0.0))
    },
    Rule {
        what: "the disk is nearly full: new writes are rejected",
        help: "free space on the data directory's disk or enlarge it, or lower retention or \
             retention-bytes and run `roomcast config confirm`; if that frees no space within a \
             minute, you must free space or enlarge the disk",
        see: "guides/disks.md#full-disks",
        effects: STALLS_GROUPS,
        local_effects: &["NoLeader", "NotReady", "DiskFilling"],
        ..rule("DiskFull", "roomcast_log_space_low", Condition::Above(0.0))
    },
    Rule {
        what: "node {node} does not respond",
        help: "check the node's server log and restart it; if its disk is lost, replace it with a \
             new node",
        see: "guides/cluster.md#members",
        minutes: 5,
        effects: &["NoQuorum", "MembershipChangePending", "NoLeader"],
        ..rule("PeerDown", "roomcast_peer_up", Condition::Below(1.0))
    },
    Rule {
        what: "the disk may hold outdated data: this node does not vote until it has caught up",
        help: "wait for the node to catch up, and start any other node that does not respond",
        see: "guides/disks.md#lost-and-old-disks",
        minutes: 5,
        effects: STALLS_GROUPS,
        local_effects: STOPS_NODE,
        details: details::disk_in_doubt,
        ..rule(
            "DiskInDoubt",
            "roomcast_disk_in_doubt",
            Condition::Above(0.0),
        )
    },
    Rule {
        what: "a file in the data directory is damaged and not repaired yet",
        help: "a repair normally takes less than a minute; it needs a quorum and free disk space",
        see: "guides/disks.md#damaged-files",
        minutes: 5,
        local_effects: &["DamageFound"],
        details: details::disk_damaged,
        ..rule(
            "DiskDamaged",
            "roomcast_damaged_files",
            Condition::Above(0.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "this node lacks retained events, so they have fewer copies than usual",
        help: "the node fetches them after a snapshot install or a repair; that needs free disk \
             space and a running member that has them",
        see: "guides/disks.md#damaged-files",
        minutes: 30,
        ..rule(
            "EventsMissing",
            "roomcast_history_holes",
            Condition::Above(0.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "this node has found damaged data on its disk",
        help: "the node repairs its files from the other nodes; check the disk's health, and \
             replace the node if the damage recurs",
        see: "guides/disks.md#damaged-files",
        details: details::damage_found,
        ..rule(
            "DamageFound",
            "roomcast_damage_found_total",
            Condition::Increased(0.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "round trips between nodes exceed the peer-round-trip setting: elections may fail",
        help: "raise peer-round-trip on all nodes, or fix the network between them",
        see: "guides/monitoring.md#round-trips",
        minutes: 5,
        effects: STALLS_GROUPS,
        details: details::slow_peer,
        ..rule(
            "SlowPeer",
            "roomcast_peer_round_trip_seconds",
            Condition::FractionAbove(1.0, "roomcast_peer_round_trip_max_seconds"),
        )
    },
    Rule {
        what: "no quorum: at most half of the voters respond, so nothing can be published",
        help: "start the voters that do not respond",
        see: "guides/disks.md#when-a-majority-is-lost",
        effects: STALLS_GROUPS,
        local_effects: STOPS_NODE,
        ..rule(
            "NoQuorum",
            "roomcast_voters_up",
            Condition::FractionAtMost(0.5, "roomcast_voters"),
        )
    },
    Rule {
        level: Level::Warning,
        what: "a membership change has not finished: the cluster may tolerate fewer failures",
        help: "a change normally finishes within seconds; until it does, keep all members running \
             and do not remove any",
        see: "guides/cluster.md#members",
        minutes: 5,
        effects: &["NoLeader", "TwoVoters"],
        local_effects: &["NotReady"],
        details: details::pending_change,
        ..rule(
            "MembershipChangePending",
            "roomcast_membership_change_pending",
            Condition::Above(0.0),
        )
    },
    Rule {
        what: "this node has no lease in a group: it disconnects that group's clients",
        help: "make sure that a majority of the voters is running and can reach each other, and \
             that the node's disk is neither stalled nor full",
        see: "guides/cluster.md#members",
        local_effects: &["NotReady"],
        ..rule("NoLeader", "roomcast_lease_held", Condition::Below(1.0))
    },
    Rule {
        what: "this node is not ready and accepts no new clients",
        help: "run `roomcast status`, or request `/readyz` on the node's client port, to see the \
             reason",
        see: "guides/networking.md#load-balancer",
        minutes: 5,
        details: details::not_ready,
        ..rule("NotReady", "roomcast_ready", Condition::Below(1.0))
    },
    Rule {
        level: Level::Warning,
        what: "the cluster has two voters: it stops if either one fails",
        help: "add a third node",
        see: "guides/cluster.md#members",
        minutes: 15,
        ..rule("TwoVoters", "roomcast_voters", Condition::Equal(2.0))
    },
    Rule {
        level: Level::Warning,
        what: "a gateway does not respond: its clients get no events until they reconnect",
        help: "restart the gateway, or fix the network between it and the members",
        see: "guides/monitoring.md#lost-gateways",
        details: details::gateway_down,
        ..rule(
            "GatewayDown",
            "roomcast_gateways_lost",
            Condition::Above(0.0),
        )
    },
    Rule {
        what: "memory use is above 90% of the limit",
        help: "give the node more memory, or lower retention-bytes or retention-count",
        see: "guides/overload.md#finding-the-cause",
        minutes: 5,
        ..rule(
            "MemoryHigh",
            "roomcast_memory_bytes",
            Condition::FractionAbove(0.9, "roomcast_memory_max_bytes"),
        )
    },
    Rule {
        level: Level::Warning,
        what: "the resource `{resource}` is scarce: work waits or is rejected as overloaded",
        help: "slow down the namespace that `roomcast status` names, or give the nodes more \
            memory, more CPU time or faster disks",
        see: "guides/overload.md#finding-the-cause",
        details: overload::details,
        ..rule(
            "Overloaded",
            "roomcast_overloads_total",
            Condition::Increased(0.0),
        )
    },
    Rule {
        what: "this node is above 90% of its connection limit: at the limit, new clients must use \
             other nodes",
        help: "add nodes or gateways, or raise sessions-max and the open file limit",
        see: "guides/cluster.md#gateways",
        minutes: 5,
        ..rule(
            "SessionsNearLimit",
            "roomcast_sessions",
            Condition::FractionAbove(0.9, "roomcast_sessions_max"),
        )
    },
    Rule {
        what: "clients are waiting for a backend that is not connected",
        help: "start the backend that serves their namespace, and check its log",
        see: "reference/grpc.md#when-no-backend-is-connected",
        ..rule(
            "BackendAway",
            "roomcast_backend_waits_total",
            Condition::Increased(0.0),
        )
    },
    Rule {
        label: Some(("result", "no_namespace")),
        what: "clients are rejected because no backend or handler serves their namespace: they do \
             not reconnect automatically",
        help: "start the namespace's backend, or correct the namespace name in the clients",
        see: "reference/grpc.md#when-no-backend-is-connected",
        ..rule(
            "NamespaceUnserved",
            "roomcast_connects_total",
            Condition::Increased(0.0),
        )
    },
    Rule {
        label: Some(("outcome", "failed")),
        what: "webhook calls to an application are failing",
        help: "check the application's log, and whether it responds within webhook-deadline",
        see: "guides/webhooks.md",
        ..rule(
            "WebhookFailing",
            "roomcast_webhooks_total",
            Condition::Increased(0.0),
        )
    },
    Rule {
        what: "the certificate of the {port} port expires within a week, or has expired",
        help: "write a new certificate to the certificate file; the node reloads it automatically",
        see: "guides/networking.md#replacing-a-certificate",
        ..rule(
            "CertificateExpires",
            "roomcast_certificate_remaining_seconds",
            Condition::Below(604_800.0),
        )
    },
    Rule {
        label: Some(("port", "peer")),
        what: "TLS handshakes on the peer port are failing, from another node or an unknown host: \
             {reason}",
        help: "compare the peer certificates of the nodes",
        see: "guides/networking.md#peer-port",
        ..rule(
            "PeerTlsFailing",
            "roomcast_tls_handshakes_failed_total",
            // A stopping node can abort a few handshakes. A misconfigured node keeps trying.
            Condition::Increased(10.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "a split is unfinished: the namespaces that are moving accept no clients or events",
        help: "`roomcast namespace list` names them; run `roomcast split finish` or `roomcast \
             split abandon` with the old cell in `--api`",
        see: "guides/monitoring.md#fences",
        minutes: 15,
        ..rule(
            "SplitUnfinished",
            "roomcast_split_unfinished",
            Condition::Above(0.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "a change of retention hides events: they are deleted when its grace period ends",
        help: "to restore the events, put the previous retention settings back; to delete them \
             now, run `roomcast config confirm`",
        see: "guides/monitoring.md#hidden-events",
        details: details::events_hidden,
        ..rule(
            "EventsHidden",
            "roomcast_events_hidden",
            Condition::Above(0.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "access settings differ between nodes: a client's permissions depend on its node",
        help: "unless a change is still rolling out, give every node the same value of the \
             setting that `roomcast status` names",
        see: "guides/monitoring.md#differing-access-settings",
        // A rolling restart or the update of a mounted file takes minutes.
        minutes: 30,
        ..rule(
            "AccessSettingsDiffer",
            "roomcast_access_differences",
            Condition::Above(0.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "the changed file for {key} is invalid: its previous contents stay in effect only \
             until the node restarts",
        help: "look up the error in the node's server log, and correct the file before the node \
             restarts; for the key `config`, then send SIGHUP again",
        see: "guides/settings.md#rejected-files",
        ..rule(
            "FileRefused",
            "roomcast_file_refused",
            Condition::Above(0.0),
        )
    },
    Rule {
        what: "this node has no keys of the token provider {issuer}: clients with its tokens \
             cannot connect",
        help: "look up the reason in the node's server log; check jwt-issuers, jwt-jwks-urls, \
             outgoing-ca-file and HTTPS_PROXY",
        see: "guides/permissions.md#outages",
        local_effects: &["TokenProviderAway", "TokenKeysStale"],
        ..rule(
            "TokenKeysMissing",
            "roomcast_provider_keys",
            Condition::Below(1.0),
        )
    },
    Rule {
        label: Some(("outcome", "later")),
        what: "a provider of client tokens is unreachable: new clients with its tokens must wait",
        help: "check that the nodes can reach the URLs in jwt-issuers",
        see: "guides/permissions.md#outages",
        minutes: 5,
        ..rule(
            "TokenProviderAway",
            "roomcast_token_checks_total",
            Condition::Increased(0.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "this node cannot fetch the keys of the token provider {issuer}",
        help: "look up the reason in the node's server log; keys expire one hour after a node \
             last fetched them",
        see: "guides/permissions.md#outages",
        minutes: 5,
        ..rule(
            "TokenKeysStale",
            "roomcast_provider_unreachable",
            Condition::Above(0.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "free disk space is less than twice the reserve",
        help: "free space on the data directory's disk before the node starts to reject writes",
        see: "guides/disks.md#full-disks",
        minutes: 15,
        ..rule(
            "DiskFilling",
            "roomcast_disk_reserve_bytes",
            Condition::FractionAbove(0.5, "roomcast_disk_free_bytes"),
        )
    },
    Rule {
        label: Some(("outcome", "!verified|later")),
        level: Level::Warning,
        what: "client tokens are being rejected: {outcome}",
        help: "run `roomcast explain --refused` to list the rejections; for token_expired, have \
             clients pass `auth` as a function that fetches a fresh token",
        see: "guides/permissions.md#tokens",
        minutes: 5,
        ..rule(
            "TokensRefused",
            "roomcast_token_checks_total",
            Condition::Increased(10.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "requests to the API port are being rejected: token {token}, {reason}",
        help: "give the API client a token with the scope that it needs",
        see: "reference/http.md#tokens",
        ..rule(
            "ApiRefusing",
            "roomcast_api_refusals_total",
            Condition::Increased(20.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "a retention limit evicts events that are younger than resume-window: clients in \
             the busiest rooms may fail to recover their sessions",
        help: "raise retention-count and retention-bytes, or shorten resume-window; the server \
             log names the namespace",
        see: "guides/sizing.md#retention",
        ..rule(
            "ResumeWindowCut",
            "roomcast_resume_window_cuts_total",
            Condition::Increased(0.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "a retention limit evicts events that retention-by-room should retain",
        help: "raise retention-count and retention-bytes; the server log names the namespace",
        see: "guides/settings.md#retention-for-specific-rooms",
        ..rule(
            "RoomRuleCut",
            "roomcast_room_rule_cuts_total",
            Condition::Increased(0.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "keys-max evicts idempotency keys that are younger than key-window: a late retry \
             can publish an event twice",
        help: "raise keys-max, or shorten key-window; the server log names the namespace",
        see: "guides/sizing.md#retention",
        ..rule(
            "KeyWindowCut",
            "roomcast_key_window_cuts_total",
            Condition::Increased(0.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "an application handler panicked: {handler}",
        help: "look up the panic message in the node's server log",
        see: "guides/rust.md",
        ..rule(
            "HandlerPanics",
            "roomcast_handler_panics_total",
            Condition::Increased(0.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "clients are hitting a limit: {limit}",
        help: "check whether a client is misbehaving; if none is, raise the limit",
        see: "guides/overload.md#rate-limits",
        minutes: 60,
        ..rule(
            "LimitReached",
            "roomcast_limits_reached_total",
            Condition::Increased(0.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "clients read events too slowly and have to catch up from the Raft log",
        help: "run `roomcast explain --slow` to list the slow clients",
        see: "guides/monitoring.md#why-an-event-did-not-arrive",
        minutes: 15,
        ..rule(
            "ClientsFallBehind",
            "roomcast_sockets_fell_behind_total",
            Condition::Increased(0.0),
        )
    },
    Rule {
        level: Level::Warning,
        what: "this node's configuration differs from the cluster settings in effect",
        help: "run `roomcast status` to list the settings that differ, then use the same values on \
             every node; the most recent change is in effect",
        see: "guides/settings.md#changing-settings",
        minutes: 1440,
        ..rule(
            "SettingsDiffer",
            "roomcast_settings_differing",
            Condition::Above(0.0),
        )
    },
];

impl Rule {
    /// The rule with this name.
    pub(super) fn named(name: &str) -> Option<&'static Self> {
        RULES.iter().find(|rule| rule.name == name)
    }

    /// Whether the rule applies to a sample with these labels.
    pub(super) fn matches_labels(&self, label: impl Fn(&str) -> Option<String>) -> bool {
        let Some((name, value)) = self.label else {
            return true;
        };
        let found = label(name).unwrap_or_default();
        match value.strip_prefix('!') {
            Some(others) => !others.split('|').any(|other| found == other),
            None => found == value,
        }
    }

    /// The `what` text with the node and the label values filled in.
    pub(super) fn summary(&self, node: NodeName<'_>, labels: &[(String, String)]) -> String {
        let mut text = node.as_subject_of(self.what);
        for (name, value) in labels {
            text = text.replace(&format!("{{{name}}}"), value);
        }
        text
    }
}
