//! What one run does. A seed generates a plan, and a regression scenario is a plan in a file.
//!
//! - `generate`: the plan of a seed.
//! - `scarcity`: scarce resources, and the load that exhausts them.

mod generate;
mod scarcity;

pub(crate) use generate::{
    generate, generate_damaged, generate_edited, generate_migration, generate_scarce,
};
pub(crate) use scarcity::{Machine, Scarcity, Traffic};
use serde::{Deserialize, Serialize};

/// The level of the next release, which has no rules yet. Clusters rehearse the upgrade to it.
pub(crate) const NEWEST_FEATURE_LEVEL: u64 = roomcast_state::FEATURE_LEVEL as u64 + 1;
pub(crate) const OLDEST_FEATURE_LEVEL: u64 = roomcast_state::SERVED_LEVEL_MIN as u64;

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Plan {
    /// What a regression scenario is about.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) about: String,
    /// Decides everything that the plan leaves open, such as delays and what clients do.
    pub(crate) seed: u64,
    /// The bug that the nodes have in this run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) planted: Option<String>,
    pub(crate) setup: Setup,
    pub(crate) steps: Vec<Step>,
}

/// The cluster, its machines and its clients at the start.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Setup {
    pub(crate) founders: usize,
    pub(crate) gateways: usize,
    /// Whether members retain few updates for gateways, and gateways read from a member that they
    /// do not follow.
    pub(crate) strains_gateways: bool,
    pub(crate) groups: u32,
    /// Whether nodes discover each other with `seeds`, or with `initial_cluster`.
    pub(crate) uses_seeds: bool,
    /// Whether the configuration of a sole founder never learns of the nodes that join.
    pub(crate) founder_keeps_config: bool,
    pub(crate) feature_level: u64,
    /// The members start on this archive of `cluster-tests/released/`.
    pub(crate) release: Option<String>,
    pub(crate) retention: Retention,
    pub(crate) snapshot_every_entries: u64,
    /// Whether nodes take snapshots much more often than their settings allow, and send them
    /// slowly.
    pub(crate) snapshots_eagerly: bool,
    pub(crate) log_segment_bytes: u64,
    pub(crate) log_cache_bytes: u64,
    pub(crate) outbox_frames: u64,
    pub(crate) write_interval_ms: u64,
    pub(crate) clients: usize,
    /// Whether a backend uses rooms with retention rules.
    pub(crate) has_backend: bool,
    /// Whether the backend exceeds `retention_count`. A load would exceed it too.
    pub(crate) has_size_limit: bool,
    /// Whether the nodes have a policy, and users with tokens.
    pub(crate) has_access: bool,
    /// Whether the run ends with a check of the disks at rest. That needs `has_backend`, and the
    /// frequent erasures of `snapshots_eagerly`.
    pub(crate) rests: bool,
    /// The average time between two requests of a client.
    pub(crate) pace_ms: u64,
    /// The resolution of the network's time.
    pub(crate) tick_ms: u64,
    /// The longest delay of a packet without a fault.
    pub(crate) latency_ms: u64,
    /// The longest duration of a sync without a fault.
    pub(crate) sync_ms: u64,
    pub(crate) tcp_window_bytes: usize,
    /// Without this, bytes take no time and memory is ample.
    pub(crate) scarcity: Option<Scarcity>,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            founders: 3,
            gateways: 0,
            strains_gateways: false,
            groups: 2,
            uses_seeds: false,
            founder_keeps_config: false,
            feature_level: NEWEST_FEATURE_LEVEL,
            release: None,
            retention: Retention::Everything,
            snapshot_every_entries: 100,
            snapshots_eagerly: false,
            log_segment_bytes: 64 << 10,
            log_cache_bytes: 1 << 20,
            outbox_frames: 64,
            write_interval_ms: 0,
            clients: 4,
            has_backend: false,
            has_size_limit: false,
            has_access: false,
            rests: false,
            pace_ms: 500,
            tick_ms: 5,
            latency_ms: 10,
            sync_ms: 5,
            tcp_window_bytes: 64 << 10,
            scarcity: None,
        }
    }
}

/// Which events the cluster retains.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Retention {
    Everything,
    /// Only events that a session has not acknowledged. Every resume must still succeed.
    Unacknowledged,
    /// A few seconds of events and sessions. Only durable subscribers must be recovered.
    Short,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Step {
    /// The time after the cluster has first become ready.
    pub(crate) at_ms: u64,
    /// Delays the step until directly after the next such moment. Without one, it is skipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) after: Option<Moment>,
    pub(crate) action: Action,
    /// The nodes that the action concerns.
    #[serde(default)]
    pub(crate) who: Who,
    /// How long a fault lasts, or how long a node stays down.
    #[serde(default)]
    pub(crate) for_ms: u64,
    /// The sizes of a load.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) traffic: Option<Traffic>,
}

/// Nodes, chosen when the step begins.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Who {
    /// Any one member or gateway.
    #[default]
    Any,
    /// The leader of a group.
    Leader,
    /// The oldest member.
    First,
    /// The newest member.
    Last,
    /// The node at which the step's moment occurred.
    Involved,
    /// A random subset of the nodes.
    Some,
    All,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Action {
    Fault(Fault),
    Operation(Operation),
    Load(Load),
    Pace(Pace),
    Damage(Damage),
    Fence(Fence),
    Edit(Edit),
}

/// A change of what the clients and the backend do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Pace {
    /// They stay connected, but make no requests.
    Idle,
}

