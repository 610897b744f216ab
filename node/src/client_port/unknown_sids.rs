//! Detects clients that keep polling a session that no longer exists.
//!
//! The .NET polling client ignores the response status. After an "unknown session" error it polls
//! again immediately, forever. It reconnects only if the connection breaks.

use std::collections::VecDeque;

use parking_lot::Mutex;
use roomcast_core::limits;
use roomcast_engine::Sid;

/// A response extension that closes the connection instead of sending the response.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("client keeps polling an unknown session")]
pub(super) struct DropConnection;

/// The most recently requested unknown sids, with their request counts.
#[derive(Debug, Default)]
pub(super) struct UnknownSids(Mutex<VecDeque<(Sid, u32)>>);

impl UnknownSids {
    /// Counts a request for an unknown sid. Returns true if the client keeps ignoring the error.
    pub(super) fn record_request(&self, sid: Sid) -> bool {
        let mut sids = self.0.lock();
        if let Some((_, count)) = sids.iter_mut().find(|(known, _)| *known == sid) {
            *count += 1;
            return *count > limits::UNKNOWN_SID_ANSWERS_MAX;
        }
        if sids.len() == limits::UNKNOWN_SIDS_MAX {
            sids.pop_front();
        }
        sids.push_back((sid, 1));
        false
    }
}
