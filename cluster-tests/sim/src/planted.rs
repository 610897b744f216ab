//! The bugs that can be planted. `git grep NAME node` finds the line that plants one.

pub(crate) const BUGS: &[&str] = &[
    // Faults that version 0.1.0 had.
    "old-copy-trusts-itself",
    "sole-founder-ignores-cluster",
    "restore-says-recovered",
    "generation-of-previous-node",
    "ready-before-vote",
    "removal-without-quorum-check",
    // Classic faults.
    "acknowledge-before-fsync",
    "log-without-fsync",
    "granted-vote-not-stored",
    "snapshot-name-not-synced",
    "deliver-before-commit",
    "resume-without-fence",
    "replay-starts-late",
    "replay-skips-dropped-events",
    "join-replay-restarts",
    "join-hides-gap",
    "last-values-expire",
    "delivery-after-leave",
    "cursor-ahead-of-client",
    "idempotency-key-ignored",
    "lease-kept-without-leader",
    "dead-node-not-detached",
    "status-hides-problems",
    "closed-connection-not-freed",
    "gateway-skips-evicted-updates",
    "gateway-reads-stale-replica",
    "copies-keep-epoch",
    "late-attempt-accepted",
    "removal-not-replayed",
    // Faults that need scarce resources.
    "state-ignores-memory-limit",
    "replay-reads-whole-batches",
    "leader-ignores-slow-disk",
];
