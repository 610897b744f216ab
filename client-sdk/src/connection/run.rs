//! The connection task's main loop: wait until a socket needs a transport, open one, serve it, and
//! repeat.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http::HeaderMap;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};

use crate::auth::RetryPolicy;
use crate::backoff::{Backoff, with_jitter};
use crate::connection::live::{Incoming, OpenTransport};
use crate::connection::write_half::Sockets;
use crate::endpoint::{Endpoint, EndpointList};
use crate::options::ClientOptions;
use crate::socket_core::SocketCore;
use crate::state::DisconnectReason;
use crate::transport::{Connector, Negotiated, Opened, TransportError};

/// How long a closing client keeps writing queued packets.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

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
                Ended::Unused => self.close_gracefully(live).await,
                Ended::Shutdown(shutdown) => {
                    self.close_gracefully(live).await;
                    break shutdown;
                }
            }
        };
        if matches!(shutdown, Shutdown::Closed(_)) {
            self.sockets().iter().for_each(|socket| socket.leave());
        }
        drop(self);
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
                command = self.commands.recv() => apply(command, &shared)?,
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
        tokio::select! { biased;
            command = self.commands.recv() => {
                apply(command, &self.shared)?;
                Ok(Err(TransportError::Failed("cut".to_owned())))
            }
            outcome = opening => {
                let elapsed = |_| TransportError::Failed("timed out".to_owned());
                Ok(outcome.map_err(elapsed).and_then(|opened| opened))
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

    /// Waits for the backoff, and then for the `Retry-After` of the endpoint that it returns. A
    /// pause beyond the longest backoff passes the turn to the next endpoint.
    async fn wait_for_endpoint(&mut self) -> Result<Endpoint, Shutdown> {
        if self.is_delayed {
            let delay = self.backoff.next_delay(rand::random());
            self.pause(delay).await?;
        }
        loop {
            let endpoint = self.endpoints.next_endpoint(rand::random());
            let Some(&(since, delay)) = self.retry_after.get(endpoint.authority()) else {
                return Ok(endpoint);
            };
            let left = delay.saturating_sub(since.elapsed());
            self.pause(left.min(self.options.backoff.max)).await?;
            if since.elapsed() >= delay {
                self.retry_after.remove(endpoint.authority());
                return Ok(endpoint);
            }
        }
    }

    async fn pause(&mut self, delay: Duration) -> Result<(), Shutdown> {
        let pause = sleep(delay);
        tokio::pin!(pause);
        loop {
            tokio::select! { biased;
                command = self.commands.recv() => apply(command, &self.shared)?,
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
                command = self.commands.recv() => return match apply(command, &shared) {
                    Ok(()) => Ended::Lost(DisconnectReason::Cut),
                    Err(shutdown) => Ended::Shutdown(shutdown),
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

    /// Writes what is queued and closes the transport, within a bounded time.
    async fn close_gracefully(&mut self, mut live: OpenTransport) {
        let sockets = self.sockets();
        let closing = async {
            live.flush(&sockets).await?;
            live.close().await
        };
        match timeout(CLOSE_TIMEOUT, closing).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!(%error, "close handshake failed"),
            Err(_elapsed) => tracing::debug!("closed before all queued packets were written"),
        }
        self.is_delayed = false;
        for socket in sockets {
            socket.on_transport_lost(&DisconnectReason::ClientDisconnect);
        }
    }
}

/// Also runs if the task's runtime shuts down, so that callers in other runtimes do not wait.
impl Drop for Connection {
    fn drop(&mut self) {
        self.commands.close();
        self.shared.negotiated.set_transport(None);
        self.sockets().iter().for_each(|socket| socket.end());
    }
}

/// Whether any socket needs a transport.
fn is_wanted(sockets: &Sockets) -> bool {
    sockets.iter().any(|socket| socket.is_active())
}

/// Applies a command. Unless the task must end, the caller drops its transport, if it has one.
fn apply(command: Option<Command>, shared: &Shared) -> Result<(), Shutdown> {
    let Some(Command { action, done }) = command else {
        return Err(Shutdown::Dropped);
    };
    match action {
        Action::Cut => {
            // The caller may have stopped waiting.
            done.send(()).ok();
            Ok(())
        }
        Action::Close => {
            for socket in shared.sockets.lock().iter() {
                socket.leave();
            }
            Err(Shutdown::Closed(done))
        }
        Action::Suspend => Err(Shutdown::Suspended(done)),
    }
}
