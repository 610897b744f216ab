//! Keeps the pages of the API's event streams within a pool.
//!
//! Only a read tells the size of a page. A large page that does not fit is dropped, and the stream
//! reads it again after the memory is granted. Small pages never wait.

use std::sync::Arc;

use roomcast_platform::memory::{Pool, Reservation};
use roomcast_types::limits::PAGE_BYTES_MAX;

/// A page of this size needs no reservation. It is small beside the cost of its connection.
const SMALL_PAGE_BYTES: usize = 8 * 1024;

/// The memory of one stream's page.
#[derive(Debug)]
pub(super) struct PageMemory {
    pool: Arc<Pool>,
    namespace: Arc<str>,
    held: Option<Reservation>,
    /// Whether the stream has waited for `held`. It then keeps a page of any size.
    is_granted: bool,
    /// The bytes to wait for before the next read.
    wanted: Option<usize>,
}

impl PageMemory {
    pub(super) fn new(pool: &Arc<Pool>, namespace: &Arc<str>) -> Self {
        Self {
            pool: Arc::clone(pool),
            namespace: Arc::clone(namespace),
            held: None,
            is_granted: false,
            wanted: None,
        }
    }

    /// Releases the previous page, and waits if the next one is probably large. Cancel safe.
    pub(super) async fn begin_page(&mut self) {
        (self.held, self.is_granted) = (None, false);
        if let Some(bytes) = self.wanted {
            self.held = Some(self.pool.reserve(&self.namespace, bytes).await);
            (self.is_granted, self.wanted) = (true, None);
        }
    }

    /// Counts the page as `bytes` so far. Returns false if it must be dropped.
    pub(super) fn grow_to(&mut self, bytes: usize) -> bool {
        if bytes <= SMALL_PAGE_BYTES {
            return true;
        }
        // A stream waits for a whole page, so that few pages can grow beyond their grant at once.
        let wanted = Some(bytes.max(PAGE_BYTES_MAX));
        match &mut self.held {
            Some(held) if self.is_granted => {
                held.resize(bytes.max(held.amount()));
                // The next page would probably be read in vain too.
                self.wanted = wanted;
            }
            held => {
                *held = None;
                *held = self.pool.try_reserve(&self.namespace, bytes);
                self.wanted = wanted.filter(|_| held.is_none());
            }
        }
        self.held.is_some()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use roomcast_platform::limiter::table;

    use super::*;

    #[tokio::test]
    async fn large_pages_take_turns_and_small_ones_never_wait() {
        let pool = Pool::new(&table::STREAM_PAGES, 1 << 20);
        let [mut first, mut second] = [(); 2].map(|()| PageMemory::new(&pool, &"/a".into()));
        assert!(first.grow_to(1 << 20));
        assert!(second.grow_to(SMALL_PAGE_BYTES));
        assert!(!second.grow_to(SMALL_PAGE_BYTES + 1));
        assert!(second.begin_page().now_or_never().is_none());

        first.begin_page().await;
        second.begin_page().await;
        assert!(second.grow_to(2 << 20), "a granted page has any size");
        assert_eq!(pool.used(), 2 << 20);

        second.begin_page().await;
        assert!(second.grow_to(100));
        second.begin_page().await;
        assert_eq!(pool.used(), 0, "an idle stream holds nothing");
    }
}
