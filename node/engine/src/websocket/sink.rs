//! The write half of a WebSocket. It sends prebuilt frames with one vectored write and no copy.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use parking_lot::Mutex;
use roomcast_platform::metrics;
use roomcast_types::limits;
use tokio::io::AsyncWrite;

use crate::client::ClientKind;
use crate::close::CloseReason;
use crate::frames::Frames;
use crate::outbox::{Batch, Leftover, SharedWriter, Written};
use crate::transport::FrameSink;
use crate::wire::Framing;

pub(crate) struct WebSocketSink<W> {
    writer: Arc<Mutex<Writer<W>>>,
    /// The same writer as a trait object, if batch writers may use it.
    shared_writer: Option<Arc<dyn SharedWriter>>,
}

struct Writer<W> {
    io: W,
    framing: Framing,
    /// The metric of saved bytes, if the connection uses compression.
    saved_bytes: Option<::metrics::Counter>,
    /// Bytes of the first frame that are written already.
    front_written: usize,
}

impl<W: AsyncWrite + Unpin + Send> WebSocketSink<W> {
    /// Creates a sink that only the session task writes to.
    pub(crate) fn new(io: W, framing: Framing) -> Self {
        let writer = Arc::new(Mutex::new(Writer {
            io,
            framing,
            saved_bytes: framing.deflate.map(|_| metrics::websocket_saved_bytes()),
            front_written: 0,
        }));
        Self {
            writer,
            shared_writer: None,
        }
    }

    /// Allows batch writers to write to this sink too.
    pub(crate) fn shared(self) -> Self
    where
        W: 'static,
    {
        let shared_writer: Arc<dyn SharedWriter> = Arc::<Mutex<Writer<W>>>::clone(&self.writer);
        Self {
            shared_writer: Some(shared_writer),
            ..self
        }
    }

    /// Returns the stream. The sink must not be shared or in the middle of a frame.
    pub(crate) fn into_inner(self) -> W {
        let writer = Arc::into_inner(self.writer).expect("the sink is not shared");
        let Writer {
            io, front_written, ..
        } = writer.into_inner();
        debug_assert_eq!(front_written, 0, "a frame is half written");
        io
    }
}

impl<W: AsyncWrite + Unpin> Writer<W> {
    fn poll_write(&mut self, cx: &mut Context<'_>, batch: &mut Batch) -> Poll<io::Result<Written>> {
        debug_assert!(
            !batch.is_empty(),
            "nothing to write would look like a closed connection"
        );
        let io = Pin::new(&mut self.io);
        // A plain write takes a shorter path through the kernel than a vectored one.
        let len = if batch.len() == 1
            && let [bytes, [], [], []] = batch[0].framed(self.framing)
        {
            ready!(io.poll_write(cx, &bytes[self.front_written..]))?
        } else {
            let mut slices = [IoSlice::new(&[]); limits::WRITE_BATCH_FRAMES_MAX];
            let (mut skip, mut count) = (self.front_written, 0);
            'filled: for frames in batch.iter() {
                for part in frames.framed(self.framing) {
                    if part.len() <= skip {
                        skip -= part.len();
                        continue;
                    }
                    slices[count] = IoSlice::new(&part[skip..]);
                    (skip, count) = (0, count + 1);
                    if count == slices.len() {
                        break 'filled;
                    }
                }
            }
            ready!(io.poll_write_vectored(cx, &slices[..count]))?
        };
        Poll::Ready(match len {
            0 => Err(io::ErrorKind::WriteZero.into()),
            _ => Ok(self.advance(batch, len)),
        })
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    /// Records `len` more written bytes and removes the completed frames.
    fn advance(&mut self, batch: &mut Batch, len: usize) -> Written {
        let mut written = Written::default();
        self.front_written += len;
        while let Some(front) = batch.front()
            && let parts = front.framed(self.framing)
            && let sent = parts.iter().map(|part| part.len()).sum::<usize>()
            && self.front_written >= sent
        {
            self.front_written -= sent;
            if let Some(saved_bytes) = &self.saved_bytes
                && sent < front.len()
            {
                saved_bytes.increment((front.len() - sent) as u64);
            }
            if !front.is_control() {
                written.frames += 1;
                written.bytes += front.len();
            }
            batch.pop_front();
        }
        written
    }
}

impl<W: AsyncWrite + Unpin + Send> SharedWriter for Mutex<Writer<W>> {
    fn write_now(&self, queue: &mut Batch) -> (Written, Leftover) {
        // Never wait here. The session task retries the write and sees any error.
        let cx = &mut Context::from_waker(Waker::noop());
        let mut writer = self.lock();
        let Poll::Ready(Ok(written)) = writer.poll_write(cx, queue) else {
            return (Written::default(), Leftover::Work);
        };
        let leftover = if writer.front_written > 0 {
            Leftover::PartialFrame
        } else if queue.is_empty() && matches!(writer.poll_flush(cx), Poll::Ready(Ok(()))) {
            Leftover::Nothing
        } else {
            Leftover::Work
        };
        (written, leftover)
    }
}

impl<W: AsyncWrite + Unpin + Send> FrameSink for WebSocketSink<W> {
    fn write(&mut self, batch: &mut Batch) -> impl Future<Output = io::Result<Written>> + Send {
        poll_fn(|cx| self.writer.lock().poll_write(cx, batch))
    }

    fn flush(&mut self) -> impl Future<Output = io::Result<()>> + Send {
        poll_fn(|cx| self.writer.lock().poll_flush(cx))
    }

    fn shared_writer(&self) -> Option<&Arc<dyn SharedWriter>> {
        self.shared_writer.as_ref()
    }

    fn boundary(&self) -> usize {
        usize::from(self.writer.lock().front_written > 0)
    }

    async fn close(
        &mut self,
        reason: CloseReason,
        text: Option<&'static str>,
        client: ClientKind,
    ) -> io::Result<()> {
        let sends_close_frame = client.takes_codes() || !reason.passes();
        if sends_close_frame && self.boundary() == 0 {
            let (code, usual) = reason.websocket();
            let text = text.unwrap_or(usual);
            let mut close_frame = Batch::from([Frames::websocket_close(code, text)]);
            while !close_frame.is_empty() {
                self.write(&mut close_frame).await?;
            }
        }
        poll_fn(|cx| Pin::new(&mut self.writer.lock().io).poll_shutdown(cx)).await
    }
}
