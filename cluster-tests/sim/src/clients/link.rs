//! An Engine.IO connection over WebSocket or long-polling. Each request goes to a random node.

use std::cell::Cell;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use futures_util::{SinkExt, StreamExt};
use roomcast_platform::edge::TcpStream;
use serde_json::Value;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::{WebSocketStream, client_async};

use crate::api::{Failure, request};
use crate::run::Run;
use crate::world::random_ms;

const PATH: &str = "/socket.io/?EIO=4&roomcast=1";
const SEPARATOR: &str = "\u{1e}";
const QUEUE_MAX: usize = 1024;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

type WebSocket = WebSocketStream<TcpStream>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transport {
    WebSocket,
    Polling,
    /// Long-polling, and an upgrade to WebSocket at a random time.
    Upgrading,
}

/// Dropping it closes the connection without a goodbye.
pub(crate) struct Link {
    /// Ends with the error that closed the connection. It holds only one packet, so a client that
    /// does not read stops its transport.
    pub(crate) incoming: mpsc::Receiver<Result<String, String>>,
    /// The node at the other end of the WebSocket, if there is one.
    pub(super) node: Rc<Cell<Option<IpAddr>>>,
    outgoing: mpsc::Sender<String>,
    task: JoinHandle<()>,
}

struct Pump {
    host: Option<IpAddr>,
    run: &'static Run,
    incoming: mpsc::Sender<Result<String, String>>,
    node: Rc<Cell<Option<IpAddr>>>,
}

impl Link {
    pub(crate) fn open(run: &'static Run, transport: Transport) -> Self {
        Self::open_at(run, transport, None)
    }

    /// Bypasses the load balancer if `host` is given.
    pub(crate) fn open_at(run: &'static Run, transport: Transport, host: Option<IpAddr>) -> Self {
        let (sender, incoming) = mpsc::channel(1);
        let (outgoing, mut to_send) = mpsc::channel(QUEUE_MAX);
        let node = Rc::<Cell<_>>::default();
        let pump = Pump {
            host,
            run,
            incoming: sender,
            node: Rc::clone(&node),
        };
        let task = tokio::task::spawn_local(async move {
            if let Err(error) = pump.run(transport, &mut to_send).await {
                pump.incoming.send(Err(error.to_string())).await.ok();
            }
        });
        Self {
            incoming,
            node,
            outgoing,
            task,
        }
    }

    pub(crate) fn send(&self, packet: String) {
        self.outgoing.try_send(packet).ok();
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Pump {
    async fn run(
        &self,
        transport: Transport,
        to_send: &mut mpsc::Receiver<String>,
    ) -> Result<(), Failure> {
        let (socket, node) = match transport {
            Transport::WebSocket => {
                let (mut socket, node) = self.open_websocket("").await?;
                timeout(HANDSHAKE_TIMEOUT, next_text(&mut socket)).await??;
                (socket, node)
            }
            _ => {
                self.poll(transport == Transport::Upgrading, to_send)
                    .await?
            }
        };
        self.node.set(Some(node));
        let (mut sink, mut stream) = socket.split();
        let read = async {
            loop {
                self.incoming
                    .send(Ok(next_text(&mut stream).await?))
                    .await?;
            }
        };
        let write = async {
            while let Some(packet) = to_send.recv().await {
                sink.send(Message::text(packet)).await?;
            }
            Ok(())
        };
        tokio::select! { result = read => result, result = write => result }
    }

    fn any_node(&self) -> Result<IpAddr, Failure> {
        let host = self.host.or_else(|| self.run.cluster.balance());
        Ok(host.ok_or("no node is running")?)
    }

    async fn open_websocket(&self, query: &str) -> Result<(WebSocket, IpAddr), Failure> {
        let node = self.any_node()?;
        let open = async {
            let stream = TcpStream::connect(format!("{node}:3000")).await?;
            let url = format!("ws://{node}:3000{PATH}&transport=websocket{query}");
            Ok((client_async(url, stream).await?.0, node))
        };
        timeout(HANDSHAKE_TIMEOUT, open).await?
    }

    async fn http(&self, query: &str, body: Option<String>) -> Result<String, Failure> {
        let path = format!("{PATH}&transport=polling{query}");
        let body = body.map(|body| ("text/plain;charset=UTF-8", body));
        let response = request((self.any_node()?, 3000), &path, body).await?;
        Ok(String::from_utf8(response.into())?)
    }

    /// Polls until the connection breaks, or until it has been upgraded.
    async fn poll(
        &self,
        upgrades: bool,
        to_send: &mut mpsc::Receiver<String>,
    ) -> Result<(WebSocket, IpAddr), Failure> {
        let is_calm = self.run.is_calm.get();
        let open = timeout(HANDSHAKE_TIMEOUT, self.http("", None)).await??;
        let open: Value = serde_json::from_str(open.get(1..).unwrap_or_default())?;
        let sid = format!("&sid={}", open["sid"].as_str().unwrap_or_default());
        let (is_pausing, pause) = (Cell::new(false), Notify::new());
        let gets = async {
            let mut polls = 0_u64;
            while !is_pausing.get() {
                polls += 1;
                let stamped = format!("{sid}&t=s{polls}");
                for packet in self.http(&stamped, None).await?.split(SEPARATOR) {
                    self.incoming.send(Ok(packet.to_owned())).await?;
                }
            }
            Ok::<_, Failure>(())
        };
        let posts = async {
            loop {
                let mut packets = Vec::new();
                tokio::select! {
                    biased;
                    () = pause.notified() => return Ok(()),
                    _ = to_send.recv_many(&mut packets, QUEUE_MAX) => {}
                }
                self.http(&sid, Some(packets.join(SEPARATOR))).await?;
            }
        };
        let upgrade = async {
            if upgrades {
                sleep(random_ms(0..if is_calm { 100 } else { 3_000 })).await;
                let probed = timeout(HANDSHAKE_TIMEOUT, self.probe(&sid)).await;
                let probed = probed.unwrap_or_else(|elapsed| Err(elapsed.into()));
                // After a failed probe, a client keeps polling. Without a fault, none may fail.
                if probed.is_ok() || is_calm {
                    is_pausing.set(true);
                    pause.notify_one();
                    return probed;
                }
            }
            std::future::pending().await
        };
        let ((), (), (mut socket, node)) = tokio::try_join!(gets, posts, upgrade)?;
        socket.send(Message::text("5")).await?;
        Ok((socket, node))
    }

    async fn probe(&self, sid: &str) -> Result<(WebSocket, IpAddr), Failure> {
        let (mut socket, node) = self.open_websocket(sid).await?;
        socket.send(Message::text("2probe")).await?;
        next_text(&mut socket).await?;
        Ok((socket, node))
    }
}

async fn next_text<E: Into<Failure>>(
    stream: &mut (impl StreamExt<Item = Result<Message, E>> + Unpin),
) -> Result<String, Failure> {
    match stream
        .next()
        .await
        .ok_or("the connection is closed")?
        .map_err(Into::into)?
    {
        Message::Text(text) => Ok(text.to_string()),
        other => Err(format!("{other:?}").into()),
    }
}
