//! Tracks this node's in-flight batches and the completions of their operations.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use roomcast_types::ids::Incarnation;
use tokio::sync::Notify;

use super::completion::Completion;
use super::result::OperationError;

/// Marks the time between two incarnations. It is never used for a real one.
const NO_INCARNATION: Incarnation = 0;

/// The in-flight batches. The proposer adds them, and the fan-out completes them in log order.
#[derive(Debug, Default)]
pub(crate) struct PendingBatches {
    inner: Mutex<Inner>,
    /// Wakes the proposer after a change that it must act on.
    pub(crate) changed: Notify,
}

#[derive(Debug, Default)]
struct Inner {
    incarnation: Incarnation,
    registered: bool,
    /// Whether the proposer holds operations that are in no batch yet.
    has_queued: bool,
    /// Whether a suspension requires the oldest batch to be sent again.
    must_resend: bool,
    batches: BTreeMap<u64, Batch>,
}

#[derive(Debug, Default)]
struct Batch {
    completions: Vec<Completion>,
    open: usize,
    /// Whether an entry has applied a part of the batch.
    is_begun: bool,
}

impl PendingBatches {
    /// Starts a new incarnation. Returns the completions of the old one, which the caller must
    /// fail.
    pub(crate) fn begin(&self, incarnation: Incarnation) -> Vec<Completion> {
        let mut inner = self.inner.lock();
        inner.incarnation = incarnation;
        inner.registered = false;
        inner.has_queued = false;
        inner.must_resend = false;
        let left = std::mem::take(&mut inner.batches);
        left.into_values()
            .flat_map(|batch| batch.completions)
            .collect()
    }

    pub(crate) fn incarnation(&self) -> Incarnation {
        self.inner.lock().incarnation
    }

    pub(crate) fn is_registered(&self) -> bool {
        self.inner.lock().registered
    }

    pub(crate) fn add(&self, sequence: u64, completions: Vec<Completion>) {
        let open = completions.len();
        self.inner.lock().batches.insert(
            sequence,
            Batch {
                completions,
                open,
                ..Batch::default()
            },
        );
    }

    pub(crate) fn set_has_queued(&self, has_queued: bool) {
        self.inner.lock().has_queued = has_queued;
    }

    /// Whether any batch is still in flight, or any operation waits for its batch.
    pub(crate) fn is_busy(&self) -> bool {
        let inner = self.inner.lock();
        inner.has_queued || !inner.batches.is_empty()
    }

    /// Whether this batch is still in flight.
    pub(crate) fn contains(&self, sequence: u64) -> bool {
        self.inner.lock().batches.contains_key(&sequence)
    }

    /// Takes the completion of an operation that the fan-out has reached.
    pub(crate) fn take(&self, incarnation: Incarnation, sequence: u64, op: u32) -> Completion {
        let mut inner = self.inner.lock();
        if inner.incarnation != incarnation {
            return Completion::Nothing;
        }
        let Some(batch) = inner.batches.get_mut(&sequence) else {
            return Completion::Nothing;
        };
        let slot = batch.completions.get_mut(op as usize);
        let completion = slot.map_or(Completion::Nothing, |slot| {
            std::mem::replace(slot, Completion::Nothing)
        });
        batch.open = batch.open.saturating_sub(1);
        if batch.open == 0 {
            // While this batch was suspended, apply has rejected the next one.
            inner.must_resend = batch.is_begun;
            inner.batches.remove(&sequence);
            self.changed.notify_one();
        }
        completion
    }

    /// Records that an entry has applied only a part of the oldest batch.
    pub(crate) fn suspend(&self, incarnation: Incarnation) {
        let mut inner = self.inner.lock();
        if inner.incarnation == incarnation
            && let Some(batch) = inner.batches.values_mut().next()
        {
            batch.is_begun = true;
            inner.must_resend = true;
            self.changed.notify_one();
        }
    }

