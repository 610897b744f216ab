//! Decides which batches a group's leader appends, and when.
//!
//! - **A batch needs room in the leader's window.** A grant reserves that room before a large batch
//!   is built (docs/internals/overload-control.md, "The leader's window").
//! - **A leader appends each batch once**, unless apply has suspended it or its predecessor. It
//!   drops duplicates, and rejects a batch that would leave a gap.

use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use roomcast_proto::command::{Command, command::Body};
use roomcast_proto::peer::{GrantRequest, GrantResponse};
use tokio::time::Instant;

use super::window::{Lane, LanePermit, Window};

/// How long a grant waits for its batch. A later batch counts as one without a grant.
const GRANT_LASTS: Duration = Duration::from_secs(1);

/// The fields of a `Batch` that identify it. Decoding them skips the operations.
#[derive(Clone, Copy, Message)]
pub(super) struct BatchId {
    #[prost(uint64, tag = "1")]
    pub(super) incarnation: u64,
    #[prost(uint64, tag = "2")]
    pub(super) sequence: u64,
}

impl BatchId {
    /// Returns `None` for a command that is not a batch.
    pub(super) fn of(command: &Bytes) -> Option<Self> {
        match Command::decode(command.clone()).ok()?.body? {
            Body::Batch(batch) => Self::decode(batch).ok(),
            _ => None,
        }
    }
}

/// How a batch relates to the leader's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sequence {
    /// It continues its producer's batches.
    Next,
    /// It is applied.
    Duplicate,
    /// The entry with this index has it. If apply suspends it there, it must be appended again.
    Appended(u64),
    /// An earlier batch is missing, so apply would reject it.
    Gap,
    /// The state does not know its producer, so apply has to decide.
    Unknown,
}

/// One group's grants, and its batches between append and apply.
#[derive(Debug)]
pub(super) struct GroupGrants {
    window: Arc<Window>,
    /// The batches without a grant.
    direct: Arc<Lane>,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    /// The term of `appended`. Another leader may have removed the entries of earlier terms.
    term: u64,
    /// In log order, with their indexes.
    appended: VecDeque<(u64, BatchId, Option<LanePermit>)>,
    grants: BTreeMap<u64, (Instant, LanePermit)>,
    last_grant: u64,
}

impl GroupGrants {
    pub(super) fn new(window: Arc<Window>) -> Self {
        Self {
            direct: window.direct_lane(),
            window,
            inner: Mutex::default(),
        }
    }

    /// Waits for room in the window, and holds it for a batch that is not built yet.
    pub(super) async fn grant(&self, request: &GrantRequest) -> GrantResponse {
        let (min, max) = (request.bytes_min as usize, request.bytes_max as usize);
        let permit = self.window.enter(&self.window.granted, min, max).await;
        let mut inner = self.inner.lock();
        inner.last_grant += 1;
        let (id, bytes) = (inner.last_grant, permit.bytes as u32);
        inner.grants.insert(id, (Instant::now(), permit));
        GrantResponse { id, bytes }
    }

    /// Takes the room that a grant holds.
    pub(super) fn redeem(&self, grant: u64) -> Option<LanePermit> {
        Some(self.inner.lock().grants.remove(&grant)?.1)
    }

    /// Waits for room for a batch without a grant.
    pub(super) async fn enter(&self, bytes: usize) -> LanePermit {
        self.window.enter(&self.direct, bytes, bytes).await
    }

    /// `last` is the producer's last finished batch in the state at the index `applied`. The caller
    /// must lead in `term`, and must have applied all earlier terms.
    pub(super) fn check(
        &self,
        term: u64,
        batch: BatchId,
        applied: u64,
        last: Option<u64>,
    ) -> Sequence {
        let mut inner = self.inner.lock();
        if inner.term < term {
            inner.term = term;
            inner.appended.clear();
        }
        let Some(mut next) = last.map(|last| last + 1) else {
            return Sequence::Unknown;
        };
        for &(index, it, _) in &inner.appended {
            if index > applied && (it.incarnation, it.sequence) == (batch.incarnation, next) {
                if next == batch.sequence {
                    return Sequence::Appended(index);
                }
                next += 1;
            }
        }
        match batch.sequence.cmp(&next) {
            Ordering::Less => Sequence::Duplicate,
            Ordering::Equal => Sequence::Next,
            Ordering::Greater => Sequence::Gap,
        }
    }

