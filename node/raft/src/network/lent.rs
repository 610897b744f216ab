//! Lends a stream to a gRPC call, and takes it back when the caller gives up the call.
//!
//! hyper keeps a request stream for as long as the peer keeps the call open, and stops polling it
//! while the peer does not read. openraft's stream of appends holds a lock while it reads the
//! log. A leader could therefore never start another stream to a follower that had hung.
//! If openraft closes such a stream, a purge blocks the group until the append times out.

use std::sync::Arc;
use std::task::Poll;

use futures_util::task::AtomicWaker;
use futures_util::{Stream, StreamExt, stream};
use parking_lot::Mutex;

/// Dropping this drops the lent stream, and ends the stream that the borrower has.
pub(super) struct Loan<S>(Arc<Shared<S>>);

struct Shared<S> {
    stream: Mutex<Option<S>>,
    borrower: AtomicWaker,
}

pub(super) fn lend<S: Stream + Unpin>(stream: S) -> (Loan<S>, impl Stream<Item = S::Item>) {
    let shared = Arc::new(Shared {
        stream: Mutex::new(Some(stream)),
        borrower: AtomicWaker::new(),
    });
    let loan = Loan(Arc::clone(&shared));
    let borrowed = stream::poll_fn(move |cx| {
        shared.borrower.register(cx.waker());
        match shared.stream.lock().as_mut() {
            Some(stream) => stream.poll_next_unpin(cx),
            None => Poll::Ready(None),
        }
    });
    (loan, borrowed)
}

impl<S> Drop for Loan<S> {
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