    /// Whether only a part of the oldest batch is applied.
    pub(crate) fn is_suspended(&self) -> bool {
        let inner = self.inner.lock();
        inner.batches.values().next().is_some_and(|it| it.is_begun)
    }

    /// Whether the oldest batch must be sent again, because it or its predecessor was suspended.
    pub(crate) fn take_resend(&self) -> bool {
        std::mem::take(&mut self.inner.lock().must_resend)
    }

    /// Fails a batch's overdue callbacks with an unknown outcome. The batch stays in flight.
    /// Attaches are kept: the connection has its own timeout, and a socket that is attached after
    /// that is immediately marked as disconnected.
    pub(crate) fn give_up(&self, sequence: u64, is_overdue: impl Fn(usize) -> bool) {
        let completions: Vec<Completion> = {
            let mut inner = self.inner.lock();
            let Some(batch) = inner.batches.get_mut(&sequence) else {
                return;
            };
            let calls = batch
                .completions
                .iter_mut()
                .enumerate()
                .filter(|(op, it)| is_overdue(*op) && matches!(it, Completion::Call(_)));
            calls
                .map(|(_, slot)| std::mem::replace(slot, Completion::Nothing))
                .collect()
        };
        for completion in completions {
            completion.fail(OperationError::UnknownOutcome);
        }
    }

    /// Records that the fan-out saw this node's registration. Returns true the first time.
    pub(crate) fn registered(&self, incarnation: Incarnation) -> bool {
        let mut inner = self.inner.lock();
        if inner.incarnation != incarnation || inner.registered {
            return false;
        }
        inner.registered = true;
        self.changed.notify_one();
        true
    }

