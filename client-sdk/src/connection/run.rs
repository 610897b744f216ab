//! The connection task's main loop: wait until a socket needs a transport, open one, serve it, and
//! repeat.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use http::HeaderMap;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};

use crate::auth::RetryPolicy;
use crate::backoff::{Backoff, with_jitter};
use crate::connection::live::{Incoming, OpenTransport};
use crate::connection::write_half::{Sockets, WriteHalf};
use crate::endpoint::{Endpoint, EndpointList};
use crate::options::ClientOptions;
use crate::socket_core::SocketCore;
use crate::state::DisconnectReason;
use crate::transport::{Connector, Negotiated, Opened, Reader, TransportError};

/// How long a closing client keeps writing queued packets.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of abandoned transports kept open. The oldest is dropped first.
const ABANDONED_MAX: usize = 64;

/// Keeps the connection task alive.
#[derive(Debug)]
pub(crate) struct ClientHandle {
    /// The task ends when this sender is dropped.
    pub(crate) commands: mpsc::Sender<Command>,
    /// Shared with the task.
    pub(crate) shared: Arc<Shared>,
    pub(crate) retry_policy: RetryPolicy,
}

/// State shared by the client and its connection task.
#[derive(Debug, Default)]
pub(crate) struct Shared {
    /// The sockets in creation order. They are never removed.
    pub(crate) sockets: Mutex<Vec<Arc<SocketCore>>>,
    /// Wakes the task when a socket has work to do.
    pub(crate) wake: Arc<Notify>,
    pub(crate) negotiated: Arc<Negotiated>,
    /// Extra headers for the handshake request.
    pub(crate) headers: Arc<Mutex<HeaderMap>>,
    /// The error of the most recent failed connection attempt.
    pub(crate) last_error: Mutex<Option<String>>,
}

/// A request from the application to the connection task.
#[derive(Debug)]
pub(crate) struct Command {
    pub(crate) action: Action,
    /// Notified when the action has been applied.
    pub(crate) done: oneshot::Sender<()>,
}

#[derive(Debug)]
pub(crate) enum Action {
    /// Drop the transport without a close handshake.
    Cut,
    /// Stop reading and writing, keep the transport open.
    Stall,
    /// Keep the transport open but unread, and continue with a new one.
    Abandon,
    /// Try this endpoint next.
    ConnectNext(Endpoint),
    /// Leave all namespaces and end.
    Close,
    /// End without leaving the namespaces.
    Suspend,
}

/// Why the task ends.
#[derive(Debug)]
enum Shutdown {
    /// `Client::close`: sessions were ended.
    Closed(oneshot::Sender<()>),
    /// `Client::suspend`: sessions stay and can be resumed.
    Suspended(oneshot::Sender<()>),
    /// All handles were dropped: sessions stay and can be resumed.
    Dropped,
}

/// Why the task stopped serving a transport.
#[derive(Debug)]
enum Ended {
    /// The transport was lost.
    Lost(DisconnectReason),
    /// The application abandoned the transport, which must stay open.
    Abandoned,
    /// No socket needs the transport any more.
    Unused,
    /// The connection task is ending.
    Shutdown(Shutdown),
}

/// The connection task's state, which outlives each transport.
pub(crate) struct Connection {
    connector: Connector,
    options: ClientOptions,
    endpoints: EndpointList,
    shared: Arc<Shared>,
    /// Closed when all of the client's handles are dropped.
    commands: mpsc::Receiver<Command>,
    backoff: Backoff,
    /// Whether the next attempt waits for the backoff.
    is_delayed: bool,
    /// The start and length of the pause that `Retry-After` has requested, by authority.
    retry_after: BTreeMap<String, (Instant, Duration)>,
    /// Half-open transports.
    abandoned: VecDeque<(Reader, WriteHalf)>,
}

impl Connection {
    pub(crate) fn new(
        connector: Connector,
        options: ClientOptions,
        endpoints: EndpointList,
        shared: Arc<Shared>,
        commands: mpsc::Receiver<Command>,
    ) -> Self {
        Self {
            connector,
            backoff: Backoff::new(options.backoff),
            options,
            endpoints,
            shared,
            commands,
            is_delayed: false,
            retry_after: BTreeMap::new(),
            abandoned: VecDeque::new(),
        }
    }

