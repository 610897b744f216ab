//! Engine.IO over HTTP long-polling, and its upgrade to WebSocket. (Engine.IO v4, "HTTP
//! long-polling" and "Upgrade".)
//!
//! A task sends the requests. The reader and the writer are channels to that task, so an upgrade is
//! invisible to them.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join;
use futures_util::{SinkExt, StreamExt, stream};
use roomcast_proto::engineio::{Packet, payload};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_util::sync::{CancellationToken, PollSender};
use tokio_util::task::AbortOnDropHandle;

use crate::endpoint::Endpoint;
use crate::transport::requests::Requests;
use crate::transport::websocket::{self, WebSocket};
use crate::transport::{
    Connector, Dialer, Message, Negotiated, Opened, Transport, TransportError, Transports, Unsent,
    open_packet,
};

/// The capacity of each channel. A full channel pauses its sender.
const MESSAGES_MAX: usize = 64;
/// After this time without a response to the probe, the connection stays on long-polling.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a pending GET may still deliver the server's last packets after a rejected POST.
const LAST_POLL_TIMEOUT: Duration = Duration::from_secs(1);
const PROBE: Bytes = Bytes::from_static(b"probe");

type Incoming = mpsc::Sender<Result<Message, TransportError>>;

/// Performs the handshake and starts polling.
pub(super) async fn open(connector: &Connector, endpoint: &Endpoint) -> Opened {
    let requests = |sid| Requests::new(connector.dialer.clone(), endpoint.clone(), sid);
    let mut gets = requests(None);
    let (first, rest) = payload::split_first(&gets.get().await?);
    let open = open_packet(first)?;
    gets.sid = Some(open.sid.clone());
    connector.negotiated.opened(Transport::Polling, &open);
    let (incoming, received) = mpsc::channel(MESSAGES_MAX);
    let (writer, outgoing) = mpsc::channel(MESSAGES_MAX);
    let is_offered = open.upgrades.iter().any(|name| name == "websocket");
    let unsent = Unsent::default();
    let session = Session {
        unsent: unsent.clone(),
        may_upgrade: is_offered && connector.transports == Transports::Upgrade,
        negotiated: connector.negotiated.clone(),
        incoming,
        outgoing,
    };
    let posts = requests(gets.sid.clone());
    let task = AbortOnDropHandle::new(tokio::spawn(session.run(gets, posts, rest)));
    let reader = stream::unfold((received, task), |(mut received, task)| async {
        Some((received.recv().await?, (received, task)))
    });
    let writer = PollSender::new(writer).sink_map_err(|_| TransportError::end());
    Ok(((Box::pin(reader.fuse()), Box::pin(writer), unsent), open))
}

/// The task's side of one Engine.IO session.
struct Session {
    unsent: Unsent,
    may_upgrade: bool,
    negotiated: Arc<Negotiated>,
    incoming: Incoming,
    /// Closed when the client closes the transport gracefully.
    outgoing: mpsc::Receiver<Message>,
}

impl Session {
    /// `rest` has the packets that followed the open packet.
    async fn run(mut self, gets: Requests, posts: Requests, rest: Option<Bytes>) {
        let serve = async {
            if let Some(rest) = rest {
                deliver(&rest, &self.incoming).await?;
            }
            let websocket = self.poll_until_upgrade(gets, posts).await?;
            self.relay(websocket).await
        };
        let error = serve.await.err().unwrap_or_else(TransportError::end);
        // The writer stays open, so that its error cannot overtake the last incoming messages.
        if self.incoming.send(Err(error)).await.is_ok() {
            self.incoming.closed().await;
        }
    }

    /// Polls until a WebSocket has passed the probe and the last requests have finished.
    async fn poll_until_upgrade(
        &mut self,
        gets: Requests,
        posts: Requests,
    ) -> Result<WebSocket, TransportError> {
        let probed = probe(gets.dialer.clone(), gets.endpoint.clone(), gets.sid.clone());
        let pause = CancellationToken::new();
        let mut polling = pin!(try_join(
            receive(gets, &self.incoming, &pause),
            send(
                posts,
                &mut self.outgoing,
                &self.unsent,
                self.negotiated.max_payload(),
                &pause
            ),
        ));
        let mut websocket = tokio::select! {
            ended = &mut polling => return ended.and(Err(TransportError::end())),
            Ok(Some(websocket)) = timeout(PROBE_TIMEOUT, probed), if self.may_upgrade => websocket,
        };
        pause.cancel();
        tokio::select! {
            paused = polling => paused.map(|_| websocket),
            _ = websocket.next() => Err(TransportError::failed("the WebSocket upgrade broke off")),
        }
    }

