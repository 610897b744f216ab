//! Makes one call to a backend: sends the request, runs the backend's operations as they arrive,
//! and returns the final reply.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use roomcast_proto::api::{done, from_backend, to_backend};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use super::executor::Operator;
use super::hub::Hub;
use super::registry::{Backend, Way};
use super::routes::{Replies, Reply, Unopened, What};
use super::stream::BackendStream;
use super::tunnel::OpenTunnel;
use roomcast_base::metrics;
use roomcast_core::limits;

/// The reason why a call got no reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Unanswered {
    /// The backend disconnected and did not read the call.
    NotWritten,
    /// The backend disconnected and may have handled the call.
    Lost,
    /// The backend's window stayed full, so it did not read the call.
    Overloaded,
    /// The backend did not reply in time and may have handled the call.
    TimedOut,
}

impl From<Unopened> for Unanswered {
    fn from(unopened: Unopened) -> Self {
        match unopened {
            Unopened::Overloaded => Self::Overloaded,
            Unopened::Gone => Self::NotWritten,
        }
    }
}

/// A finished call that stays open for a deferred acknowledgement.
pub(super) struct Rest {
    came: mpsc::Receiver<Reply>,
    _open: OpenCall,
}

impl Rest {
    /// Waits for the deferred acknowledgement.
    pub(super) async fn answer(mut self) -> Result<done::Answer, Unanswered> {
        let reply = self.came.recv().await.map(|reply| reply.what);
        match reply {
            Some(What::Message(from_backend::Message::LateAnswer(late))) => {
                Ok(late.answer.unwrap_or_default())
            }
            _ => Err(Unanswered::Lost),
        }
    }
}

/// Calls a backend, within the call timeout.
pub(super) async fn ask(
    hub: &Hub,
    backend: &Arc<Backend>,
    message: to_backend::Message,
    operator: &Operator,
) -> Result<from_backend::Message, Unanswered> {
    let asked = ask_openly(hub, backend, message, operator).await;
    asked.map(|(said, _)| said)
}

/// Like [`ask`], but keeps the call open for a deferred acknowledgement.
pub(super) async fn ask_openly(
    hub: &Hub,
    backend: &Arc<Backend>,
    message: to_backend::Message,
    operator: &Operator,
) -> Result<(from_backend::Message, Rest), Unanswered> {
    let kind = kind(&message);
    let started = Instant::now();
    let counted = Counted::new(Arc::clone(backend));
    let mut opened = false;
    // Boxed, so that it does not enlarge the futures of events that reach no backend.
    let exchanged = Box::pin(exchange(hub, backend, message, operator, &mut opened));
    let answered = timeout(hub.config.call_timeout, exchanged).await;
    drop(counted);
    let answered = answered.unwrap_or(Err(match opened {
        true => Unanswered::TimedOut,
        false => Unanswered::Overloaded,
    }));
    let result = match answered {
        Ok(_) => "done",
        Err(Unanswered::NotWritten | Unanswered::Lost) => "lost",
        Err(Unanswered::Overloaded) => "overloaded",
        Err(Unanswered::TimedOut) => "timeout",
    };
    metrics::backend_calls(kind, result).increment(1);
    metrics::backend_call_seconds().record(started.elapsed().as_secs_f64());
    answered
}

async fn exchange(
    hub: &Hub,
    backend: &Backend,
    message: to_backend::Message,
    operator: &Operator,
    opened: &mut bool,
) -> Result<(from_backend::Message, Rest), Unanswered> {
    let place = timeout(limits::BACKEND_WINDOW_DEADLINE, backend.window.acquire());
    let place = place.await.map_err(|_| Unanswered::Overloaded)?;
    let _place = place.map_err(|_| Unanswered::NotWritten)?;
    if backend.is_gone() {
        return Err(Unanswered::NotWritten);
    }
    let line = match &backend.way {
        Way::Here(stream) => Line::Here(Arc::clone(stream)),
        Way::Elsewhere(tunnel) => {
            let stream = tunnel.stream(&hub.adapter, backend.gone());
            Line::Elsewhere(stream.await?)
        }
    };
    let (replies, mut came) = mpsc::channel(limits::BACKEND_CALL_QUEUE_MAX);
    let open = line.open(message, replies).await?;
    *opened = true;
    while let Some(reply) = came.recv().await {
        match reply.what {
            What::Message(from_backend::Message::Operation(operation)) => {
                operator.run(operation).await;
            }
            What::Message(said) => return Ok((said, Rest { came, _open: open })),
            What::Overloaded => return Err(Unanswered::Overloaded),
            What::Lost { written: false } => return Err(Unanswered::NotWritten),
            What::Lost { written: true } => return Err(Unanswered::Lost),
        }
    }
    Err(Unanswered::Lost)
}

/// The stream that carries a call.
enum Line {
    Here(Arc<BackendStream>),
    Elsewhere(Arc<OpenTunnel>),
}

impl Line {
    async fn open(
        self,
        message: to_backend::Message,
        replies: Replies,
    ) -> Result<OpenCall, Unopened> {
        // The channel belongs to this call alone, so its replies need no call ID.
        let number = match &self {
            Self::Here(stream) => stream.open(message, 0, replies).await?,
            Self::Elsewhere(tunnel) => tunnel.open(message, 0, replies).await?,
        };
        Ok(OpenCall { line: self, number })
    }
}

/// Closes the call when dropped.
struct OpenCall {
    line: Line,
    number: u64,
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        match &self.line {
            Line::Here(stream) => stream.close(self.number),
            Line::Elsewhere(tunnel) => tunnel.close(self.number),
        }
    }
}

/// Counts a call as open until dropped.
struct Counted(Arc<Backend>);

impl Counted {
    fn new(backend: Arc<Backend>) -> Self {
        backend.open.fetch_add(1, Ordering::Relaxed);
        metrics::backend_calls_open().increment(1.0);
        Self(backend)
    }
}

impl Drop for Counted {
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
        to_backend::Message::Welcome(_) | to_backend::Message::Result(_) => "other",
    }
}
