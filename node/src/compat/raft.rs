//! The released items of `roomcast::raft`.

pub use roomcast_raft::{
    BackendStream, BackendsStream, Backfilled, ChangeError, Committed, Config, Consensus,
    ENTRY_BYTES_MAX, FatalHook, FrozenState, GroupStatus, MemberTls, Outside, PeerAddress,
    PeerContact, PeerHandler, ProposeError, ProposeStream, ReadError, RestoreError, SnapshotError,
    StartError, StateMachine, Timings, UpgradeStream, Waits, exit_process, gateway_id,
    stored_groups,
};
pub use roomcast_types::limits::PEER_MESSAGE_BYTES_MAX as MESSAGE_BYTES_MAX;