    /// Records that a batch was appended after [`Self::check`].
    pub(super) fn appended(&self, term: u64, index: u64, batch: BatchId, permit: LanePermit) {
        let mut inner = self.inner.lock();
        if inner.term == term {
            inner.appended.push_back((index, batch, Some(permit)));
        }
    }

    /// Releases the room of the entries up to the index `applied`.
    pub(super) fn release(&self, applied: u64) {
        let appended = &mut self.inner.lock().appended;
        let count = appended.partition_point(|it| it.0 <= applied);
        let permits = appended.drain(..count).filter_map(|it| it.2);
        permits.for_each(LanePermit::applied);
    }

    /// Releases the room of the grants whose batches have not arrived.
    pub(super) fn expire_grants(&self) {
        let grants = &mut self.inner.lock().grants;
        grants.retain(|_, (at, _)| at.elapsed() < GRANT_LASTS);
    }

    /// Leaves the window to the other groups. This node may still lead again in the same term.
    pub(super) fn step_down(&self) {
        let mut inner = self.inner.lock();
        inner.grants.clear();
        inner.appended.iter_mut().for_each(|it| it.2 = None);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use roomcast_proto::command::{Batch, Op};
    use roomcast_raft::Timings;

    use super::Sequence::{Appended, Duplicate, Gap, Next, Unknown};
    use super::*;
    use crate::propose::encode;

    fn admission() -> GroupGrants {
        GroupGrants::new(Window::new(&Timings::regional(), 0))
    }

    fn batch(sequence: u64) -> BatchId {
        let batch = Batch {
            incarnation: 7,
            sequence,
            ops: vec![Op::default()],
        };
        BatchId::of(&encode(Body::Batch(batch.encode_to_vec().into()))).unwrap()
    }

    #[tokio::test]
    async fn a_batch_is_appended_once_per_term() {
        let admission = admission();
        let check = |term, last| [1, 2, 3].map(|it| admission.check(term, batch(it), 9, last));
        assert_eq!(check(1, None), [Unknown; 3]);
        assert_eq!(check(1, Some(1)), [Duplicate, Next, Gap]);
        admission.appended(1, 10, batch(2), admission.enter(1).await);
        admission.release(9);
        admission.step_down();
        assert_eq!(check(1, Some(1)), [Duplicate, Appended(10), Next]);
        assert_eq!(check(3, Some(1)), [Duplicate, Next, Gap]);
        admission.appended(1, 10, batch(2), admission.enter(1).await);
        assert_eq!(check(3, Some(1)), [Duplicate, Next, Gap]);
    }

    #[tokio::test]
    async fn a_suspended_batch_and_its_successor_are_appended_again() {
        let admission = admission();
        let check = |applied| [1, 2].map(|it| admission.check(0, batch(it), applied, Some(0)));
        admission.appended(0, 10, batch(1), admission.enter(1).await);
        admission.appended(0, 11, batch(2), admission.enter(1).await);
        assert_eq!(check(9), [Appended(10), Appended(11)]);
        assert_eq!(check(10), [Next, Gap]);
        admission.appended(0, 12, batch(1), admission.enter(1).await);
        assert_eq!(check(10), [Appended(12), Next]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_grant_holds_its_room_until_it_is_applied_or_abandoned() {
        let admission = admission();
        let request = GrantRequest {
            bytes_min: 1 << 20,
            ..GrantRequest::default()
        };
        let grant = || admission.grant(&request).now_or_never();
        admission.appended(
            0,
            1,
            batch(1),
            admission.redeem(grant().unwrap().id).unwrap(),
        );
        admission.release(0);
        assert!(grant().is_none() && admission.enter(100).now_or_never().is_some());
        admission.release(1);
        assert!(grant().is_some() && grant().is_none());
        tokio::time::sleep(GRANT_LASTS).await;
        admission.expire_grants();
        assert!(grant().is_some());
        admission.step_down();
        assert!(grant().is_some());
    }
}
