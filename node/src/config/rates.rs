//! Rate limits on this node, per connection, address, identity and namespace.

use roomcast_platform::rates::Rate;
use roomcast_types::limits;

/// The client addresses that the per-address limits apply to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CountedAddresses {
    /// Public addresses only. A private address may be a load balancer that all clients share.
    Public,
    /// All addresses.
    All,
}

impl CountedAddresses {
    pub(super) const NAMES: [(&str, Self); 2] = [("public", Self::Public), ("all", Self::All)];
}

/// The rate at which one connection is read.
pub(super) fn of_connection(per_second: u64) -> Rate {
    Rate::per_second(per_second).at_once(limits::INTAKE_BURST)
}
