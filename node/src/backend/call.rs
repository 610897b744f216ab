//! Makes one call to a backend: sends the request, runs the backend's operations as they arrive,
//! and returns the final reply.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use roomcast_platform::memory::Reservation;
use roomcast_platform::metrics;
use roomcast_proto::api::{done, from_backend, to_backend};
use roomcast_types::limits;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use super::call_table::{OpenError, Replies, Reply, ReplyKind};
use super::executor::Executor;
use super::hub::Hub;
use super::registry::{Backend, Transport};
use super::stream::BackendStream;
use super::tunnel::OpenTunnel;

/// The reason why a call got no reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CallError {
    /// The backend disconnected and did not read the call.
    NotWritten,
    /// The backend disconnected and may have handled the call.
    Lost,
    /// The backend's window stayed full, so it did not read the call.
    Overloaded,
    /// The backend did not reply in time and may have handled the call.
    TimedOut,
}

impl From<OpenError> for CallError {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Overloaded => Self::Overloaded,
            OpenError::Gone => Self::NotWritten,
        }
    }
}

/// A finished call that stays open for a deferred acknowledgement.
pub(super) struct DeferredAck {
    received: mpsc::Receiver<Reply>,
    _open: OpenCall,
}

impl DeferredAck {
    /// Waits for the deferred acknowledgement.
    pub(super) async fn response(mut self) -> Result<done::Answer, CallError> {
        let reply = self.received.recv().await.map(|reply| reply.what);
        match reply {
            Some(ReplyKind::Message(from_backend::Message::LateAnswer(late))) => {
                Ok(late.answer.unwrap_or_default())
            }
            _ => Err(CallError::Lost),
        }
    }
}

/// Calls a backend, within the call timeout.
pub(super) async fn call_backend(
    hub: &Hub,
    backend: &Arc<Backend>,
    message: to_backend::Message,
    executor: &Executor,
) -> Result<from_backend::Message, CallError> {
    let result = call_deferrable(hub, backend, message, executor, None).await;
    result.map(|(reply, _)| reply)
}

/// Like [`call_backend`], but keeps the call open for a deferred acknowledgement.
/// Releases `memory` as soon as the call is queued.
pub(super) async fn call_deferrable(
    hub: &Hub,
    backend: &Arc<Backend>,
    message: to_backend::Message,
    executor: &Executor,
    memory: Option<Reservation>,
) -> Result<(from_backend::Message, DeferredAck), CallError> {
    let kind = kind(&message);
    let started = Instant::now();
    let counted = OpenCallGauge::new(Arc::clone(backend));
    let mut opened = false;
    // Boxed, so that it does not enlarge the futures of events that reach no backend.
    let exchanged = Box::pin(exchange(
        hub,
        backend,
        message,
        executor,
        memory,
        &mut opened,
    ));
    let answered = timeout(hub.config.call_timeout, exchanged).await;
    drop(counted);
    let answered = answered.unwrap_or(Err(match opened {
        true => CallError::TimedOut,
        false => CallError::Overloaded,
    }));
    let result = match answered {
        Ok(_) => "done",
        Err(CallError::NotWritten | CallError::Lost) => "lost",
        Err(CallError::Overloaded) => "overloaded",
        Err(CallError::TimedOut) => "timeout",
    };
    metrics::backend_calls(kind, result).increment(1);
    metrics::backend_call_seconds().record(started.elapsed().as_secs_f64());
    answered
}

async fn exchange(
    hub: &Hub,
    backend: &Backend,
    message: to_backend::Message,
    executor: &Executor,
    memory: Option<Reservation>,
    opened: &mut bool,
) -> Result<(from_backend::Message, DeferredAck), CallError> {
    let permit = timeout(limits::BACKEND_WINDOW_DEADLINE, backend.window.acquire());
    let permit = permit.await.map_err(|_| CallError::Overloaded)?;
    let _permit = permit.map_err(|_| CallError::NotWritten)?;
    if backend.is_gone() {
        return Err(CallError::NotWritten);
    }
    let call_stream = match &backend.transport {
        Transport::Local(stream) => CallStream::Local(Arc::clone(stream)),
        Transport::Remote(tunnel) => {
            let stream = tunnel.stream(hub, backend);
            CallStream::Remote(stream.await?)
        }
    };
    let (replies, mut received) = mpsc::channel(limits::BACKEND_CALL_QUEUE_MAX);
    let open = call_stream.open(message, replies).await?;
    *opened = true;
    drop(memory);
    while let Some(reply) = received.recv().await {
        match reply.what {
            ReplyKind::Message(from_backend::Message::Operation(operation)) => {
                executor.run(operation).await;
            }
            ReplyKind::Message(reply) => {
                return Ok((
                    reply,
                    DeferredAck {
                        received,
                        _open: open,
                    },
                ));
            }
            ReplyKind::Overloaded => return Err(CallError::Overloaded),
            ReplyKind::Lost { written: false } => return Err(CallError::NotWritten),
            ReplyKind::Lost { written: true } => return Err(CallError::Lost),
        }
    }
    Err(CallError::Lost)
}

/// The stream that carries a call.
enum CallStream {
    Local(Arc<BackendStream>),
    Remote(Arc<OpenTunnel>),
}

impl CallStream {
    async fn open(
        self,
        message: to_backend::Message,
        replies: Replies,
    ) -> Result<OpenCall, OpenError> {
        // The channel belongs to this call alone, so its replies need no call ID.
        let number = match &self {
            Self::Local(stream) => stream.open(message, 0, replies).await?,
            Self::Remote(tunnel) => tunnel.open(message, 0, replies).await?,
        };
        Ok(OpenCall {
            call_stream: self,
            number,
        })
    }
}

/// Closes the call when dropped.
struct OpenCall {
    call_stream: CallStream,
    number: u64,
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        match &self.call_stream {
            CallStream::Local(stream) => stream.close(self.number),
            CallStream::Remote(tunnel) => tunnel.close(self.number),
        }
    }
}

/// Counts a call as open until dropped.
struct OpenCallGauge(Arc<Backend>);

impl OpenCallGauge {
    fn new(backend: Arc<Backend>) -> Self {
        backend.open.fetch_add(1, Ordering::Relaxed);
        metrics::backend_calls_open().increment(1.0);
        Self(backend)
    }
}

impl Drop for OpenCallGauge {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Ordering::Relaxed);
        metrics::backend_calls_open().decrement(1.0);
    }
}

fn kind(message: &to_backend::Message) -> &'static str {
    match message {
        to_backend::Message::Admit(_) => "admit",
        to_backend::Message::Connected(_) => "connected",
        to_backend::Message::Event(_) => "event",
        to_backend::Message::Disconnected(_) => "disconnected",
        to_backend::Message::Expired(_) => "expired",
        to_backend::Message::BackendEvent(_) => "backend_event",
        _ => "other",
    }
}
