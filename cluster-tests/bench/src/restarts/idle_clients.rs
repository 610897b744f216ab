//! Idle clients that count their reconnects. When a connection ends, its client reconnects to the
//! next node, as an unmodified client does behind a load balancer.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::{StreamExt, stream};
use roomcast_load::socket::LeanSocket;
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
                let (mut socket, answer) = LeanSocket::connect_with(nodes[at], "{}").await?;
                socket.join(&format!("room-{}", number % 100)).await?;
                io::Result::Ok((at, socket, member(&answer, "pid")))
            }
        });
        let mut connects = stream::iter(connects).buffer_unordered(CONNECTING);
        let (returns, mut tasks) = (Arc::<Reconnects>::default(), JoinSet::new());
        while let Some(connected) = connects.next().await {
            let (at, socket, pid) = connected?;
            let client = Client {
                nodes: nodes.to_vec(),
                at,
                pid,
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
    pid: String,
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
            let auth = format!(r#"{{"pid":"{}"}}"#, self.pid);
            match LeanSocket::connect_with(self.nodes[self.at], &auth).await {
                Ok((socket, answer)) => {
                    let pid = member(&answer, "pid");
                    if pid != self.pid {
                        self.returns.unrecovered.fetch_add(1, Ordering::Relaxed);
                        self.pid = pid;
                    }
                    return socket;
                }
                Err(error) => {
                    let is_told = ["HTTP/1.1 429", "HTTP/1.1 503"]
                        .iter()
                        .any(|it| error.to_string().starts_with(it));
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

fn member(answer: &str, name: &str) -> String {
    let answer: serde_json::Value = serde_json::from_str(answer).unwrap_or_default();
    answer[name].as_str().unwrap_or_default().to_owned()
}
