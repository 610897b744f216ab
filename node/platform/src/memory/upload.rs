//! Reserves memory for a client's large message, within the share of its user.
//!
//! An upload reserves its announced size, and keeps it for seconds if it stalls. Two rules keep
//! that from delaying other users. A user holds at most an eighth of the pool, or one upload.
//! Uploads that a healthy connection transfers at once do not queue behind larger ones.
//!
//! A connection that waits holds what it has read so far. All connections can begin an upload at
//! once, so only as many may wait as the process's free memory covers.

use std::pin::pin;

use futures_util::FutureExt;
use roomcast_types::limits::{
    BURST_BYTES, PAUSED_UPLOAD_BYTES, UPLOAD_UNITS, UPLOAD_UNITS_PER_USER,
};

use super::{Memory, Pace, Reservation};
use crate::limiter::{Permit, User};

/// The owner of the medium uploads in a full pool, which they may exceed by an eighth. Each
/// namespace's first large upload is admitted, so a few namespaces can fill the pool.
const OVERDRAFT: &str = "medium uploads in a full pool";

/// The memory and the progress of one upload.
#[derive(Debug)]
pub struct UploadGrant {
    /// The bytes in the pool `requests`.
    pub reservation: Reservation,
    /// The upload's progress since it got the memory.
    pub pace: Pace,
    share: Option<Permit<User>>,
}

/// The node has no memory for an upload, or for the buffers that would wait with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UploadRejected;

impl Memory {
    /// Waits for the memory of an upload, of which `received` of at most `expected` bytes have
    /// arrived. `owner` is usually a namespace. Cancel safe.
    ///
    /// # Errors
    /// The upload would have to wait, and there is no memory for that. Close its connection.
    pub async fn reserve_upload(
        &self,
        owner: &str,
        user: Option<User>,
        received: usize,
        expected: usize,
    ) -> Result<UploadGrant, UploadRejected> {
        let mut granting = pin!(self.grant_upload(owner, user, received, expected));
        if let Some(grant) = granting.as_mut().now_or_never() {
            return Ok(grant);
        }
        let paused = self.paused_uploads.try_reserve(owner, PAUSED_UPLOAD_BYTES);
        let _paused = paused.ok_or(UploadRejected)?;
        Ok(granting.await)
    }

    async fn grant_upload(
        &self,
        owner: &str,
        user: Option<User>,
        received: usize,
        expected: usize,
    ) -> UploadGrant {
        let unit = (self.requests.capacity() / UPLOAD_UNITS).max(1);
        let units = expected.div_ceil(unit).min(UPLOAD_UNITS_PER_USER);
        let share = match user {
            Some(user) => Some(self.uploads.reserve(&user, units).await),
            None => None,
        };
        let pool = &self.requests;
        let reservation = if expected > BURST_BYTES {
            pool.reserve(owner, expected).await
        } else if pool.free() == 0 && pool.held_by(OVERDRAFT) < pool.capacity() / 8 {
            pool.charge(OVERDRAFT, expected)
        } else {
            let owner = format!("{owner} (medium uploads)");
            pool.reserve(&owner, expected).await
        };
        UploadGrant {
            reservation,
            pace: Pace::starting_at(received),
            share,
        }
    }

    /// Whether [`Self::is_upload_in_the_way`] can hold for any upload.
    #[must_use]
    pub fn are_uploads_contended(&self) -> bool {
        self.requests.is_scarce() || self.uploads.has_waiting_owner()
    }

    /// Whether other work needs an upload's memory, or its user's share.
    #[must_use]
    pub fn is_upload_in_the_way(&self, upload: &UploadGrant) -> bool {
        let is_awaited = |share: &Permit<User>| self.uploads.has_waited(share.owner());
        upload.share.as_ref().is_some_and(is_awaited) || self.requests.is_scarce()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::Backstop;

    const LARGE: usize = 1_000_000;

    /// Starts a large upload for each user. Returns the granted ones, and the waiting ones.
    fn start(
        memory: &Memory,
        users: impl Iterator<Item = u64>,
    ) -> (Vec<UploadGrant>, Vec<impl Future<Output = UploadGrant>>) {
        let (mut granted, mut waiting) = (Vec::new(), Vec::new());
        for user in users {
            let mut upload = Box::pin(memory.grant_upload("/a", Some(User(user)), 0, LARGE));
            match (&mut upload).now_or_never() {
                Some(grant) => granted.push(grant),
                None => waiting.push(upload),
            }
        }
        (granted, waiting)
    }

    #[tokio::test]
    async fn the_stalled_uploads_of_one_user_delay_no_other_user() {
        for (mebibytes, share) in [(128, 1), (512, 3)] {
            let memory = Memory::new(mebibytes << 20, true);
            let (stalled, _waiting) = start(&memory, std::iter::repeat_n(1, 200));
            assert_eq!(stalled.len(), share);
            let (other, _) = start(&memory, std::iter::once(2));
            assert!(memory.are_uploads_contended() && memory.is_upload_in_the_way(&stalled[0]));
            assert!(!memory.is_upload_in_the_way(&other[0]));
        }
    }

    #[tokio::test]
    async fn uploads_wait_only_while_the_free_memory_covers_their_buffers() {
        const LIMIT: u64 = 256 << 20;
        let memory = Memory::new(LIMIT, false);
        let _full = memory.requests.charge("/a", memory.requests.capacity());
        let (mut backstop, mut waiting) = (Backstop::new(&memory), Vec::new());
        let resident = |waiting: usize| LIMIT / 2 + (waiting * PAUSED_UPLOAD_BYTES) as u64;
        for number in 0..6_000 {
            if number % 1_000 == 0 {
                backstop.adjust(resident(waiting.len()), LIMIT);
            }
            let mut upload = Box::pin(memory.reserve_upload("/a", None, 0, LARGE));
            if (&mut upload).now_or_never().is_none() {
                waiting.push(upload);
            }
        }
        assert!((LIMIT / 4 * 3..LIMIT / 8 * 7).contains(&resident(waiting.len())));
        let quiet = memory.reserve_upload("/b", None, 0, LARGE).now_or_never();
        assert!(quiet.is_none(), "another namespace's upload may wait");
        drop(waiting);
        assert_eq!(memory.paused_uploads.used(), 0);
    }

    #[tokio::test]
    async fn the_large_uploads_of_many_users_delay_no_medium_upload() {
        let memory = Memory::new(512 << 20, true);
        let (_stalled, waiting) = start(&memory, 0..200);
        assert!(!waiting.is_empty());
        let medium = memory.grant_upload("/a", Some(User(200)), 0, 20_000);
        assert!(medium.now_or_never().is_some());
    }

    #[tokio::test]
    async fn the_large_uploads_of_many_namespaces_delay_no_medium_upload() {
        let memory = Memory::new(128 << 20, true);
        let upload = |owner: usize, bytes| {
            let owner = format!("/{owner}");
            memory.grant_upload(&owner, None, 0, bytes).now_or_never()
        };
        let _stalled = Vec::from_iter((0..20).map(|owner| upload(owner, LARGE)));
        assert_eq!(memory.requests.free(), 0);
        let medium = Vec::from_iter((20..200).map_while(|owner| upload(owner, BURST_BYTES)));
        assert_eq!(medium.len(), memory.requests.capacity() / 8 / BURST_BYTES);
    }
}
