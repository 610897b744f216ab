//! The rare situations that a search should reach.

use Source::{Call, Log, Metric};

/// How the simulator learns of a situation.
pub(crate) enum Source {
    /// A node calls `probe!`, or the simulator sees the situation itself.
    Call,
    /// A line of a node's log contains this text.
    Log(&'static str),
    /// A metric that starts with this text is not zero when its process ends.
    Metric(&'static str),
}

#[rustfmt::skip]
pub(crate) const PROBES: &[(&str, Source)] = &[
    ("power loss undid a change of a file name", Call),
    ("vote granted", Call),
    ("received snapshot stored", Call),
    ("step directly after a vote", Call),
    ("step directly after a detach", Call),
    ("step directly after a snapshot install", Call),
    ("log truncated by a new leader", Call),
    ("leader change during a membership change", Call),
    ("snapshot skipped because the log has its last entry", Call),
    ("snapshot installed on a node with sockets", Call),
    ("snapshot installed during a replay", Call),
    ("socket fenced during its replay", Call),
    ("request waited at a gate", Call),
    ("backlog continued by a tick", Call),
    ("publish answered as a duplicate", Call),
    ("session recovered after a restore", Call),
    ("session not recovered after a restore", Call),
    ("removal rejected for lack of a quorum", Call),
    ("address reused", Call),
    ("member added at the old address of a moved one", Call),
    ("two operators at once", Call),
    ("disk lost right after a replacement", Call),
    ("snapshot of a running node rolled back", Call),
    ("subscriber resumed by its name alone", Call),
    ("subscriber taken over by its own abandoned connection", Call),
    ("session resumed within a join replay", Call),
    ("join told of a gap", Call),
    ("majority served during a fault", Call),
    ("isolated node not ready", Call),
    ("status reported a problem that the checker saw", Call),
    ("replicas compared", Call),
    ("memory checked for leaks", Call),
    ("load without a fault", Call),
    ("slower node outpaced by a load", Call),
    ("load rejected as overloaded", Call),
    ("over half of the memory used", Call),
    ("traffic of resumes checked", Call),
    ("snapshot received", Log("receiving a snapshot")),
    ("snapshot transfer resumed", Log("resuming a snapshot transfer")),
    ("history backfilled", Log("backfill finished")),
    ("replay interrupted", Log("the replay cannot continue")),
    ("lease lost", Log("no leader renewed this node's lease")),
    ("node detached", Log("node leases expired")),
    ("copy of a disk detected", Log("this data directory is a copy")),
    ("rolled-back disk detected", Log("disk is out of date")),
    ("rollback reported by the operator", Log("marked as rolled back")),
    ("new epoch started", Log("starting a new epoch")),
    ("disk trusted again", Log("votes again")),
    ("log writes paused by a full disk", Log("log writes are paused")),
    ("stalled disk detected", Log("other nodes take over")),
    ("exit after a failed write", Log("cannot write to the log")),
    ("interrupted replacement finished", Log("removing nodes that have been replaced")),
    ("removed node rejoined under a new ID", Log("moves its old data aside")),
    ("new address recorded", Log("recording new addresses")),
    ("two clusters met", Log("met a node of another cluster")),
    ("feature level raised", Log("raising the feature level")),
    ("setting changed", Log("a cluster setting has changed")),
    ("socket fell behind", Metric("roomcast_sockets_fell_behind_total")),
    ("resume failed: events dropped", Metric("roomcast_resumes_total{result=\"dropped\"")),
    ("resume failed: session expired", Metric("roomcast_resumes_total{result=\"expired\"")),
    ("session moved by an upgrade", Metric("roomcast_forwarded_upgrades_total{result=\"moved\"")),
    ("upgrade without a move", Metric("roomcast_forwarded_upgrades_total{result=\"carried\"")),
    ("gateway changed its replica", Metric("roomcast_follow_changes_total")),
    ("gateway became thin with sessions", Call),
    ("updates for a gateway evicted too early", Call),
    ("thin gateway started again", Metric("roomcast_gateway_restarts_total")),
    ("thin gateway read from a replica", Metric("roomcast_gateway_queries_total{outcome=\"done\"")),
    ("thin gateway's read failed", Metric("roomcast_gateway_queries_total{outcome=\"failed\"")),
    ("log segment deleted", Metric("roomcast_log_reclaimed_bytes_total")),
    ("events copied to an archive", Metric("roomcast_log_copied_bytes_total")),
    ("lagging cursor reported", Metric("roomcast_acknowledge_exceptions_total")),
];

pub(crate) fn exists(probe: &str) -> bool {
    PROBES.iter().any(|(name, _)| *name == probe)
}
