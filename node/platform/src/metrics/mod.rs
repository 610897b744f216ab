//! Defines the name, labels and help text of every metric.
//!
//! Other modules call the generated functions and keep the returned handles, so that an update is
//! one atomic operation. Call [`install`] first: a handle created before it records nothing.

use std::sync::OnceLock;

use metrics::{Counter, Gauge, Histogram};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};

/// Bucket bounds for operations per batch.
const BATCH_BUCKETS: [f64; 9] = [1.0, 2.0, 4.0, 8.0, 16.0, 64.0, 256.0, 1024.0, 4096.0];
/// Bucket bounds for durations, in seconds.
const SECONDS_BUCKETS: [f64; 12] = [
    0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.5, 1.0, 2.0, 5.0,
];

/// The Prometheus type of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A value that only increases.
    Counter,
    /// A value that can increase and decrease.
    Gauge,
    /// A distribution of observed values.
    Histogram,
}

/// The definition of a metric.
#[derive(Debug, Clone, Copy)]
pub struct Metric {
    /// The metric name, including its unit.
    pub name: &'static str,
    /// Counter, gauge or histogram.
    pub kind: Kind,
    /// The label names. Each has few values: constants, node or group IDs, or names that an
    /// operator configured.
    pub labels: &'static [&'static str],
    /// The help text.
    pub help: &'static str,
}

/// A label's value.
pub type Label = metrics::SharedString;

macro_rules! handle {
    (Counter) => {
        Counter
    };
    (Gauge) => {
        Gauge
    };
    (Histogram) => {
        Histogram
    };
}

macro_rules! find {
    (Counter, $($rest:tt)*) => { metrics::counter!($($rest)*) };
    (Gauge, $($rest:tt)*) => { metrics::gauge!($($rest)*) };
    (Histogram, $($rest:tt)*) => { metrics::histogram!($($rest)*) };
}

/// Returns a metric's handle. Handles of metrics without labels are cached per process.
macro_rules! take {
    ($kind:ident, $name:literal) => {{
        static HANDLE: OnceLock<handle!($kind)> = OnceLock::new();
        match INSTALLED.get() {
            Some(_) => HANDLE.get_or_init(|| find!($kind, $name)).clone(),
            None => find!($kind, $name),
        }
    }};
    ($kind:ident, $($rest:tt)*) => { find!($kind, $($rest)*) };
}

macro_rules! metrics_table {
    ($($kind:ident $function:ident($($label:ident),*) $name:literal $help:literal;)+) => {
        $(
            #[doc = concat!("`", $name, "`: ", $help, ".")]
            pub fn $function($($label: impl Into<Label>),*) -> handle!($kind) {
                take!($kind, $name $(, stringify!($label) => $label.into())*)
            }
        )+

        /// Every metric, in the order of this file.
        pub const METRICS: &[Metric] = &[
            $(Metric {
                name: $name,
                kind: Kind::$kind,
                labels: &[$(stringify!($label)),*],
                help: $help,
            },)+
        ];
    };
}

