//! Sends an event stream at its consumer's pace, and ends it if it stalls while memory is scarce.
//!
//! An HTTP server does not poll a body while its connection is blocked, so the body could never
//! give up its page. A task therefore reads the body, and passes small chunks to the server.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;

use axum::body::{Body, Bytes, HttpBody};
use futures_util::future::poll_immediate;
use futures_util::{StreamExt, stream};
use http_body_util::StreamBody;
use hyper::body::Frame;
use roomcast_platform::edge;
use roomcast_platform::memory::{Pace, Pool};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;

/// The largest chunk. It fills one TLS record.
const CHUNK_BYTES: usize = 16 * 1024;
/// The chunks that the server may hold. With two, it can write one while the task makes the next.
const CHUNKS_MAX: usize = 2;

/// A part of a body, or the error that ends it.
pub(crate) type BodyItem = Result<Frame<Bytes>, axum::Error>;

/// Returns a body with the same content. If the consumer stalls while `pool` is scarce, `body` is
/// dropped, and `stalled` follows the chunks that were sent.
pub(crate) fn paced(body: Body, pool: &Arc<Pool>, stalled: BodyItem) -> Body {
    let (sender, chunks) = mpsc::channel(CHUNKS_MAX);
    let output = Output {
        sender,
        permits: Arc::new(Semaphore::new(CHUNKS_MAX)),
        pool: Arc::clone(pool),
    };
    let task = edge::spawn(async move { output.relay(body).await.unwrap_or(Some(stalled)) });
    let last = stream::once(AbortOnDropHandle::new(task));
    let last =
        last.filter_map(async |ended| ended.unwrap_or_else(|it| Some(Err(axum::Error::new(it)))));
    let chunks = ReceiverStream::new(chunks).map(|chunk| Ok(Frame::data(chunk)));
    Body::new(StreamBody::new(chunks.chain(last)))
}

struct Stalled;

struct Output {
    sender: mpsc::Sender<Bytes>,
    permits: Arc<Semaphore>,
    pool: Arc<Pool>,
}

/// A copy of some data, which holds its permit until the server has written it.
struct Chunk {
    data: Box<[u8]>,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Chunk {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Output {
    /// Sends the data of a body. Returns its trailers or its error.
    async fn relay(self, mut body: Body) -> Result<Option<BodyItem>, Stalled> {
        // The small frames that were ready together share a chunk.
        let mut gathered = Vec::new();
        loop {
            let mut next = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx));
            let part = match poll_immediate(&mut next).await {
                Some(part) => part,
                None => {
                    self.send(&std::mem::take(&mut gathered)).await?;
                    next.await
                }
            };
            let Some(data) = part.as_ref().and_then(|it| it.as_ref().ok()?.data_ref()) else {
                self.send(&gathered).await?;
                return Ok(part);
            };
            if gathered.len() + data.len() > CHUNK_BYTES {
                self.send(&gathered).await?;
                gathered.clear();
            }
            match data.len() {
                ..CHUNK_BYTES => gathered.extend_from_slice(data),
                _ => self.send(data).await?,
            }
        }
    }

    async fn send(&self, data: &[u8]) -> Result<(), Stalled> {
        for data in data.chunks(CHUNK_BYTES) {
            let permit = Arc::clone(&self.permits).acquire_owned();
            let permit = Pace::starting_at(0).step(&self.pool, permit).await;
            let chunk = Chunk {
                data: data.into(),
                _permit: permit.and_then(Result::ok).ok_or(Stalled)?,
            };
            // The channel has space for each permit. It closes only if the consumer has gone.
            let sent = self.sender.try_send(Bytes::from_owner(chunk));
            sent.map_err(|_| Stalled)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use axum::http::HeaderMap;
    use http_body_util::BodyExt;
    use roomcast_platform::limiter::table;
    use roomcast_types::limits::STALL_DEADLINE;
    use tokio::time::sleep;

    use super::*;

    fn stalled() -> BodyItem {
        Err(axum::Error::new("stalled"))
    }

    #[tokio::test]
    async fn frames_of_any_size_arrive_in_order_before_the_trailers() {
        let sizes = [1, 0, CHUNK_BYTES - 1, 5, CHUNK_BYTES, 100_000, 7];
        let data = Vec::from_iter((1..).zip(sizes).map(|(byte, size)| vec![byte; size]));
        let frames = data
            .clone()
            .into_iter()
            .map(|it| Frame::data(Bytes::from(it)));
        let frames = frames.chain([Frame::trailers(HeaderMap::new())]);
        let body = StreamBody::new(stream::iter(frames).map(Ok::<_, Infallible>));
        let pool = Pool::new(&table::STREAM_PAGES, 1);
        let (mut body, mut received) = (paced(Body::new(body), &pool, stalled()), Vec::new());
        while let Ok(chunk) = body.frame().await.unwrap().unwrap().into_data() {
            received.extend_from_slice(&chunk);
        }
        assert_eq!(received, data.concat());
        assert!(body.frame().await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_consumer_loses_its_page_only_while_memory_is_scarce() {
        let pool = Pool::new(&table::STREAM_PAGES, 1 << 20);
        let page = pool.charge("/a", 100_000).attach(vec![0; 100_000].into());
        let mut body = paced(page.into(), &pool, stalled());
        sleep(10 * STALL_DEADLINE).await;
        assert_eq!(pool.used(), 100_000);

        let _flood = pool.charge("/b", 1 << 20);
        sleep(STALL_DEADLINE).await;
        assert_eq!(pool.held_by("/a"), 0);
        for _ in 0..CHUNKS_MAX {
            assert!(body.frame().await.unwrap().is_ok());
        }
        assert!(body.frame().await.unwrap().is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_stream_ends_with_its_connection() {
        let pool = Pool::new(&table::STREAM_PAGES, 1 << 20);
        let memory = pool.charge("/a", 1);
        let idle = stream::pending().map(move |()| Ok::<_, Infallible>(vec![0; memory.amount()]));
        drop(paced(Body::from_stream(idle), &pool, stalled()));
        sleep(STALL_DEADLINE).await;
        assert_eq!(pool.used(), 0);
    }
}