    /// Ends the incarnation, if it is the current one, and fails its pending operations. They were
    /// certainly not applied if this node saw every entry up to the end, unless their batch was
    /// suspended.
    pub(crate) fn end(&self, incarnation: Incarnation, failure: OperationError) -> bool {
        let left = {
            let mut inner = self.inner.lock();
            if inner.incarnation != incarnation {
                return false;
            }
            // A duplicate registration must not revive it before the proposer has noticed the end.
            inner.incarnation = NO_INCARNATION;
            inner.registered = false;
            std::mem::take(&mut inner.batches)
        };
        for batch in left.into_values() {
            let failure = match batch.is_begun {
                true => OperationError::UnknownOutcome,
                false => failure,
            };
            batch
                .completions
                .into_iter()
                .for_each(|it| it.fail(failure));
        }
        self.changed.notify_one();
        true
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use roomcast_types::ids::Pid;
    use tokio::sync::oneshot;

    use super::*;
    use crate::propose::completion::{Attach, Attached, Opening};
    use crate::propose::result::OperationResult;
    use crate::testing::session;

    type Outcomes = Arc<Mutex<Vec<(&'static str, OperationResult)>>>;

    fn call(name: &'static str, outcomes: &Outcomes) -> Completion {
        let outcomes = Arc::clone(outcomes);
        Completion::Call(Box::new(move |outcome, _| {
            outcomes.lock().push((name, outcome))
        }))
    }

    fn attach() -> (Completion, oneshot::Receiver<Attached>) {
        let (reply, attached) = oneshot::channel();
        let attach = Attach {
            has_policy: false,
            meta: None,
            session: session(1),
            namespace: "/".into(),
            identity: None,
            recoverable: true,
            pid: Pid([1; 16]),
            id: None,
            opening: Opening::Connect {
                is_gated: false,
                resume_rejection: None,
                has_marker: false,
                names_rooms: false,
                joins_rooms: false,
                is_subscriber: false,
            },
            reply,
            resumable: true,
        };
        (Completion::Attach(Box::new(attach)), attached)
    }

    fn registered(incarnation: Incarnation) -> PendingBatches {
        let pending = PendingBatches::default();
        assert!(pending.begin(incarnation).is_empty());
        pending.registered(incarnation);
        pending
    }

    /// Takes a completion and runs it if it is a callback.
    fn run(completion: Completion) -> bool {
        match completion {
            call @ Completion::Call(_) => call.fail(OperationError::Gone),
            Completion::Attach(_) | Completion::Nothing => return false,
        }
        true
    }

    #[test]
    fn an_operation_is_completed_once_and_a_repeat_finds_nothing() {
        let (pending, outcomes) = (registered(7), Outcomes::default());
        pending.add(1, vec![call("a", &outcomes), call("b", &outcomes)]);
        assert!(run(pending.take(7, 1, 0)) && pending.contains(1));
        assert!(run(pending.take(7, 1, 1)) && !pending.contains(1) && !pending.is_busy());
        for op in 0..3 {
            assert!(!run(pending.take(7, 1, op)), "{op}");
        }
        assert_eq!(outcomes.lock().len(), 2);
    }

    #[test]
    fn an_operation_of_another_incarnation_completes_no_pending_call() {
        let (pending, outcomes) = (registered(7), Outcomes::default());
        pending.add(1, vec![call("a", &outcomes)]);
        assert!(!run(pending.take(6, 1, 0)) && pending.contains(1));
        assert!(!pending.end(6, OperationError::Unavailable) && pending.is_registered());
        pending.registered(6);
        assert!(outcomes.lock().is_empty());
    }

    #[test]
    fn the_registration_of_an_older_incarnation_is_ignored() {
        let pending = registered(7);
        pending.begin(8);
        pending.registered(7);
        assert!(!pending.is_registered());
        pending.registered(8);
        assert!(pending.is_registered());
    }

    #[test]
    fn giving_up_notifies_the_callers_and_keeps_the_batch_and_its_attaches() {
        let (pending, outcomes) = (registered(7), Outcomes::default());
        let (attach, mut attached) = attach();
        pending.add(1, vec![call("a", &outcomes), attach]);
        pending.give_up(1, |_| true);
        pending.give_up(1, |_| true);
        pending.give_up(2, |_| true);
        let unknown = Err(OperationError::UnknownOutcome);
        assert_eq!(*outcomes.lock(), [("a", unknown)]);
        assert!(attached.try_recv().is_err(), "not answered");
        assert!(pending.contains(1), "the batch goes on");
        assert!(!run(pending.take(7, 1, 0)));
        assert!(matches!(pending.take(7, 1, 1), Completion::Attach(_)));
        assert!(!pending.is_busy());
    }

    #[test]
    fn after_a_detach_the_outcome_of_a_suspended_batch_is_unknown() {
        let (pending, outcomes) = (registered(7), Outcomes::default());
        pending.add(1, vec![call("a", &outcomes)]);
        pending.suspend(7);
        pending.end(7, OperationError::Unavailable);
        assert_eq!(
            *outcomes.lock(),
            [("a", Err(OperationError::UnknownOutcome))]
        );
    }

    #[test]
    fn after_a_detach_in_flight_operations_fail_as_not_applied() {
        let (pending, outcomes) = (registered(7), Outcomes::default());
        let (attach, mut attached) = attach();
        pending.add(1, vec![call("a", &outcomes), attach]);
        pending.add(2, vec![call("b", &outcomes)]);
        run(pending.take(7, 1, 0));
        assert!(
            pending.end(7, OperationError::Unavailable)
                && !pending.is_registered()
                && !pending.is_busy()
        );
        assert_eq!(
            outcomes.lock()[1..],
            [("b", Err(OperationError::Unavailable))]
        );
        let attached = attached.try_recv().unwrap();
        assert!(matches!(
            attached,
            Attached::Failed(OperationError::Unavailable)
        ));
    }

    #[test]
    fn a_new_incarnation_returns_the_pending_operations_of_the_old_one() {
        let (pending, outcomes) = (registered(7), Outcomes::default());
        pending.add(1, vec![call("a", &outcomes)]);
        assert_eq!(pending.begin(8).len(), 1);
        assert!(!pending.is_busy() && !pending.is_registered() && pending.incarnation() == 8);
    }
}
