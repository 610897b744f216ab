//! Copies one direction of a proxied connection.

use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, duplex};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use tokio_util::either::Either;

/// The buffer size of each direction while frozen, in addition to the kernel's buffers.
const BUFFER_BYTES: usize = 16 * 1024;
/// The number of chunks that a delayed direction holds.
const DELAYED_CHUNKS_MAX: usize = 1024;

/// The state of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Bytes flow.
    Open,
    /// Both ends are open, but no bytes flow.
    Frozen,
    /// The client's end is closed. The node's end stays open and discards what it receives.
    HalfOpen,
    /// Both ends are closed.
    Cut,
}

/// What happens to a chunk of bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The chunk is forwarded.
    Forward,
    /// This many bytes are forwarded, and then both ends are closed.
    CutAfter(usize),
    /// The chunk is lost, and this direction stays open but never carries anything again.
    Hang,
}

/// Copies one direction until it ends, and returns both halves.
pub async fn pump<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    mut from: R,
    mut to: W,
    state: &watch::Sender<Mode>,
    mut filter: impl FnMut(&[u8]) -> Verdict,
) -> (R, W) {
    let mut mode = state.subscribe();
    let mut buffer = vec![0; BUFFER_BYTES];
    while open(&mut mode).await {
        let count = tokio::select! {
            biased;
            () = ended(&mut mode) => break,
            count = from.read(&mut buffer) => count.unwrap_or(0),
        };
        if count == 0 {
            // A frozen proxy also delays the end of the stream.
            if open(&mut mode).await {
                let _already_gone = to.shutdown().await.is_err();
            }
            break;
        }
        if !open(&mut mode).await {
            break;
        }
        let verdict = filter(&buffer[..count]);
        let count = match verdict {
            Verdict::Forward => count,
            Verdict::CutAfter(count) => count,
            Verdict::Hang => {
                ended(&mut mode).await;
                break;
            }
        };
        let writing = async {
            to.write_all(&buffer[..count]).await?;
            to.flush().await
        };
        let written = tokio::select! {
            biased;
            () = ended(&mut mode) => false,
            written = writing => written.is_ok(),
        };
        if verdict != Verdict::Forward {
            state.send_replace(Mode::Cut);
        }
        if !written {
            break;
        }
    }
    (from, to)
}

/// Waits while the connection is frozen. Returns false if the connection must end.
async fn open(mode: &mut watch::Receiver<Mode>) -> bool {
    let now = mode.wait_for(|mode| *mode != Mode::Frozen).await;
    now.is_ok_and(|mode| *mode == Mode::Open)
}

/// Resolves when the connection must end.
async fn ended(mode: &mut watch::Receiver<Mode>) {
    let over = mode
        .wait_for(|mode| matches!(mode, Mode::Cut | Mode::HalfOpen))
        .await;
    drop(over);
}

/// Discards what the node sends until it closes, like the network of a dead client.
pub(super) async fn drain(from: &mut (impl AsyncRead + Unpin), mut mode: watch::Receiver<Mode>) {
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let count = tokio::select! {
            biased;
            _ = mode.wait_for(|mode| *mode == Mode::Cut) => return,
            count = from.read(&mut buffer) => count,
        };
        if !matches!(count, Ok(1..)) {
            return;
        }
    }
}

/// Delays each chunk without limiting the throughput. A delay of zero adds no buffer.
pub fn delayed<R: AsyncRead + Send + Unpin + 'static>(
    mut from: R,
    delay: Duration,
    tasks: &mut JoinSet<()>,
) -> Either<R, DuplexStream> {
    if delay.is_zero() {
        return Either::Left(from);
    }
    let (mut to, output) = duplex(BUFFER_BYTES);
    let (queue, mut queued) = mpsc::channel::<(Instant, Vec<u8>)>(DELAYED_CHUNKS_MAX);
    tasks.spawn(async move {
        let mut buffer = vec![0; BUFFER_BYTES];
        while let Ok(count @ 1..) = from.read(&mut buffer).await {
            let chunk = (Instant::now() + delay, buffer[..count].to_vec());
            if queue.send(chunk).await.is_err() {
                return;
            }
        }
    });
    tasks.spawn(async move {
        while let Some((due, bytes)) = queued.recv().await {
            sleep_until(due).await;
            if to.write_all(&bytes).await.is_err() {
                return;
            }
        }
    });
    Either::Right(output)
}
