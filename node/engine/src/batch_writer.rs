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
//! starting a task would wake another thread.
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
        let sessions = PENDING.take().unwrap_or_default();
        if sessions.len() <= SESSIONS_PER_WRITER_MAX {
            return sessions.iter().for_each(write);
        }
        let mut sessions = sessions.into_iter();
        while sessions.len() > 0 {
            let chunk: Vec<_> = sessions.by_ref().take(SESSIONS_PER_WRITER_MAX).collect();
            tokio::spawn(async move { chunk.iter().for_each(write) });
        }
    }
}

/// Schedules a write to an idle connection. Outside a [`WriteScope`], wakes the session task.
pub(super) fn schedule(session: &SessionHandle) {
    PENDING.with_borrow_mut(|pending| match pending {
        Some(sessions) => sessions.push(session.clone()),
        None => session.outbox().wake_task(),
    });
}

fn write(session: &SessionHandle) {
    if let Some(written) = session.outbox().write_lent() {
        session.counters().written(written.frames, written.bytes);
    }
}
