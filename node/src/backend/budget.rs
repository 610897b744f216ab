//! Limits the bytes of the large messages that wait in one direction of a stream. Each stream has
//! its own budgets, so a backend or node that does not read takes nothing from the other streams.
//!
//! A backend's stream or tunnel queues 1/512 of the memory limit in each direction, or one larger
//! message. Messages of up to 8 KiB do not count. Each tunnel has its own budget for replies. A
//! tunnel that has no room for a reply for 3 s is closed. The packets of channels have a second
//! budget of that size. Packets without room are dropped, and the backend repeats them. The waiting
//! calls of other nodes draw on `requests`, or fail as `overloaded`. An event between backends
//! pauses the tunnel instead.

use std::sync::Arc;

use roomcast_platform::memory::{Memory, Pool, Reservation};
use roomcast_proto::api::to_backend;
use roomcast_types::limits;
use tokio::sync::{Mutex, MutexGuard, OwnedSemaphorePermit, Semaphore};

use super::call_table::OpenError;

/// A queued message's part of a budget. A small message needs none.
pub(super) type Held = Option<OwnedSemaphorePermit>;

/// Bytes for queued messages. A message that exceeds them is queued alone.
#[derive(Debug)]
pub(super) struct StreamBudget {
    capacity: usize,
    /// One permit per byte. It is never closed.
    free: Arc<Semaphore>,
    order: Mutex<()>,
}

impl StreamBudget {
    pub(super) fn new(memory: &Memory) -> Self {
        let capacity = (memory.limit() / 512).min(u32::MAX as usize / 8);
        Self {
            capacity,
            free: Arc::new(Semaphore::new(capacity)),
            order: Mutex::new(()),
        }
    }

    /// Waits until a message of this size may be queued. Cancel safe.
    pub(super) async fn take(&self, bytes: usize) -> Held {
        if bytes <= limits::UPLOAD_ALLOWANCE_BYTES {
            return None;
        }
        let permits = bytes.min(self.capacity) as u32;
        Arc::clone(&self.free)
            .acquire_many_owned(permits)
            .await
            .ok()
    }

    /// Like [`Self::take`]. The caller holds the guard until it has queued the call, so that a
    /// small event between backends does not overtake a large one.
    pub(super) async fn take_for_call(
        &self,
        call: &to_backend::Message,
    ) -> (Held, Option<MutexGuard<'_, ()>>) {
        let turn = match call {
            to_backend::Message::BackendEvent(_) => Some(self.order.lock().await),
            _ => None,
        };
        (self.take(call.encoded_len()).await, turn)
    }
}

/// Reserves the bytes of calls that no client of this node has reserved.
pub(super) fn reserve_calls(
    requests: &Arc<Pool>,
    bytes: usize,
) -> Result<Option<Reservation>, OpenError> {
    if bytes <= limits::UPLOAD_ALLOWANCE_BYTES {
        return Ok(None);
    }
    let reserved = requests.try_reserve("calls to backends", bytes);
    reserved.map(Some).ok_or(OpenError::Overloaded)
}