metrics_table! {
    // Connections and sessions (Engine.IO).
    Gauge sessions() "roomcast_sessions"
        "Engine.IO sessions open on this node";
    Counter session_opens() "roomcast_session_opens_total"
        "Engine.IO sessions opened";
    Counter clients(client) "roomcast_clients_total"
        "Engine.IO sessions opened, by the client library detected from the handshake; eio3 is \
         any Socket.IO 2 client";
    Counter session_closes(reason) "roomcast_session_closes_total"
        "Engine.IO sessions closed, by reason";
    Counter handshakes_refused(reason) "roomcast_handshakes_refused_total"
        "Handshakes rejected, by reason";
    Counter protocol_errors(kind) "roomcast_protocol_errors_total"
        "Protocol violations by clients, by kind; all but an oversized POST close the connection";
    Counter json_mended() "roomcast_json_mended_total"
        "Packets whose JSON contained NaN or Infinity (as Python writes them), read as null";
    Counter connections_refused() "roomcast_connections_refused_total"
        "TCP connections rejected because the client port reached its connection limit";
    Counter client_write_timeouts() "roomcast_client_write_timeouts_total"
        "HTTP responses and tunnelled WebSockets that were aborted because a write stayed blocked";
    Counter limits_reached(limit) "roomcast_limits_reached_total"
        "Times a client was throttled or rejected by a limit, by the limit's name";
    Gauge sessions_max() "roomcast_sessions_max"
        "Maximum Engine.IO sessions on this node; further handshakes are rejected";
    Gauge open_files_max() "roomcast_open_files_max"
        "Open-file limit of this process; part of it is reserved and not used for connections";
    Counter messages_in() "roomcast_messages_in_total"
        "Messages received from clients";
    Counter bytes_in() "roomcast_in_bytes_total"
        "Bytes of messages received from clients";
    Counter frames_out() "roomcast_frames_out_total"
        "Frames written to clients";
    Counter bytes_out() "roomcast_out_bytes_total"
        "Bytes of frames written to clients, before compression";
    Counter websocket_saved_bytes() "roomcast_websocket_saved_bytes_total"
        "Bytes by which WebSocket compression reduced the frames written to clients";
    Counter websocket_compressions(result) "roomcast_websocket_compressions_total"
        "WebSocket messages passed to the compressor, by result: compressed or incompressible. \
         Recipients of the same bytes share one compression";
    Counter writes() "roomcast_writes_total"
        "Vectored writes to clients; frames per write shows how well writes are coalesced";
    Counter outbox_full() "roomcast_outbox_full_total"
        "Times a session's send queue (outbox) was full";
    Counter handshake_headers_left_out() "roomcast_handshake_headers_left_out_total"
        "Handshake headers not passed to the application because there were too many";
    Counter http_requests(route, status) "roomcast_http_requests_total"
        "HTTP requests served, by route and status";
    Counter grpc_calls(method, code) "roomcast_grpc_calls_total"
        "gRPC API calls served, by method and status code; a stream is counted when it opens";
    Counter api_refusals(token, reason) "roomcast_api_refusals_total"
        "API requests rejected, by token name (- if unknown; tokens that are limited to \
         namespaces share one label) and reason: the missing scope, namespace, unauthenticated, \
         or closed (this node has no API tokens)";

    // Reloadable files.
    Counter file_reloads(key, outcome) "roomcast_file_reloads_total"
        "Reloads of changed files, by configuration key and outcome: ok, or refused (the file is \
         invalid and its previous contents stay in effect)";
    Gauge file_refused(key) "roomcast_file_refused"
        "1 while a changed file is invalid and its previous contents stay in effect, by \
         configuration key";

    // Client tokens.
    Counter token_checks(outcome) "roomcast_token_checks_total"
        "Client tokens checked, by outcome: verified, later (the identity provider is \
         unreachable), token_premature (the client retries), or the rejection code";
    Counter tokens_too_long() "roomcast_tokens_too_long_total"
        "Client tokens rejected because their lifetime exceeds jwt_lifetime_max";
    Histogram token_skew() "roomcast_token_skew_seconds"
        "Seconds by which a token's issue time was ahead of this node's clock (clock skew)";
    Counter key_fetches(outcome) "roomcast_key_fetches_total"
        "Requests for an identity provider's signing keys, by outcome: fetched, failed";
    Gauge provider_keys(issuer) "roomcast_provider_keys"
        "Signing keys of an identity provider that this node trusts";
    Gauge provider_unreachable(issuer) "roomcast_provider_unreachable"
        "1 if the last request for an identity provider's signing keys failed";

    // TLS.
    Gauge certificate_remaining_seconds(port) "roomcast_certificate_remaining_seconds"
        "Seconds until the first certificate in a port's chain expires, by port";
    Counter tls_failures(port, reason) "roomcast_tls_handshakes_failed_total"
        "Failed TLS handshakes, by port and reason";

    // Sockets (Socket.IO).
    Gauge sockets() "roomcast_sockets"
        "Socket.IO sockets connected to this node";
    Counter connects(result) "roomcast_connects_total"
        "Socket.IO connection attempts, by result; no_namespace means that no handler serves the \
         requested namespace";
    Counter tokens_expired() "roomcast_tokens_expired_total"
        "Connections closed because their token expired and was not refreshed";
    Counter disconnects(reason) "roomcast_disconnects_total"
        "Socket.IO sockets closed, by reason";
    Counter resumes(result) "roomcast_resumes_total"
        "Session recovery attempts, by result: recovered, or the reason for failure";
    Gauge catching_up() "roomcast_catching_up_sockets"
        "Sockets that are reading missed events from the Raft log";
    Counter fell_behind() "roomcast_sockets_fell_behind_total"
        "Times a socket switched from live delivery to catching up because its send queue was \
         full";
    Counter events_undeliverable() "roomcast_events_undeliverable_total"
        "Times a client was told of a gap in place of an event that it had failed to receive";
    Counter late_attempts() "roomcast_late_attempts_total"
        "Connection attempts that were dropped because their client had connected again";
    Counter events_published() "roomcast_events_published_total"
        "Events published to the Raft log by handlers on this node";
    Counter deliveries() "roomcast_deliveries_total"
        "Events added to the send queues of sockets";
    Counter replayed() "roomcast_replayed_events_total"
        "Events read from the Raft log for sockets that are catching up";
    Counter volatile_dropped() "roomcast_volatile_dropped_total"
        "Volatile events dropped because a transport was not writable";
    Counter transient_dropped() "roomcast_transient_dropped_total"
        "Transient events dropped because a socket was catching up or a send, fan-out or peer \
         queue was full";
    Counter refusals(code) "roomcast_refusals_total"
        "Client operations rejected, by error code";
    Counter handler_panics(handler) "roomcast_handler_panics_total"
        "Panics in application handlers, by handler";
    Counter webhooks(kind, outcome) "roomcast_webhooks_total"
        "Webhook calls, by kind and outcome: answered, refused, failed, overloaded, dropped";
    Counter webhook_retries() "roomcast_webhook_retries_total"
        "Webhook attempts that failed with a retryable error";
    Counter webhook_receipts() "roomcast_webhook_receipts_total"
        "Webhook responses with an unrecognized body, such as OK, that were treated as empty";
    Counter relay_sent(kind) "roomcast_relay_sent_total"
        "Messages sent to other nodes outside the Raft log, by kind";
    Counter forwards(result) "roomcast_forwarded_requests_total"
        "Requests of polling clients forwarded to the node that owns their session, by result";
    Counter forwarded_upgrades(result) "roomcast_forwarded_upgrades_total"
        "WebSocket upgrades that arrived at a node that does not own the session, by result: \
         moved, carried (the session stayed and its traffic is proxied), refused, lost";
    Counter relay_received(kind) "roomcast_relay_received_total"
        "Messages received from other nodes outside the Raft log, by kind";
    Counter relay_dropped(kind) "roomcast_relay_dropped_total"
        "Messages to other nodes dropped because their queue was full, by kind";

    // Backends: external services that handle namespaces over a stream.
    Gauge backends() "roomcast_backends"
        "Backends connected to this node";
    Counter backend_calls(kind, result) "roomcast_backend_calls_total"
        "Backend calls for this node's sockets, by kind and result: done, lost (the backend \
         disconnected before responding), timeout, overloaded";
    Gauge backend_calls_open() "roomcast_backend_calls_open"
        "Backend calls in flight for this node's sockets";
    Counter backend_waits() "roomcast_backend_waits_total"
        "Connects and events that had to wait because no backend was available";
    Histogram backend_call_seconds() "roomcast_backend_call_seconds"
        "Seconds from the start of a backend call to its response, including queueing";
    Counter backend_rebinds() "roomcast_backend_rebinds_total"
        "Sockets on this node that were reassigned because their backend disconnected";

    // The process and the cluster.
    Gauge build_info(version) "roomcast_build_info"
        "Always 1; the label holds the Roomcast version";
    Gauge ready() "roomcast_ready"
        "1 while this node is ready, as reported by /readyz";
    Gauge accepting_clients() "roomcast_accepting_clients"
        "1 while this node is ready, serves clients and admits their handshakes; NaN on a ready \
         core node whose gateways serve the clients";
    Gauge failing_namespaces(operation) "roomcast_failing_namespaces"
        "Namespaces, up to 1,024, in which an operation has only failed on this node for ten \
         seconds, by operation: connect, publish, or call (of a backend or webhook)";
    Gauge backup_age_seconds() "roomcast_backup_age_seconds"
        "Age of the last good backup in seconds; NaN if none was recorded. Only members report it";
    Gauge backup_overdue() "roomcast_backup_overdue"
        "1 while the last good backup is older than backup-max-age. Only members report it";
    Gauge memory_bytes() "roomcast_memory_bytes"
        "Resident memory of this process, in bytes";
    Gauge memory_max_bytes() "roomcast_memory_max_bytes"
        "Memory limit in bytes: the lowest of memory-limit, the container's limit and the \
         machine's memory";
    Gauge memory_unaccounted_bytes() "roomcast_memory_unaccounted_bytes"
        "Resident memory beyond the base, the pools, the state and the caches of entries, in bytes";
    Gauge memory_backstop_bytes() "roomcast_memory_backstop_bytes"
        "Bytes of the pools that are withheld from new work, because the process is near its limit";
    Gauge resource_bytes(resource) "roomcast_resource_bytes"
        "Bytes in use, for each part of the memory limit";
    Gauge resource_max_bytes(resource) "roomcast_resource_max_bytes"
        "Size of each part of the memory limit, in bytes";
    Counter overloads(resource) "roomcast_overloads_total"
        "Requests that waited or were rejected because a resource was scarce, by resource";
    Counter waits(work) "roomcast_waits_total"
        "Times that costly work waited for other work of its kind, which is normal in bursts";
    Gauge worker_threads() "roomcast_worker_threads"
        "Worker threads of this process: one per core of its CPU quota, rounded up, and at most \
         one per 32 MiB of its memory limit";
    Counter cpu_milliseconds() "roomcast_cpu_milliseconds_total"
        "CPU time used by this process, in milliseconds";
    Counter log_lines_dropped() "roomcast_server_log_lines_dropped_total"
        "Lines of the server log that were dropped because their reader was too slow";
    Counter spans(outcome) "roomcast_spans_total"
        "Trace spans, by outcome: sent, failed (not accepted by the collector), dropped";
    Gauge voters() "roomcast_voters"
        "Voters in the cluster";
    Gauge voters_up() "roomcast_voters_up"
        "Voters that this node can reach, including itself; a quorum is more than half of all \
         voters";

    // The Raft log and replication.
    Counter proposals(result) "roomcast_proposals_total"
        "Batches that this node proposed to a leader, by result: sent, sent_again";
    Counter operations() "roomcast_operations_total"
        "Operations proposed by this node";
    Histogram batch_operations() "roomcast_batch_operations"
        "Operations per batch";
    Histogram proposal_seconds() "roomcast_proposal_seconds"
        "Seconds from proposing a batch to applying it";
    Gauge proposals_waiting() "roomcast_proposals_waiting"
        "Operations waiting to be proposed";
    Gauge applied_index(group) "roomcast_applied_index"
        "Index of the last applied entry, by group";
    Gauge leading(group) "roomcast_leading"
        "1 while this node is the leader, by group";
    Gauge peer_up(peer) "roomcast_peer_up"
        "1 while a member responds to this node and 0 otherwise, by its node ID";
    Gauge broken_links() "roomcast_broken_links"
        "Nodes to which this node cannot connect directly, and which it reaches through a member";
    Gauge peer_round_trip_seconds(peer) "roomcast_peer_round_trip_seconds"
        "Round-trip time to a member in seconds (the shortest of the last three), by its node ID; \
         NaN while the member does not respond";
    Gauge peer_round_trip_max_seconds() "roomcast_peer_round_trip_max_seconds"
        "The peer-round-trip setting in seconds; NaN on a gateway";
    Gauge gateways_lost() "roomcast_gateways_lost"
        "Gateways that lost their lease in the last hour without shutting down, and have neither \
         returned nor been replaced";
    Counter members_changed(change) "roomcast_members_changed_total"
        "Membership changes led by this node, by change: added, removed, votes";
    Gauge membership_change_pending() "roomcast_membership_change_pending"
        "Groups whose membership is uncommitted or differs from group 0's, as this node sees it";
    Gauge other_cluster() "roomcast_other_cluster"
        "1 while a node of another cluster responds at the address of a member or seed; 2 when \
         this cluster has stopped serving because the other one is older";
    Counter leader_changes(group) "roomcast_leader_changes_total"
        "Leader changes seen by this node, by group";
    Gauge connecting() "roomcast_connecting"
        "Clients whose CONNECT is waiting for the Raft log";
    Counter leaders_moved(reason) "roomcast_leaders_moved_total"
        "Leadership transfers started by this node, by reason: spread, disk, unreachable, end, \
         operator";
    Gauge log_first_index(group) "roomcast_log_first_index"
        "Index of the first entry in this node's Raft log, by group";
    Histogram log_write_seconds() "roomcast_log_write_seconds"
        "Seconds to write and sync one batch of the Raft log, regardless of its size";
    Histogram fanout_seconds() "roomcast_fanout_seconds"
        "Seconds from applying an entry to queueing its events for all recipients on this node";
    Counter stage_busy(group, stage) "roomcast_stage_busy_microseconds_total"
        "Microseconds that a group's stage (apply or fanout) has worked. A stage uses one core at \
         a time, so a rate near 1,000,000 means that more cores would not help";
    Counter log_bytes_written() "roomcast_log_written_bytes_total"
        "Bytes written to the Raft log";
    Gauge log_disk_bytes() "roomcast_log_disk_bytes"
        "Size of the Raft log's files in bytes, including preallocated space";
    Gauge log_memory_bytes() "roomcast_log_memory_bytes"
        "Memory used by the Raft log's index and entry cache, in bytes";
    Gauge disk_free_bytes() "roomcast_disk_free_bytes"
        "Free bytes on the disk that holds the data directory; NaN until it is measured";
    Gauge disk_reserve_bytes() "roomcast_disk_reserve_bytes"
        "The disk-reserve-bytes setting: new writes are rejected when fewer bytes are free";
    Gauge log_space_low() "roomcast_log_space_low"
        "1 while free disk space is below disk-reserve-bytes; 2 while it is below half of that";
    Gauge disk_in_doubt() "roomcast_disk_in_doubt"
        "1 while this node's data may be out of date; the node does not vote until it has caught \
         up";
    Gauge damaged_files() "roomcast_damaged_files"
        "Files in this node's data directory that are damaged and not repaired yet";
    Counter damage_found(kind) "roomcast_damage_found_total"
        "Damaged files that this node has found, by kind: log, snapshot or metadata";
    Counter damage_repaired(kind) "roomcast_damage_repaired_total"
        "Damaged files that this node has replaced, by kind";
    Counter verifications() "roomcast_verifications_total"
        "Completed background verifications of all files in the data directory";
    Gauge replicas_differ() "roomcast_replicas_differ"
        "1 once this node's state of a group is found to differ from the other replicas', or two \
         replicas differ and no majority shows which is correct";
    Gauge log_stalled() "roomcast_log_stalled"
        "1 while the disk cannot keep up with the Raft log; this node then accepts no entries and \
         leads no group";
    Gauge log_waiting_bytes() "roomcast_log_waiting_bytes"
        "Bytes queued in memory for writing to the Raft log";
    Counter log_reclaimed_bytes() "roomcast_log_reclaimed_bytes_total"
        "Bytes of Raft log files deleted because they were no longer needed";
    Counter log_copied_bytes() "roomcast_log_copied_bytes_total"
        "Bytes copied to archives so that their segments could be deleted";
    Gauge history_holes(group) "roomcast_history_holes"
        "Entries with replayable events that are missing from this node's log, by group; they are \
         fetched from other nodes after a snapshot install or a repair";
    Counter backfilled_bytes() "roomcast_backfilled_bytes_total"
        "Bytes of missing entries fetched from other nodes and stored";
    Counter events_lost() "roomcast_events_lost_total"
        "Retained events that were dropped because no member had an intact copy";
    Gauge writes_may_be_lost() "roomcast_writes_may_be_lost"
        "1 for 24 hours after a voter started with damage in its recent data, if too few voters \
         had a trusted disk to rule out a loss";
    Counter entries_applied() "roomcast_entries_applied_total"
        "Raft log entries applied";
    Gauge apply_longest_seconds(group) "roomcast_apply_longest_seconds"
        "Longest time that one Raft log entry took to apply in the last one to two minutes, by \
         group";
    Gauge backlog(group) "roomcast_backlog"
        "1 while a detach, an expiry or other cleanup is being spread over several entries, by \
         group";
    Counter snapshots() "roomcast_snapshots_total"
        "Snapshots built";
    Counter snapshots_resumed() "roomcast_snapshots_resumed_total"
        "Snapshot transfers to another node that resumed after an interruption";
    Counter follow_sent_bytes(group) "roomcast_follow_sent_bytes_total"
        "Bytes of effects sent to gateways, by group";
    Counter follow_changes() "roomcast_follow_changes_total"
        "Times this gateway switched to another replica of a group";
    Counter gateway_restarts() "roomcast_gateway_restarts_total"
        "Times this gateway could not continue a group's effects, and closed its sockets";
    Counter gateway_queries(outcome) "roomcast_gateway_queries_total"
        "Reads that this gateway sent to a member, by outcome: done, failed or overloaded";
    Counter read_bytes(source) "roomcast_read_bytes_total"
        "Bytes read for replays, history and streams, by source: disk or peer";
    Gauge gateway_update_bytes(group) "roomcast_gateway_update_bytes"
        "Bytes of recent effects that this member retains for gateways, by group";
    Gauge sessions_held(group) "roomcast_sessions_held"
        "Sessions in this node's memory, by group; a gateway holds only its own";
    Counter transfer_sent_bytes(kind) "roomcast_transfer_sent_bytes_total"
        "Bytes sent in bulk transfers, by kind: snapshot, history, state (to gateways), backup";
    Counter detaches() "roomcast_detaches_total"
        "Detaches of a node incarnation whose lease expired, proposed by this node as leader";
    Counter acknowledge_reports() "roomcast_acknowledge_reports_total"
        "Reports of delivery progress that this node proposed for its clients, across all groups";
    Counter acknowledge_exceptions() "roomcast_acknowledge_exceptions_total"
        "Sockets listed individually in delivery progress reports because they lag or have caught \
         up";
    Gauge acknowledge_lag_seconds(group) "roomcast_acknowledge_lag_seconds"
        "Age of the oldest event that some session has not acknowledged, in log time, by group";
    Gauge events_kept(group) "roomcast_events_kept"
        "Retained events that can be replayed, by group";
    Gauge events_kept_bytes(group) "roomcast_events_kept_bytes"
        "Bytes of retained events, as counted toward retention limits, by group";
    Counter resume_window_cuts() "roomcast_resume_window_cuts_total"
        "Events that retention-count or retention-bytes evicted before they were as old as \
         resume-window";
    Counter room_rule_cuts() "roomcast_room_rule_cuts_total"
        "Events that retention-count or retention-bytes evicted although retention-by-room \
         retained them";
    Counter key_window_cuts() "roomcast_key_window_cuts_total"
        "Idempotency keys that keys-max evicted before they were as old as key-window";
    Gauge subscribers(group) "roomcast_subscribers"
        "Durable subscribers, by group";
    Gauge events_spared(group) "roomcast_events_spared"
        "Events kept beyond retention because durable subscribers have not received them, by \
         group";
    Gauge events_hidden() "roomcast_events_hidden"
        "Events that a change of retention has hidden, and that can still be restored; 0 on a \
         gateway";
    Gauge grace_periods() "roomcast_grace_periods"
        "Running grace periods of retention changes, in the group that has the most";
    Gauge grace_remaining_seconds() "roomcast_grace_remaining_seconds"
        "Time until the first grace period ends and its hidden events are deleted; 0 if none runs";
    Gauge fence_bytes(group) "roomcast_fence_bytes"
        "Memory of the fences, by group; a change that would grow it beyond 4 MiB is rejected";
    Gauge split_unfinished() "roomcast_split_unfinished"
        "1 while namespaces are paused because they are leaving this cell or arriving in it";
    Counter expiries_dropped() "roomcast_expiries_dropped_total"
        "Session expiries not reported to a handler because the queue was full or no handler was \
         registered yet";
    Gauge followers() "roomcast_followers"
        "Stream consumers that follow a namespace on this node";
    Counter followers_refused() "roomcast_followers_refused_total"
        "Stream consumers rejected because this node reached its limit";
    Counter follower_gaps() "roomcast_follower_gaps_total"
        "Gaps reported to stream consumers because the next records were no longer retained";
    Counter follower_reads() "roomcast_follower_reads_total"
        "Pages that stream consumers have requested from the state, including empty ones";
    Gauge presence_rooms() "roomcast_presence_rooms"
        "Rooms whose presence this node tracks for clients";
    Counter presence_diffs(kind) "roomcast_presence_diffs_total"
        "Presence updates sent to sockets, by kind: full, or more (the client must reload the \
         list)";
    Counter presence_encodings() "roomcast_presence_encodings_total"
        "Presence diffs and member lists that were encoded; all of their recipients share one";
    Counter presence_reads(scope) "roomcast_presence_reads_total"
        "Reads of the state for presence, by scope: group (all watched rooms at once) or room";
    Gauge lifecycle_records(group) "roomcast_lifecycle_records"
        "Retained session lifecycle records that stream consumers can read, by group";
    Counter subscribers_ended(limit) "roomcast_subscribers_ended_total"
        "Durable subscribers ended by a limit, as seen by this node, by limit: window, events, \
         bytes";
    Counter sessions_crowded_out() "roomcast_sessions_crowded_out_total"
        "Sessions evicted by newer sessions of the same identity, as seen by this node";
    Gauge revocations(group) "roomcast_revocations"
        "Token revocations in effect, by group";
    Gauge setting(key) "roomcast_setting"
        "Cluster settings in effect, by key, in milliseconds, bytes or as a count";
    Gauge document_version() "roomcast_document_version"
        "Version of the cluster's document on this node; 0 before the first one";
    Gauge document_bytes() "roomcast_document_bytes"
        "Size of the stored document with its files. The limit is 4 MiB";
    Gauge document_loaded() "roomcast_document_loaded"
        "1 while this node has a document in effect; without one, it admits no client";
    Gauge document_old_secret() "roomcast_document_old_secret"
        "1 while the document is encrypted with a secret that is not this node's first one";
    Gauge limits_pending() "roomcast_limits_pending"
        "Lowered limits of the document that wait for `roomcast config confirm`";
    Gauge settings_awaiting_restart() "roomcast_settings_awaiting_restart"
        "Settings that have changed in this node's configuration file since its start";
    Counter token_key_uses(key) "roomcast_token_key_uses_total"
        "Accepted client tokens, by the fingerprint of the key that signed them";
    Counter api_token_uses(token, fingerprint) "roomcast_api_token_uses_total"
        "Authenticated API requests, by the token's name and fingerprint";
    Counter peer_secret_uses(position) "roomcast_peer_secret_uses_total"
        "Handshakes with other nodes, by the position of their secret in this node's list, from 1";
    Gauge config_warnings() "roomcast_config_warnings"
        "Settings of this node that are valid but almost certainly wrong";
    Gauge feature_level(group) "roomcast_feature_level"
        "The group's feature level; a version that supports only lower levels cannot run in this \
         cluster";
    Gauge lease_held(group) "roomcast_lease_held"
        "1 while this node holds its lease, by group";
}