    /// Runs until the client is closed or dropped.
    pub(crate) async fn run(mut self) {
        let shutdown = loop {
            if let Err(shutdown) = self.wait_until_wanted().await {
                break shutdown;
            }
            let mut live = match self.establish().await {
                Ok(Some(live)) => live,
                Ok(None) => continue,
                Err(shutdown) => break shutdown,
            };
            let ended = self.serve(&mut live).await;
            self.shared.negotiated.set_transport(None);
            match ended {
                Ended::Lost(reason) => {
                    live.write_half.requeue_unsent(&self.sockets());
                    self.on_lost(&reason);
                }
                Ended::Abandoned => {
                    self.on_lost(&DisconnectReason::Cut);
                    self.keep_abandoned(live);
                }
                Ended::Unused => self.close_gracefully(live).await,
                Ended::Shutdown(shutdown) => {
                    self.close_gracefully(live).await;
                    break shutdown;
                }
            }
        };
        for socket in self.sockets() {
            if matches!(shutdown, Shutdown::Closed(_)) {
                socket.leave();
            }
            socket.end();
        }
        if let Shutdown::Closed(done) | Shutdown::Suspended(done) = shutdown {
            // The caller may have stopped waiting.
            done.send(()).ok();
        }
    }

    fn sockets(&self) -> Vec<Arc<SocketCore>> {
        self.shared.sockets.lock().clone()
    }

    async fn wait_until_wanted(&mut self) -> Result<(), Shutdown> {
        let shared = self.shared.clone();
        loop {
            if is_wanted(&self.sockets()) {
                return Ok(());
            }
            tokio::select! { biased;
                command = self.commands.recv() => { self.apply_command(command)?; }
                () = shared.wake.notified() => {}
            }
        }
    }

    /// Tries the next endpoint. Returns `None` if it does not respond with an open packet.
    async fn establish(&mut self) -> Result<Option<OpenTransport>, Shutdown> {
        let endpoint = self.wait_for_endpoint().await?;
        self.is_delayed = true;
        let (transport, open) = match self.attempt(&endpoint).await? {
            Ok(opened) => opened,
            Err(error) => {
                self.note_failure(&endpoint, &error);
                return Ok(None);
            }
        };
        tracing::debug!(%endpoint, "transport opened");
        let endpoint = endpoint.to_string();
        Ok(Some(OpenTransport::new(
            transport,
            &open,
            endpoint,
            &self.options,
        )))
    }

    /// Makes one connection attempt, which a command from the application can abort.
    async fn attempt(&mut self, endpoint: &Endpoint) -> Result<Opened, Shutdown> {
        let opening = timeout(self.options.connect_timeout, self.connector.open(endpoint));
        tokio::pin!(opening);
        loop {
            tokio::select! { biased;
                command = self.commands.recv() => {
                    match apply_command(&mut self.endpoints, command)? {
                        Some(TransportAction::Drop | TransportAction::Abandon) => {
                            return Ok(Err(TransportError::Failed("cut".to_owned())));
                        }
                        Some(TransportAction::Stall) | None => {}
                    }
                }
                outcome = &mut opening => {
                    let elapsed = |_| TransportError::Failed("timed out".to_owned());
                    return Ok(outcome.map_err(elapsed).and_then(|opened| opened));
                }
            }
        }
    }

    fn note_failure(&mut self, endpoint: &Endpoint, error: &TransportError) {
        tracing::debug!(%endpoint, %error, "connection attempt failed");
        let text = format!("{endpoint}: {error}");
        *self.shared.last_error.lock() = Some(text.clone());
        for socket in self.sockets() {
            socket.on_attempt_failed(&text);
        }
        if let TransportError::Refused {
            retry_after: Some(time),
            ..
        } = error
        {
            let pause = (Instant::now(), with_jitter(*time, rand::random()));
            self.retry_after
                .insert(endpoint.authority().to_owned(), pause);
        }
    }

    /// Waits for the backoff, and then for the `Retry-After` of the endpoint that it returns.
    async fn wait_for_endpoint(&mut self) -> Result<Endpoint, Shutdown> {
        if self.is_delayed {
            let delay = self.backoff.next_delay(rand::random());
            self.pause(delay).await?;
        }
        let mut endpoint = self.endpoints.next_endpoint(rand::random());
        while let Some((since, delay)) = self.retry_after.remove(endpoint.authority()) {
            self.pause(delay.saturating_sub(since.elapsed())).await?;
            if self.endpoints.is_forced() {
                endpoint = self.endpoints.next_endpoint(rand::random());
            }
        }
        Ok(endpoint)
    }

