//! Writes what a fan-out has for idle connections, without waking their sessions' tasks.
//!
//! Most frames are for a connection that has nothing else to write and takes them at once. Its task
//! would be fetched from memory, and look at its timers and its reading half, for this one write.
//! So a task that waits lends its connection to the outbox, and a courier writes for several
//! sessions in a row. What a connection does not take at once is left to its task.
//!
//! Couriers leave when the [`Gathering`] ends, so all that a connection gets in it is one write.

use std::cell::RefCell;
use std::marker::PhantomData;

use super::session::SessionHandle;

/// Sessions of one courier. Each is a task, so the writes of a large room spread over all threads,
/// and other tasks get their turn in between.
const COURIER_SESSIONS_MAX: usize = 16;

thread_local! {
    /// Sessions that wait for a courier, while this thread gathers them.
    static GATHERED: RefCell<Option<Vec<SessionHandle>>> = const { RefCell::new(None) };
}

/// While it lives, what its thread pushes to idle connections waits for its end. It belongs to that
/// thread, so no task can hold it while it waits.
#[derive(Debug)]
pub struct Gathering(PhantomData<*const ()>);

impl Gathering {
    /// On the runtime of the sessions.
    pub fn begin() -> Self {
        GATHERED.with_borrow_mut(|gathered| {
            gathered.get_or_insert_default();
        });
        Self(PhantomData)
    }
}

impl Drop for Gathering {
    fn drop(&mut self) {
        let mut sessions = GATHERED.take().unwrap_or_default().into_iter();
        while sessions.len() > 0 {
            let round: Vec<_> = sessions.by_ref().take(COURIER_SESSIONS_MAX).collect();
            tokio::spawn(async move { round.iter().for_each(write) });
        }
    }
}

/// An idle connection has something to write: a courier does it, or its task if nobody gathers.
pub(super) fn call(session: &SessionHandle) {
    GATHERED.with_borrow_mut(|gathered| match gathered {
        Some(sessions) => sessions.push(session.clone()),
        None => session.outbox().wake_task(),
    });
}

fn write(session: &SessionHandle) {
    if let Some(written) = session.outbox().write_lent() {
        session.counters().written(written.frames, written.bytes);
    }
}