/// A handle for rendering the recorded metrics.
#[derive(Debug, Clone)]
pub struct Metrics(PrometheusHandle);

impl Metrics {
    /// Renders all metrics in the Prometheus text format.
    #[must_use]
    pub fn render(&self) -> String {
        self.0.run_upkeep();
        self.0.render()
    }

    /// Moves pending histogram samples to their buckets. Call it every few seconds to bound memory
    /// when the metrics are not scraped.
    pub fn run_upkeep(&self) {
        self.0.run_upkeep();
    }
}

/// Another recorder is installed in this process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("another metrics recorder is installed in this process")]
pub struct InstallError;

static INSTALLED: OnceLock<Result<Metrics, InstallError>> = OnceLock::new();

/// Installs the global metrics recorder. Later calls return the same handle.
///
/// # Errors
/// Another recorder is already installed.
pub fn install() -> Result<Metrics, InstallError> {
    let install_once = || {
        let (recorder, metrics) = recorder();
        metrics::set_global_recorder(recorder).map_err(|_| InstallError)?;
        Ok(metrics)
    };
    crate::edge::simulated_metrics().map_or_else(|| INSTALLED.get_or_init(install_once).clone(), Ok)
}

/// Creates a recorder that knows every metric, and the handle that renders it.
#[must_use]
pub fn recorder() -> (impl metrics::Recorder + Send + Sync, Metrics) {
    let recorder = buckets(PrometheusBuilder::new()).build_recorder();
    metrics::with_local_recorder(&recorder, || METRICS.iter().for_each(describe));
    let metrics = Metrics(recorder.handle());
    (recorder, metrics)
}