    /// Confirms the upgrade, and then moves messages between the channels and the WebSocket.
    async fn relay(&mut self, mut websocket: WebSocket) -> Result<(), TransportError> {
        websocket
            .send(Message::Text(Packet::Upgrade.encode_text()))
            .await?;
        self.negotiated.set_transport(Some(Transport::WebSocket));
        let (mut reader, writer) = websocket.into_halves(self.unsent.clone());
        let outgoing = stream::poll_fn(|cx| self.outgoing.poll_recv(cx));
        let read = async {
            while let Some(message) = reader.next().await {
                pass_on(message?, &self.incoming).await?;
            }
            Ok(())
        };
        tokio::select! { biased;
            ended = read => ended,
            Err(error) = outgoing.map(Ok).forward(writer) => Err(error),
        }
    }
}

/// Opens a WebSocket for the session. Returns `None` unless it carries packets in both directions.
async fn probe(dialer: Arc<Dialer>, endpoint: Endpoint, sid: Option<String>) -> Option<WebSocket> {
    let connected = websocket::connect(&dialer, &endpoint, sid.as_deref()).await;
    let log = |error: &TransportError| tracing::debug!(%error, "staying on long-polling");
    let mut websocket = connected.inspect_err(log).ok()?;
    let ping = Message::Text(Packet::Ping(PROBE).encode_text());
    websocket.send(ping).await.inspect_err(log).ok()?;
    let pong = websocket.next().await?.inspect_err(log).ok()?;
    (pong == Message::Text(Packet::Pong(PROBE).encode_text())).then_some(websocket)
}

async fn receive(
    mut gets: Requests,
    incoming: &Incoming,
    pause: &CancellationToken,
) -> Result<(), TransportError> {
    while !pause.is_cancelled() {
        deliver(&gets.get().await?, incoming).await?;
    }
    Ok(())
}

async fn deliver(body: &Bytes, incoming: &Incoming) -> Result<(), TransportError> {
    for text in body.split(|&byte| byte == payload::SEPARATOR) {
        pass_on(Message::Text(body.slice_ref(text)), incoming).await?;
    }
    Ok(())
}

async fn pass_on(message: Message, incoming: &Incoming) -> Result<(), TransportError> {
    let sent = incoming.send(Ok(message)).await;
    sent.map_err(|_| TransportError::end())
}

async fn send(
    mut posts: Requests,
    outgoing: &mut mpsc::Receiver<Message>,
    unsent: &Unsent,
    max_payload: usize,
    pause: &CancellationToken,
) -> Result<(), TransportError> {
    loop {
        let mut messages = Vec::new();
        tokio::select! { biased;
            () = pause.cancelled() => return Ok(()),
            _ = outgoing.recv_many(&mut messages, MESSAGES_MAX) => {}
        }
        if messages.is_empty() {
            posts.post(Packet::Close.encode_text()).await?;
            return Err(TransportError::end());
        }
        for body in payloads(messages, max_payload) {
            // Even a rejected POST may have been handled, if another node has forwarded it.
            let count = body.split(|&byte| byte == payload::SEPARATOR).count();
            unsent.take(count).ok_or_else(TransportError::end)?;
            let posted = posts.post(body).await;
            if let Err(TransportError::Refused { .. }) = posted {
                sleep(LAST_POLL_TIMEOUT).await;
            }
            posted?;
        }
    }
}

/// Packs messages into request bodies of at most `max_payload` bytes.
fn payloads(messages: Vec<Message>, max_payload: usize) -> Vec<Bytes> {
    let mut bodies: Vec<Vec<u8>> = Vec::new();
    for message in messages {
        let text = match message {
            Message::Text(text) => text,
            Message::Binary(bytes) => Packet::Binary(bytes).encode_text(),
        };
        match bodies.last_mut() {
            Some(body) if body.len() + 1 + text.len() <= max_payload => {
                body.push(payload::SEPARATOR);
                body.extend_from_slice(&text);
            }
            _ => bodies.push(text.into()),
        }
    }
    bodies.into_iter().map(Bytes::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_of_a_body_counts_separators_and_base64() {
        let messages = vec![Message::Text("4a".into()), Message::Binary("xyz".into())];
        assert_eq!(payloads(messages.clone(), 8), ["4a\x1ebeHl6"]);
        assert_eq!(payloads(messages, 7), ["4a", "beHl6"]);
    }
}