    async fn pause(&mut self, delay: Duration) -> Result<(), Shutdown> {
        let pause = sleep(delay);
        tokio::pin!(pause);
        loop {
            tokio::select! { biased;
                command = self.commands.recv() => { self.apply_command(command)?; }
                () = &mut pause => return Ok(()),
            }
        }
    }

    /// Serves one transport until it ends.
    async fn serve(&mut self, live: &mut OpenTransport) -> Ended {
        let shared = self.shared.clone();
        loop {
            let sockets = self.sockets();
            if !is_wanted(&sockets) {
                return Ended::Unused;
            }
            if sockets.iter().any(|socket| socket.needs_new_transport()) {
                let reason = "replaced after an abandoned connect".to_owned();
                return Ended::Lost(DisconnectReason::TransportError(reason));
            }
            live.connect_wanted(&sockets);
            let incoming = tokio::select! { biased;
                command = self.commands.recv() => match self.apply_command(command) {
                    Ok(None) => continue,
                    Ok(Some(TransportAction::Stall)) => { live.is_stalled = true; continue; }
                    Ok(Some(TransportAction::Drop)) => return Ended::Lost(DisconnectReason::Cut),
                    Ok(Some(TransportAction::Abandon)) => return Ended::Abandoned,
                    Err(shutdown) => return Ended::Shutdown(shutdown),
                },
                incoming = live.next(&sockets) => incoming,
                () = shared.wake.notified() => continue,
            };
            let taken = match incoming {
                Incoming::Message(message) => live.receive(message, &sockets),
                Incoming::Written => Ok(()),
                Incoming::Failed(error) => Err(error.into()),
                Incoming::PingTimeout => Err(DisconnectReason::PingTimeout),
            };
            if live.has_connected {
                self.backoff.reset();
            }
            if let Err(reason) = taken {
                return Ended::Lost(reason);
            }
        }
    }

    fn on_lost(&mut self, reason: &DisconnectReason) {
        tracing::debug!(%reason, "transport lost");
        for socket in self.sockets() {
            socket.on_transport_lost(reason);
        }
    }

    fn keep_abandoned(&mut self, live: OpenTransport) {
        if self.abandoned.len() == ABANDONED_MAX {
            self.abandoned.pop_front();
        }
        self.abandoned.push_back((live.reader, live.write_half));
    }

    /// Writes what is queued and closes the transport, within a bounded time.
    async fn close_gracefully(&mut self, mut live: OpenTransport) {
        let sockets = self.sockets();
        if !live.is_stalled {
            let closing = async {
                live.flush(&sockets).await?;
                live.close().await
            };
            match timeout(CLOSE_TIMEOUT, closing).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::debug!(%error, "close handshake failed"),
                Err(_elapsed) => tracing::debug!("closed before all queued packets were written"),
            }
        }
        self.is_delayed = false;
        for socket in sockets {
            socket.on_transport_lost(&DisconnectReason::ClientDisconnect);
        }
    }

    fn apply_command(
        &mut self,
        command: Option<Command>,
    ) -> Result<Option<TransportAction>, Shutdown> {
        let shared = self.shared.clone();
        let step = apply_command(&mut self.endpoints, command);
        if let Err(Shutdown::Closed(_)) = step {
            for socket in shared.sockets.lock().iter() {
                socket.leave();
            }
        }
        step
    }
}

/// Whether any socket needs a transport.
fn is_wanted(sockets: &Sockets) -> bool {
    sockets.iter().any(|socket| socket.is_active())
}

/// The effect of a command on the open transport.
#[derive(Debug, PartialEq, Eq)]
enum TransportAction {
    /// The transport is dropped.
    Drop,
    /// The transport stays open, and nothing is read or written.
    Stall,
    /// The transport is abandoned but stays open.
    Abandon,
}

/// Applies a command and returns its effect on the transport. The caller ignores that effect if no
/// transport is open.
fn apply_command(
    endpoints: &mut EndpointList,
    command: Option<Command>,
) -> Result<Option<TransportAction>, Shutdown> {
    let Some(Command { action, done }) = command else {
        return Err(Shutdown::Dropped);
    };
    let step = match action {
        Action::Cut => Some(TransportAction::Drop),
        Action::Stall => Some(TransportAction::Stall),
        Action::Abandon => Some(TransportAction::Abandon),
        Action::ConnectNext(endpoint) => {
            endpoints.force(endpoint);
            None
        }
        Action::Close => return Err(Shutdown::Closed(done)),
        Action::Suspend => return Err(Shutdown::Suspended(done)),
    };
    // The caller may have stopped waiting.
    done.send(()).ok();
    Ok(step)
}