/// Declares an enum and the list of its variants.
macro_rules! listed {
    ($(#[$about:meta])* $name:ident { $($(#[$doc:meta])* $variant:ident,)+ }) => {
        $(#[$about])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub(crate) enum $name { $($(#[$doc])* $variant,)+ }

        impl $name {
            const ALL: &[Self] = &[$(Self::$variant,)+];
        }
    };
}

listed! {
    /// Something that goes wrong, and that ends without an operator.
    Fault {
        Kill,
        PowerLoss,
        /// A kill or a power loss at one of the next calls to the disk.
        CrashAtDiskCall,
        /// The same during the node's next start.
        CrashDuringStart,
        DiskError,
        FullDisk,
        SlowDisk,
        HungDisk,
        Pause,
        ClockJump,
        ClockDrift,
        /// Cuts the nodes off from all other nodes.
        Partition,
        OneWayPartition,
        /// Blocks one or both directions between a node and one other node.
        BrokenLink,
        /// Blocks a random set of directions between all nodes.
        RandomPartition,
        FlappingPartition,
        Delay,
        /// Loses packets without retransmission, so that connections hang permanently.
        HalfOpen,
        /// Pauses a node or holds back what it sends, until the next detach. Ignores `for_ms`.
        SilenceUntilDetach,
        SlowReader,
        ReconnectStorm,
        /// A client reconnects while its old connection stays open.
        DuplicateConnection,
        /// A client disappears without closing its connection.
        ClientVanishes,
    }
}

listed! {
    /// Something that an operator does, following the manual.
    Operation {
        AddNode,
        RemoveNode,
        /// Loses a disk, and replaces the node.
        ReplaceDisk,
        /// Loses a disk, and tries to remove a healthy node before the replacement.
        RemoveWrongNode,
        CopyDisk,
        /// Replaces a disk with its copy.
        PutBackCopy,
        /// Rolls a volume back to the time of its copy. The files keep their inodes.
        RollBackDisk,
        MoveNode,
        StartGateway,
        StopGateway,
        Drain,
        TransferLeader,
        Snapshot,
        /// Applies a document with another lease, and removes or puts back the room rules.
        ChangeSettings,
        /// Restarts the nodes one by one with a higher feature level.
        Upgrade,
        BackUpAndRestore,
        /// Copies all disks, lets the cluster continue, and puts all copies back.
        RollBackAllDisks,
        /// Does the same with volume snapshots, and creates no marker.
        RevertAllVolumes,
        /// Copies all disks, and continues on the copies.
        MoveAllDisks,
        /// Loses a majority of the disks, and recovers from a remaining one.
        LoseMajority,
        /// Beyond the manual: starts a sole founder on an empty disk while all others are down.
        BootstrapTwice,
    }
}

listed! {
    /// An operator fences a new customer's namespace for `for_ms`.
    Fence {
        /// Closes the namespace, and opens it again.
        CloseNamespace,
        /// Closes, purges and opens the namespace.
        PurgeNamespace,
        /// Begins a split, and abandons it.
        AbandonSplit,
        /// Moves the namespace to a new cell.
        SplitCell,
    }
}

listed! {
    /// An operator changes the document.
    Edit {
        /// Withdraws and grants a room, a key and an API token, again and again for `for_ms`.
        ChangeAccess,
        /// Two operators do that at once.
        TwoWriters,
        /// Lowers `retention_count` so far that a confirmation would evict nearly every event.
        MistakenLimit,
    }
}

listed! {
    /// A change of durable bytes. In half of the cases, the nodes are down for `for_ms`.
    Damage {
        FlippedBit,
        ZeroedSectors,
        GarbledSectors,
        /// Each member loses different entries.
        EntriesOnAllNodes,
    }
}

listed! {
    /// Pressure on a healthy cluster. It is not a fault, so all of P13 must hold.
    Load {
        /// Backends publish batches as fast as they can.
        ApiFlood,
        /// Clients do the same over WebSocket.
        SocketFlood,
        /// Clients miss events, and then resume at one node at the same moment.
        MassResume,
        /// No disk finishes a sync.
        DiskPause,
    }
}

/// The start of a short window, which a fault at a random time rarely hits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Moment {
    /// A node grants its vote.
    Vote,
    /// A leader proposes to detach a node.
    Detach,
    /// A node has stored a leader's snapshot, and has yet to load it and to purge its log.
    SnapshotInstall,
    /// An operator asks a member to commit a document.
    Commit,
}

impl Fault {
    /// The faults of one node that must not keep the other members from serving.
    pub(crate) const NEED_FAILOVER: [Self; 7] = [
        Self::Kill,
        Self::PowerLoss,
        Self::Pause,
        Self::FullDisk,
        Self::HungDisk,
        Self::Partition,
        Self::OneWayPartition,
    ];
}

impl Plan {
    pub(crate) fn has_edits(&self) -> bool {
        let settings = Action::Operation(Operation::ChangeSettings);
        let is_edit = |it: &Step| it.action == settings || matches!(it.action, Action::Edit(_));
        self.steps.iter().any(is_edit)
    }

    pub(crate) fn has_damage(&self) -> bool {
        self.steps
            .iter()
            .any(|it| matches!(it.action, Action::Damage(_)))
    }
}

impl Action {
    pub(crate) fn name(self) -> String {
        let name = serde_json::to_value(self).expect("an action is a string");
        name.as_str().unwrap_or_default().replace('_', " ")
    }
}
