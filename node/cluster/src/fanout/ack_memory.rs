//! Bounds the acknowledgements that wait for the other recipients of their request.
//!
//! They count in `requests`, and namespaces share half of that pool fairly. The other half stays
//! for uploads, which include further acknowledgements. An acknowledgement cannot wait, because the
//! memory is released only when its request ends. It is omitted instead.

use std::sync::Arc;

use roomcast_platform::limiter::table;
use roomcast_platform::memory::{Pool, Reservation};

/// An acknowledgement of this size is always kept. It costs about as much as listing its socket.
const FREE_BYTES_MAX: usize = 256;

/// The memory for the acknowledgements of all requests of a node.
#[derive(Debug, Clone)]
pub(crate) struct AckPools {
    requests: Arc<Pool>,
    shares: Arc<Pool>,
}

impl AckPools {
    pub(crate) fn new(requests: &Arc<Pool>) -> Self {
        Self {
            requests: Arc::clone(requests),
            shares: requests.derive(&table::ACKNOWLEDGEMENTS),
        }
    }

    pub(super) fn account(&self, namespace: &str) -> AckAccount {
        AckAccount {
            pools: self.clone(),
            namespace: namespace.into(),
            kept: Vec::new(),
        }
    }
}

/// The memory of one request's acknowledgements.
#[derive(Debug)]
pub(super) struct AckAccount {
    pools: AckPools,
    namespace: Box<str>,
    kept: Vec<[Reservation; 2]>,
}

impl AckAccount {
    /// Returns false if an acknowledgement of this size must be omitted.
    pub(super) fn admit(&mut self, bytes: usize) -> bool {
        if bytes <= FREE_BYTES_MAX {
            return true;
        }
        let Some(share) = self.pools.shares.try_reserve(&self.namespace, bytes) else {
            return false;
        };
        let memory = self.pools.requests.charge("acknowledgements", bytes);
        self.kept.push([share, memory]);
        true
    }
}
