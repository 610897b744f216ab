//! The table of alert rules.

use super::{Condition, Level, Rule, RuleScope, rule};
use crate::diagnostics::{configuration, details, overload, service};

/// The effects of anything that can leave a group without a working majority.
const STALLS_GROUPS: &[&str] = &["MembershipChangePending", "NoLeader"];
/// The effects on a node that cannot serve.
const STOPS_NODE: &[&str] = &["NoLeader", "NoDocument", "NotReady"];
/// The advice for both rules about a second cluster.
const TWO_CLUSTERS_HELP: &str = "move the data directories of the unwanted cluster's nodes aside \
    and restart those nodes: after a restore, these are the nodes that were not restored, and \
    otherwise those of the younger cluster; if the address was reassigned \
    to another cluster on purpose, remove that member (`roomcast remove-node`) or seed";
/// The advice for both rules about failing requests. They are no other rule's effect, because their
/// details name the cause, and a warning that holds at the same time may be unrelated.
const OUTAGE_HELP: &str = "`roomcast status` names each namespace with its cause; follow the \
    advice of the warning about that cause";
/// The advice for both rules about a certificate.
const CERTIFICATE_HELP: &str =
    "write a new certificate to the certificate file; the node reloads it automatically";

/// All rules, the worst first. A cause comes before its effects.
pub(crate) const RULES: &[Rule] = &[
    Rule {
        level: Level::Error,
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
        level: Level::Error,
        scope: RuleScope::AnyNode,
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
        level: Level::Error,
        scope: RuleScope::AnyNode,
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
        level: Level::Error,
        scope: RuleScope::AnyNode,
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
        level: Level::Error,
        scope: RuleScope::AnyNode,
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
        level: Level::Error,
        scope: RuleScope::AnyNode,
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
        level: Level::Error,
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
        help: "free space on the data directory's disk or enlarge it, or apply a lower \
             retention or retention-bytes and run `roomcast config confirm`; if that frees no \
             space within a minute, you must free space or enlarge the disk",
        see: "guides/disks.md#full-disks",
        // Without a majority that stores entries, operations queue up and count as overload.
        effects: &["MembershipChangePending", "NoLeader", "Overloaded"],
        local_effects: &["NoLeader", "NotReady", "DiskFilling"],
        ..rule("DiskFull", "roomcast_log_space_low", Condition::Above(0.0))
    },
    Rule {
        scope: RuleScope::AnyNode,
        what: "node {peer} does not respond",
        help: "if the node is running, check its server log and the network to it; otherwise start \
             it, or replace it if its disk is lost",
        see: "guides/cluster.md#members",
        minutes: 5,
        effects: &["NoQuorum", "MembershipChangePending", "NoLeader"],
        ..rule("PeerDown", "roomcast_peer_up", Condition::Below(1.0))
    },
    Rule {
        scope: RuleScope::AnyNode,
        what: "a link between two running nodes is broken: another member carries their traffic",
        help: "repair the network or the firewall between the two nodes, and keep all members \
             running until then",
        see: "guides/monitoring.md#broken-links",
        minutes: 5,
        details: details::broken_links,
        local_effects: &["SlowPeer"],
        ..rule("LinkBroken", "roomcast_broken_links", Condition::Above(0.0))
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
        level: Level::Error,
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
        what: "this node has found damaged data on its disk",
        help: "the node repairs its files, so do not restart it before that is finished; check \
             the disk's health, and replace the node if the damage recurs",
        see: "guides/disks.md#damaged-files",
        details: details::damage_found,
        ..rule(
            "DamageFound",
            "roomcast_damage_found_total",
            Condition::Increased(0.0),
        )
    },
    Rule {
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
        level: Level::Error,
        scope: RuleScope::EveryNode,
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
        scope: RuleScope::AnyNode,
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
        local_effects: &["NoDocument", "NotReady"],
        ..rule("NoLeader", "roomcast_lease_held", Condition::Below(1.0))
    },
    Rule {
        what: "this node has no document in effect: it admits no clients, backends or API tokens",
        help: "run `roomcast apply`; use `roomcast apply --create` only if the nodes of a new \
             cluster are waiting to be created",
        see: "guides/settings.md#changing-settings",
        minutes: 5,
        details: configuration::no_document,
        local_effects: &["NotReady"],
        ..rule(
            "NoDocument",
            "roomcast_document_loaded",
            Condition::Below(1.0),
        )
    },
    Rule {
        what: "this node is not ready and accepts no new clients",
        help: "run `roomcast status`, or request `/readyz` on the node's client port, to see the \
             reason",
        see: "guides/networking.md#load-balancer",
        minutes: 5,
        details: details::not_ready,
        effects: &["NoNodeReady"],
        ..rule("NotReady", "roomcast_ready", Condition::Below(1.0))
    },
    Rule {
        scope: RuleScope::AnyNode,
        what: "the cluster has two voters: it stops if either one fails",
        help: "add a third node",
        see: "guides/cluster.md#members",
        minutes: 15,
        ..rule("TwoVoters", "roomcast_voters", Condition::Equal(2.0))
    },
    Rule {
        scope: RuleScope::AnyNode,
        what: "a gateway does not respond: its clients get no events until they reconnect",
        help: "restart the gateway, or fix the network between it and the members",
        see: "guides/monitoring.md#lost-gateways",
        details: details::gateway_down,
        effects: &["NoNodeReady"],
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
        scope: RuleScope::AnyNode,
        label: Some(("resource", "state")),
        what: "the replicated state takes more than 60% of its memory: from 67%, the largest \
             namespace's events and sessions can be rejected",
        help: "give all members more memory, or retain fewer events; `roomcast status` names the \
             largest namespace",
        see: "guides/overload.md#the-memory-limit",
        details: overload::details,
        ..rule(
            "StateFilling",
            "roomcast_resource_bytes",
            // A lone namespace can fill two thirds of the state.
            Condition::FractionAbove(0.6, "roomcast_resource_max_bytes"),
        )
    },
    Rule {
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
        effects: &["NoNodeReady"],
        ..rule(
            "SessionsNearLimit",
            "roomcast_sessions",
            Condition::FractionAbove(0.9, "roomcast_sessions_max"),
        )
    },
    Rule {
        scope: RuleScope::AnyNode,
        what: "clients are waiting for a backend that is not connected",
        help: "start the backend that serves their namespace, and check its log",
        see: "reference/grpc.md#when-no-backend-is-connected",
        // This outlasts the increase that one restart of a backend causes.
        minutes: 6,
        ..rule(
            "BackendAway",
            "roomcast_backend_waits_total",
            Condition::Increased(0.0),
        )
    },
    Rule {
        scope: RuleScope::AnyNode,
        label: Some(("result", "no_namespace")),
        what: "clients are rejected because no backend or handler serves their namespace: they do \
             not reconnect automatically",
        help: "start the backend of the namespace that `roomcast status` names, or correct the \
             name in the clients",
        see: "reference/grpc.md#when-no-backend-is-connected",
        minutes: 10,
        details: details::unserved,
        ..rule(
            "NamespaceUnserved",
            "roomcast_connects_total",
            // Any host on the internet can cause a few.
            Condition::Increased(10.0),
        )
    },
    Rule {
        scope: RuleScope::AnyNode,
        label: Some(("outcome", "failed")),
        what: "webhook calls to an application are failing",
        help: "check the application's log, and whether it responds within webhook-deadline",
        see: "guides/webhooks.md",
        // This outlasts the increase that one failure causes.
        minutes: 6,
        ..rule(
            "WebhookFailing",
            "roomcast_webhooks_total",
            Condition::Increased(0.0),
        )
    },
    Rule {
        level: Level::Error,
        scope: RuleScope::EveryNode,
        what: "no node accepts new clients",
        help: "start the nodes or gateways that serve clients; if they are running, `roomcast \
             status` shows why they are not ready or reject handshakes",
        see: "guides/monitoring.md#critical-alerts",
        details: service::not_accepting,
        ..rule(
            "NoNodeReady",
            "roomcast_accepting_clients",
            Condition::Unset,
        )
    },
    Rule {
        level: Level::Error,
        scope: RuleScope::AnyNode,
        label: Some(("operation", "connect")),
        what: "clients cannot connect to at least one namespace",
        help: OUTAGE_HELP,
        see: "guides/monitoring.md#critical-alerts",
        details: service::failing,
        ..rule(
            "ConnectsFailing",
            "roomcast_failing_namespaces",
            Condition::Above(0.0),
        )
    },
    Rule {
        level: Level::Error,
        scope: RuleScope::AnyNode,
        label: Some(("operation", "!connect")),
        what: "events cannot be published, or passed to the application, in at least one namespace",
        help: OUTAGE_HELP,
        see: "guides/monitoring.md#critical-alerts",
        details: service::failing,
        ..rule(
            "PublishesFailing",
            "roomcast_failing_namespaces",
            Condition::Above(0.0),
        )
    },
    Rule {
        level: Level::Error,
        scope: RuleScope::AnyNode,
        what: "the certificate of the {port} port has expired: new connections to it fail",
        help: CERTIFICATE_HELP,
        see: "guides/networking.md#replacing-a-certificate",
        local_effects: &["CertificateExpires"],
        ..rule(
            "CertificateExpired",
            "roomcast_certificate_remaining_seconds",
            Condition::Below(0.0),
        )
    },
    Rule {
        what: "the certificate of the {port} port expires within a week",
        help: CERTIFICATE_HELP,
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
        help: "give all nodes the same secret; the server log names the caller and the cause",
        see: "guides/networking.md#peer-port",
        ..rule(
            "PeerTlsFailing",
            "roomcast_tls_handshakes_failed_total",
            // A stopping node can abort a few handshakes. A misconfigured node keeps trying.
            Condition::Increased(10.0),
        )
    },
    Rule {
        level: Level::Error,
        scope: RuleScope::AnyNode,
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
        scope: RuleScope::AnyNode,
        what: "a change of retention hides events: they are deleted when its grace period ends",
        help: "to restore the events, apply the previous retention settings again; to delete them \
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
        scope: RuleScope::AnyNode,
        what: "the document lowers a limit that would evict events: the old limit stays in effect",
        help: "to evict the events, run `roomcast config confirm`; to keep them, put the old limit \
             back and run `roomcast apply`",
        see: "guides/settings.md#changing-settings",
        // An operator who means the change confirms it within minutes.
        minutes: 15,
        details: configuration::pending_limits,
        ..rule(
            "LimitsPending",
            "roomcast_limits_pending",
            Condition::Above(0.0),
        )
    },
    Rule {
        scope: RuleScope::AnyNode,
        what: "the document is encrypted with a cluster secret that is no longer the first",
        help: "when all nodes have the same first secret, run `roomcast apply`; remove the old \
             secret only after that",
        see: "guides/settings.md#changing-settings",
        // This outlasts the rolling restart that moves the new secret to the front.
        minutes: 60,
        ..rule(
            "DocumentHasOldSecret",
            "roomcast_document_old_secret",
            Condition::Above(0.0),
        )
    },
    Rule {
        what: "the changed file for {key} is invalid: its previous contents stay in effect only \
             until the node restarts",
        help: "look up the error in the node's server log, and correct the file before the node \
             restarts",
        see: "guides/settings.md#rejected-files",
        ..rule(
            "FileRefused",
            "roomcast_file_refused",
            Condition::Above(0.0),
        )
    },
    Rule {
        level: Level::Error,
        scope: RuleScope::AnyNode,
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
        scope: RuleScope::AnyNode,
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
        scope: RuleScope::AnyNode,
        label: Some(("outcome", "!verified|later")),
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
        scope: RuleScope::AnyNode,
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
        scope: RuleScope::AnyNode,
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
        scope: RuleScope::AnyNode,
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
        what: "clients are hitting a limit: {limit}",
        help: "check whether a client is misbehaving; if none is, raise the limit if it has a \
            setting, or lower the clients' load",
        see: "guides/overload.md#rate-limits",
        minutes: 60,
        ..rule(
            "LimitReached",
            "roomcast_limits_reached_total",
            Condition::Increased(0.0),
        )
    },
    Rule {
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
        what: "changed settings in a node's configuration file wait for a restart",
        help: "restart the nodes that `roomcast status` names, one at a time, or undo the change",
        see: "guides/settings.md#changing-settings",
        // This outlasts a rolling restart.
        minutes: 60,
        details: configuration::awaiting_restart,
        ..rule(
            "RestartPending",
            "roomcast_settings_awaiting_restart",
            Condition::Above(0.0),
        )
    },
];
