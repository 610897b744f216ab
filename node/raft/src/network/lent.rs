//! Lends a stream to a gRPC call, and takes it back when the caller gives up the call.
//!
//! hyper keeps a request stream for as long as the peer keeps the call open, and stops polling it
//! while the peer does not read. openraft's stream of appends holds a lock while it reads the
//! log. A leader could therefore never start another stream to a follower that had hung.
//! A purge waits for that lock too, and blocks the group, so the lender finishes a begun read.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures_util::task::AtomicWaker;
use futures_util::{Stream, StreamExt, stream};
use parking_lot::Mutex;

/// Dropping this drops the lent stream, and ends the stream that the borrower has.
pub(super) struct Loan<S, T>(Arc<Shared<S, T>>);

struct Shared<S, T> {
    /// The stream, and its next item if the lender has already obtained it.
    stream: Mutex<Option<(S, Poll<Option<T>>)>>,
    borrower: AtomicWaker,
}

pub(super) fn lend<S: Stream<Item = T> + Unpin, T>(
    stream: S,
) -> (Loan<S, T>, impl Stream<Item = T>) {
    let shared = Arc::new(Shared {
        stream: Mutex::new(Some((stream, Poll::Pending))),
        borrower: AtomicWaker::new(),
    });
    let loan = Loan(Arc::clone(&shared));
    let borrowed = stream::poll_fn(move |cx| {
        shared.borrower.register(cx.waker());
        match shared.stream.lock().as_mut() {
            Some((stream, Poll::Pending)) => stream.poll_next_unpin(cx),
            Some((_, next)) => std::mem::replace(next, Poll::Pending),
            None => Poll::Ready(None),
        }
    });
    (loan, borrowed)
}

impl<S: Stream<Item = T> + Unpin, T> Loan<S, T> {
    /// Lets the stream work towards its next item, even if the borrower does not poll it. The
    /// stream must be fused.
    pub(super) fn advance(&self) {
        if let Some((stream, next @ Poll::Pending)) = self.0.stream.lock().as_mut() {
            *next = stream.poll_next_unpin(&mut Context::from_waker(Waker::noop()));
        }
        // The borrower has to register its own waker again.
        self.0.borrower.wake();
    }
}

impl<S, T> Drop for Loan<S, T> {
    fn drop(&mut self) {
        self.0.stream.lock().take();
        self.0.borrower.wake();
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;
    use tokio_stream::wrappers::ReceiverStream;

    use super::*;

    #[tokio::test]
    async fn the_lender_reads_one_item_ahead_and_the_borrower_misses_none() {
        let read = std::cell::Cell::new(0);
        let (loan, borrowed) = lend(stream::iter(1..=3).inspect(|item| read.set(*item)));
        loan.advance();
        loan.advance();
        assert_eq!(read.get(), 1);
        assert_eq!(borrowed.collect::<Vec<u8>>().await, [1, 2, 3]);
    }

    #[tokio::test]
    async fn dropping_the_loan_drops_the_stream_and_ends_the_borrowed_stream() {
        let (sender, receiver) = mpsc::channel(1);
        let (loan, borrowed) = lend(ReceiverStream::new(receiver));
        let borrower = tokio::spawn(borrowed.collect::<Vec<u8>>());
        sender.send(7).await.unwrap();
        drop(sender.reserve().await.unwrap());
        drop(loan);
        assert!(sender.is_closed(), "the borrower has not run since");
        assert_eq!(borrower.await.unwrap(), [7]);
    }
}
