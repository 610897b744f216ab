//! Sessions that are gone and still asked for. .NET's client on polling does not look at the status
//! of an answer: told that its session is unknown, it asks again without a pause, for ever. Only a
//! connection that breaks makes it come back.

use std::collections::VecDeque;

use parking_lot::Mutex;

use roomcast_core::limits;
use roomcast_engine::Sid;

/// On an answer: it is not to be sent, and its connection ends.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("a session that is gone is asked for again and again")]
pub(super) struct Cut;

/// The sessions that were asked for last, and how often.
#[derive(Debug, Default)]
pub(super) struct Lost(Mutex<VecDeque<(Sid, u32)>>);

impl Lost {
    /// A session that is not there was asked for. Answers whether its client does not hear that.
    pub(super) fn asked(&self, sid: Sid) -> bool {
        let mut lost = self.0.lock();
        if let Some((_, asked)) = lost.iter_mut().find(|(known, _)| *known == sid) {
            *asked += 1;
            return *asked > limits::UNKNOWN_SID_ANSWERS_MAX;
        }
        if lost.len() == limits::UNKNOWN_SIDS_MAX {
            lost.pop_front();
        }
        lost.push_back((sid, 1));
        false
    }
}
