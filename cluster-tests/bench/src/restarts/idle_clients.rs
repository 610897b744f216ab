//! Idle clients that count their reconnects. When a connection ends, its client reconnects to the
//! next node, as an unmodified client does behind a load balancer.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::{StreamExt, stream};
use roomcast_load::rejection::Rejection;
use roomcast_load::session::Session;
use roomcast_load::socket::LeanSocket;
use serde_json::json;
use tokio::task::JoinSet;

use crate::load::retry::Retry;

/// Concurrent connects at the start.
const CONNECTING: usize = 64;

/// The reconnect statistics of a crowd.
#[derive(Debug, Default)]
pub(crate) struct Reconnects {
    pub(crate) succeeded: AtomicUsize,
    /// Reconnects that got a new session.
    pub(crate) unrecovered: AtomicUsize,
    /// Attempts that got a 429 or a 503.
    pub(crate) told_to_wait: AtomicUsize,
    /// Attempts that failed otherwise.
    pub(crate) failed: AtomicUsize,
}

/// A set of idle clients. Dropping it stops them.
pub(crate) struct IdleClients {
    pub(crate) returns: Arc<Reconnects>,
    _tasks: JoinSet<()>,
}

impl IdleClients {
    /// Connects `count` clients to the nodes in turn.
    pub(crate) async fn gather(nodes: &[SocketAddr], count: usize) -> io::Result<Self> {
        let connects = (0..count).map(|number| {
            let at = number % nodes.len();
            async move {
                let (mut socket, payload) = LeanSocket::connect_with(nodes[at], "{}").await?;
                socket.join(&format!("room-{}", number % 100)).await?;
                io::Result::Ok((at, socket, payload))
            }
        });
        let mut connects = stream::iter(connects).buffer_unordered(CONNECTING);
        let (returns, mut tasks) = (Arc::<Reconnects>::default(), JoinSet::new());
        while let Some(connected) = connects.next().await {
            let (at, socket, payload) = connected?;
            let mut session = Session::default();
            session.connected(&payload);
            let client = Client {
                nodes: nodes.to_vec(),
                at,
                session,
                returns: Arc::clone(&returns),
            };
            tasks.spawn(client.live(socket));
        }
        drop(connects);
        Ok(Self {
            returns,
            _tasks: tasks,
        })
    }
}

struct Client {
    nodes: Vec<SocketAddr>,
    at: usize,
    session: Session,
    returns: Arc<Reconnects>,
}

impl Client {
    async fn live(mut self, mut socket: LeanSocket) {
        loop {
            while socket.read(|_| ()).await.is_ok() {}
            drop(socket);
            socket = self.come_back().await;
            self.returns.succeeded.fetch_add(1, Ordering::Relaxed);
        }
    }

    async fn come_back(&mut self) -> LeanSocket {
        let mut attempt = 0;
        loop {
            Retry::Backoff.wait_before(attempt).await;
            attempt += 1;
            self.at = (self.at + 1) % self.nodes.len();
            match LeanSocket::connect_with(self.nodes[self.at], &self.session.auth(json!({}))).await
            {
                Ok((socket, payload)) => {
                    if !self.session.connected(&payload) {
                        self.returns.unrecovered.fetch_add(1, Ordering::Relaxed);
                    }
                    return socket;
                }
                Err(error) => {
                    let code = Rejection::of(&error).map(Rejection::code);
                    let is_told =
                        code.is_some_and(|it| it.starts_with("429") || it.starts_with("503"));
                    let count = match is_told {
                        true => &self.returns.told_to_wait,
                        false => &self.returns.failed,
                    };
                    count.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
    }
}
