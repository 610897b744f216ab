//! Carries a read to another node, and its result back.
//!
//! A replica sends empty pieces while a read is queued or running. The reader leaves only a replica
//! that is silent, so a busy replica's work is not repeated at the next one.
//!
//! Reads and queries share a connection that carries nothing else. A read is cancelled on both
//! nodes when its socket or request ends.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt, stream};
use parking_lot::Mutex;
use roomcast_platform::edge;
use roomcast_proto::peer::Piece;
use roomcast_raft::peers::PieceStream;
use roomcast_types::ids::NodeId;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Response, Status};

use super::shared::Shared;

/// How long a replica may be silent before a reader asks the next one.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(2);
/// The interval of the empty pieces.
const KEEPALIVE_EVERY: Duration = Duration::from_millis(500);
/// Bytes of one piece of a result. Small pieces show progress on a slow link.
const PIECE_BYTES: usize = 16 * 1024;

/// Why a read of the state or of events has no result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ReadFailure {
    /// This node lacks the data, and no replica has supplied it.
    #[error("no member that has the requested data responds to this node")]
    Unavailable,
    /// The read has waited too long for its turn.
    #[error("too many reads are waiting on this node or on a member")]
    Overloaded,
}

/// How long a read waits for its turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wait {
    /// Until a deadline, because the caller can be told to retry.
    Limited,
    /// Until the read is dropped.
    Unlimited,
}

impl Wait {
    pub(crate) async fn for_turn<T>(
        self,
        limit: Duration,
        turn: impl Future<Output = T>,
    ) -> Result<T, ReadFailure> {
        match self {
            Self::Limited => timeout(limit, turn).await.or(Err(ReadFailure::Overloaded)),
            Self::Unlimited => Ok(turn.await),
        }
    }
}

/// Runs a read in a task, which ends when the handle is dropped. A stream is not polled while its
/// consumer does not read, and it must hold no turn and no memory of a pool meanwhile.
pub(super) fn in_task<T: Send + 'static>(
    read: impl Future<Output = T> + Send + 'static,
) -> AbortOnDropHandle<T> {
    AbortOnDropHandle::new(edge::spawn(read))
}

/// Receives the results of a group's reads. It knows when each replica last sent a piece of any.
#[derive(Debug, Default)]
pub(super) struct Receiver(Shared<NodeId, Mutex<Option<Instant>>>);

impl Receiver {
    /// Assembles the response to a call, unless the replica is silent for `silence_max`.
    pub(super) async fn receive<S: Stream<Item = Result<Piece, Status>> + Unpin>(
        &self,
        node: NodeId,
        silence_max: Duration,
        call: impl Future<Output = Result<Response<S>, Status>>,
    ) -> Result<Bytes, Status> {
        let heard = self.0.hold(node);
        let mut response = std::pin::pin!(async {
            let mut pieces = call.await?.into_inner();
            let (mut response, mut is_whole) = (Vec::new(), false);
            // Read to the end, because dropping an open stream costs both nodes a reset.
            while let Some(piece) = pieces.next().await.transpose()? {
                *heard.lock() = Some(Instant::now());
                response.extend_from_slice(&piece.data);
                is_whole = !piece.more;
            }
            let truncated = || Status::unavailable("the response is truncated");
            is_whole.then(|| response.into()).ok_or_else(truncated)
        });
        let mut since = Instant::now();
        loop {
            if let Ok(response) = timeout_at(since + silence_max, &mut response).await {
                return response;
            }
            let later = heard.lock().filter(|heard| *heard > since);
            since = later.ok_or_else(|| Status::deadline_exceeded("the replica is silent"))?;
        }
    }
}

/// Streams the result of `work`. Dropping the future or the stream cancels the work.
pub(crate) async fn respond(
    mut work: BoxFuture<'static, Result<Bytes, Status>>,
) -> Result<PieceStream, Status> {
    let split = |result| stream::iter(pieces(result, PIECE_BYTES).map(Ok)).boxed();
    if let Ok(result) = timeout(KEEPALIVE_EVERY, &mut work).await {
        return result.map(split);
    }
    let keepalive = || {
        let (data, more) = (Bytes::new(), true);
        stream::iter([Ok(Piece { data, more })]).boxed()
    };
    let later = stream::unfold(Some(in_task(work)), move |work| async move {
        let mut work = work?;
        let Ok(result) = timeout(KEEPALIVE_EVERY, &mut work).await else {
            return Some((keepalive(), Some(work)));
        };
        let last = match result.unwrap_or_else(|_| Err(shutting_down())) {
            Ok(result) => split(result),
            Err(status) => stream::iter([Err(status)]).boxed(),
        };
        Some((last, None))
    });
    Ok(keepalive().chain(later.flatten()).boxed())
}

pub(super) fn shutting_down() -> Status {
    Status::unavailable("this node is shutting down")
}

/// Splits a page or a result into messages.
pub(crate) fn pieces(mut rest: Bytes, bytes_max: usize) -> impl Iterator<Item = Piece> {
    std::iter::from_fn(move || {
        let data = rest.split_to(rest.len().min(bytes_max));
        let more = !rest.is_empty();
        (!data.is_empty()).then_some(Piece { data, more })
    })
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, TryFutureExt};
    use tokio::sync::oneshot;
    use tokio::time::sleep;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn a_reader_waits_for_a_busy_replica_and_leaves_a_silent_one() {
        let (receiver, began) = (Receiver::default(), Instant::now());
        let work = sleep(MINUTE).map(|()| Ok(vec![7; 100_000].into()));
        let busy = receiver.receive(1, SILENCE_MAX, respond(work.boxed()).map_ok(Response::new));
        let silent = receiver.receive::<PieceStream>(2, SILENCE_MAX, std::future::pending());
        let silent = silent.map_err(|_| began.elapsed());
        let (busy, silent) = tokio::join!(busy, silent);
        assert_eq!((busy.unwrap().len(), silent), (100_000, Err(SILENCE_MAX)));
    }

    #[tokio::test(start_paused = true)]
    async fn an_abandoned_read_is_cancelled() {
        let (mut result, work) = oneshot::channel();
        let pieces = respond(work.map_err(|_| shutting_down()).boxed()).await;
        assert!(timeout(MINUTE, result.closed()).await.is_err());
        drop(pieces);
        timeout(MINUTE, result.closed()).await.unwrap();
    }
}