fn buckets(mut builder: PrometheusBuilder) -> PrometheusBuilder {
    for metric in METRICS
        .iter()
        .filter(|metric| metric.kind == Kind::Histogram)
    {
        let bounds: &[f64] = if metric.name.ends_with("_seconds") {
            &SECONDS_BUCKETS
        } else {
            &BATCH_BUCKETS
        };
        let matcher = Matcher::Full(metric.name.to_owned());
        builder = builder
            .set_buckets_for_metric(matcher, bounds)
            .expect("the bucket bounds are not empty");
    }
    builder
}

/// Registers a metric's help text. A metric without labels is exported as zero from the start.
fn describe(metric: &Metric) {
    match metric.kind {
        Kind::Counter => metrics::describe_counter!(metric.name, metric.help),
        Kind::Gauge => metrics::describe_gauge!(metric.name, metric.help),
        Kind::Histogram => metrics::describe_histogram!(metric.name, metric.help),
    }
    if !metric.labels.is_empty() {
        return;
    }
    match metric.kind {
        Kind::Counter => metrics::counter!(metric.name).increment(0),
        Kind::Gauge => metrics::gauge!(metric.name).increment(0.0),
        Kind::Histogram => drop(metrics::histogram!(metric.name)),
    }
}

#[cfg(test)]
mod tests;
