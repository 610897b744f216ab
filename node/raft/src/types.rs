//! openraft's type configuration.
//!
//! The proposer encodes a command once. The log, the network and apply then share those bytes.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use openraft::RaftTypeConfig;
use openraft::entry::{RaftEntry, RaftPayload};
use openraft::impls::leader_id_std;
use openraft::type_config::alias;
use parking_lot::Mutex;
use roomcast_types::ids::NodeId;
use tokio::sync::oneshot;

/// An id that no node has. A vote for it only fences off the leaders of earlier terms.
pub(crate) const NO_NODE: NodeId = 0;

openraft::declare_raft_types!(
    /// Standard Raft (one leader per term), so that a log id is (term, index).
    pub(crate) TypeConfig:
        D = Proposal,
        R = (),
        NodeId = NodeId,
        Node = PeerNode,
        Term = u64,
        LeaderId = leader_id_std::LeaderId<u64, NodeId>,
        Payload = Payload,
        Entry = LogEntry,
        AsyncRuntime = crate::runtime::Runtime,
);

pub(crate) type LeaderId = leader_id_std::LeaderId<u64, NodeId>;
pub(crate) type CommittedLeaderId = alias::CommittedLeaderIdOf<TypeConfig>;
pub(crate) type LogId = alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = alias::VoteOf<TypeConfig>;
pub(crate) type RaftMembership = openraft::Membership<NodeId, PeerNode>;
pub(crate) type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;
pub(crate) type RpcError = openraft::errors::RPCError<TypeConfig>;

/// A log id from its parts.
pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(term), index)
}

/// A member, as stored in a membership entry.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct PeerNode {
    /// `host:port` of its peer port.
    pub(crate) address: String,
}

/// Sends the proposer its command's index. It is dropped unused if the command was not appended.
pub(crate) type Accepted = oneshot::Sender<u64>;

/// A command on its way to the leader's log.
pub(crate) struct Proposal {
    pub(crate) command: Bytes,
    /// Notified by [`LogEntry::new`], which the leader calls when it assigns the index. openraft
    /// gives no other sign before the commit that a proposal was accepted.
    pub(crate) accepted: Option<Accepted>,
}

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "proposal of {} bytes", self.command.len())
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The payload of an entry before it is assigned an index.
pub(crate) enum Payload {
    /// A new leader's first entry.
    Blank,
    /// A command. The lock only makes it `Sync` and is never contended.
    Proposal(Mutex<Proposal>),
    /// A membership change.
    Membership(RaftMembership),
}

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Blank => f.write_str("blank"),
            Self::Proposal(proposal) => fmt::Debug::fmt(&proposal.lock(), f),
            Self::Membership(membership) => write!(f, "{membership}"),
        }
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl RaftPayload for Payload {
    type D = Proposal;
    type Membership = RaftMembership;

    fn blank() -> Self {
        Self::Blank
    }

    fn with_normal(self, proposal: Proposal) -> Self {
        Self::Proposal(Mutex::new(proposal))
    }

    fn with_membership(self, membership: RaftMembership) -> Self {
        Self::Membership(membership)
    }

    fn get_membership(&self) -> Option<RaftMembership> {
        match self {
            Self::Membership(membership) => Some(membership.clone()),
            Self::Blank | Self::Proposal(_) => None,
        }
    }
}

/// The payload of a log entry.
#[derive(Clone, PartialEq)]
pub(crate) enum Content {
    /// A new leader's first entry.
    Blank,
    /// An encoded command.
    Command(Bytes),
    /// The content is only in the log. The state machine reads it there. For a follower's stream,
    /// the entry is damaged.
    Unread,
    /// A membership, shared because entries are cloned often.
    Membership(Arc<RaftMembership>),
}

impl Content {
    /// The size of the command, or 0 if there is none.
    pub(crate) fn command_bytes(&self) -> usize {
        match self {
            Self::Command(command) => command.len(),
            Self::Blank | Self::Unread | Self::Membership(_) => 0,
        }
    }
}

impl fmt::Debug for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Blank => f.write_str("blank"),
            Self::Unread => f.write_str("unread entry"),
            Self::Command(command) => write!(f, "command of {} bytes", command.len()),
            Self::Membership(membership) => write!(f, "{membership}"),
        }
    }
}

/// One entry of a group's log; cloning it copies no payload.
#[derive(Clone)]
pub(crate) struct LogEntry {
    pub(crate) log_id: LogId,
    pub(crate) content: Content,
}

impl fmt::Debug for LogEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{:?}", self.log_id, self.content)
    }
}

impl fmt::Display for LogEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl RaftEntry for LogEntry {
    type CommittedLeaderId = CommittedLeaderId;
    type Payload = Payload;

    fn new(log_id: LogId, payload: Payload) -> Self {
        let content = match payload {
            Payload::Blank => Content::Blank,
            Payload::Membership(membership) => Content::Membership(Arc::new(membership)),
            Payload::Proposal(proposal) => {
                let Proposal { command, accepted } = proposal.into_inner();
                if let Some(accepted) = accepted {
                    // The proposer may have stopped waiting.
                    accepted.send(log_id.index).ok();
                }
                Content::Command(command)
            }
        };
        Self { log_id, content }
    }

    fn log_id_parts(&self) -> (&CommittedLeaderId, u64) {
        (&self.log_id.leader_id, self.log_id.index)
    }

    fn get_membership(&self) -> Option<RaftMembership> {
        match &self.content {
            Content::Membership(membership) => Some(membership.as_ref().clone()),
            Content::Blank | Content::Command(_) | Content::Unread => None,
        }
    }
}

const _: fn() = || {
    fn is_configuration<C: RaftTypeConfig>() {}
    is_configuration::<TypeConfig>();
};
