//! Writes a fan-out's frames to idle connections without waking their session tasks.
//!
//! Most frames go to a connection that has nothing else queued and accepts them immediately. Waking
//! the session task for that one write would load it into the cache and poll its timers and its
//! read half. Instead, an idle task lends its connection to the outbox, and one batch writer task
//! writes to several sessions in a row. Anything that a connection does not accept immediately is
//! left to the session task.
//!
//! Batch writers start when the [`WriteScope`] is dropped, so each connection receives all frames
//! of that scope in one write. If one writer suffices, the scope's own task does its work, because
//! starting a task would wake another thread. In a very large room, writers start while the scope
//! is still open, so that the first recipients do not wait for the scan to reach the last.
//!
//! The batch writer and the connection's task never write at the same time. A batch writer holds
//! the outbox's lock while it writes, and it writes only as much as the connection accepts
//! immediately. It leaves the remainder, including a partly written frame, and all errors to the
//! connection's task.

use std::cell::RefCell;
use std::marker::PhantomData;

use super::session::SessionHandle;

/// Maximum sessions per batch writer. Each writer is a task, so the writes for a large room spread
/// over all threads and other tasks can run in between.
pub(crate) const SESSIONS_PER_WRITER_MAX: usize = 16;

/// Writers start early when this many sessions wait. A scan needs a few hundred microseconds for
/// them. Smaller rooms still get all events of a scope in one write.
pub(crate) const SESSIONS_PENDING_MAX: usize = 2048;

thread_local! {
    /// Sessions that wait for a batch writer. `None` outside a [`WriteScope`].
    static PENDING: RefCell<Option<Vec<SessionHandle>>> = const { RefCell::new(None) };
}

/// A guard that defers this thread's writes to idle connections until it is dropped. It is not
/// `Send`, so a task cannot hold it across an await.
#[derive(Debug)]
pub struct WriteScope(PhantomData<*const ()>);

impl WriteScope {
    /// Opens a scope. Must be called on the runtime that runs the sessions.
    pub fn begin() -> Self {
        PENDING.with_borrow_mut(|pending| {
            pending.get_or_insert_default();
        });
        Self(PhantomData)
    }
}

impl Drop for WriteScope {
    fn drop(&mut self) {
        write_all(PENDING.take().unwrap_or_default());
    }
}

/// Schedules a write to an idle connection. Outside a [`WriteScope`], wakes the session task.
pub(super) fn schedule(session: &SessionHandle) {
    PENDING.with_borrow_mut(|pending| match pending {
        Some(sessions) => {
            sessions.push(session.clone());
            if sessions.len() == SESSIONS_PENDING_MAX {
                spawn_writers(sessions.drain(..));
            }
        }
        None => session.outbox().wake_task(),
    });
}

/// Writes to the sessions in the calling task, or in new tasks if there are many.
pub(super) fn write_all(sessions: Vec<SessionHandle>) {
    match sessions.len() {
        ..=SESSIONS_PER_WRITER_MAX => sessions.iter().for_each(write),
        _ => spawn_writers(sessions.into_iter()),
    }
}

fn spawn_writers(mut sessions: impl ExactSizeIterator<Item = SessionHandle>) {
    while sessions.len() > 0 {
        let chunk: Vec<_> = sessions.by_ref().take(SESSIONS_PER_WRITER_MAX).collect();
        tokio::spawn(async move { chunk.iter().for_each(write) });
    }
}

fn write(session: &SessionHandle) {
    let outbox = session.outbox();
    if let Some(pacer) = &outbox.pacer
        && let period = pacer.period()
        && outbox.must_wait(period)
    {
        pacer.defer(session, period);
    } else if let Some(written) = outbox.write_lent() {
        session.counters().written(written.frames, written.bytes);
    }
}
