//! A scripted server: the test writes and expects literal packets. Loopback only.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use http::HeaderMap;
use roomcast_client::{
    BackoffOptions, Client, ClientOptions, Connected, DisconnectReason, Event, Inbox, Notice,
};
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ServerConfig, crypto};
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::server::{ErrorResponse, Request, Response};
use tokio_tungstenite::tungstenite::protocol::CloseFrame;
use tokio_tungstenite::{WebSocketStream, accept_hdr_async};

/// The timeout for every wait in a test. It is just below the client's own timeouts of 10 s, so
/// that they cannot end a wait.
const PATIENCE: Duration = Duration::from_secs(9);
/// How long a test waits to conclude that nothing arrives.
const SILENCE: Duration = Duration::from_millis(150);

/// An open packet with long intervals.
pub(crate) const OPEN: &str =
    r#"0{"sid":"e","upgrades":[],"pingInterval":25000,"pingTimeout":20000,"maxPayload":100000}"#;

/// Advances the test's clock in small steps, so that it stands still while the process is stalled.
pub(crate) fn steady_clock() {
    const STEP: Duration = Duration::from_millis(2);
    tokio::time::pause();
    tokio::spawn(async {
        // A paused clock does not jump while a blocking task runs.
        let rest = || tokio::task::spawn_blocking(|| std::thread::sleep(STEP));
        while rest().await.is_ok() {
            tokio::time::advance(STEP).await;
        }
    });
}

pub(crate) async fn soon<F: Future>(what: &str, future: F) -> F::Output {
    match timeout(PATIENCE, future).await {
        Ok(output) => output,
        Err(_) => panic!("{what}: not within {PATIENCE:?}"),
    }
}

/// The authority that signed the test certificates.
pub(crate) const AUTHORITY: &str = include_str!("../certificates/authority.pem");
/// For `localhost` and `127.0.0.1`.
pub(crate) const LOCAL: &str = include_str!("../certificates/local.pem");
/// For another host.
pub(crate) const OTHER: &str = include_str!("../certificates/other.pem");
/// The private key of both certificates. It is not a secret.
const KEY: &str = include_str!("../certificates/server.key");

/// A TCP or TLS stream.
pub(crate) trait Transport: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Transport for T {}

/// A listening server.
pub(crate) struct FakeServer {
    listener: TcpListener,
    tls: Option<TlsAcceptor>,
}

impl FakeServer {
    pub(crate) async fn start() -> Self {
        Self::start_at("127.0.0.1:0").await
    }

    pub(crate) async fn start_at(address: &str) -> Self {
        let listener = TcpListener::bind(address).await.unwrap();
        Self {
            listener,
            tls: None,
        }
    }

    /// Starts a server that uses TLS with this certificate.
    pub(crate) async fn start_secure(certificate: &str) -> Self {
        let chain = CertificateDer::pem_slice_iter(certificate.as_bytes());
        let chain = chain.collect::<Result<_, _>>().unwrap();
        let key = PrivateKeyDer::from_pem_slice(KEY.as_bytes()).unwrap();
        let provider = crypto::ring::default_provider().into();
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(chain, key)
            .unwrap();
        Self {
            tls: Some(TlsAcceptor::from(Arc::new(config))),
            ..Self::start().await
        }
    }

    pub(crate) fn url(&self) -> String {
        let scheme = if self.tls.is_some() { "wss" } else { "ws" };
        format!("{scheme}://{}", self.listener.local_addr().unwrap())
    }

    /// The next TCP connection.
    pub(crate) async fn accept_tcp(&self) -> TcpStream {
        soon("a connection", self.listener.accept())
            .await
            .unwrap()
            .0
    }

    /// The next connection, opened as a WebSocket with an open packet.
    pub(crate) async fn accept(&self) -> Peer {
        self.accept_with(OPEN).await
    }

    pub(crate) async fn accept_with(&self, open: &str) -> Peer {
        let stream = self.accept_tcp().await;
        let stream: Box<dyn Transport> = match &self.tls {
            Some(tls) => Box::new(soon("tls", tls.accept(stream)).await.unwrap()),
            None => Box::new(stream),
        };
        let (mut uri, mut headers) = (String::new(), HeaderMap::new());
        #[allow(clippy::result_large_err, reason = "the library's callback is so")]
        let note = |request: &Request, response: Response| -> Result<Response, ErrorResponse> {
            uri = request.uri().to_string();
            headers = request.headers().clone();
            Ok(response)
        };
        let socket = soon("a handshake", accept_hdr_async(stream, note))
            .await
            .unwrap();
        let mut peer = Peer {
            socket,
            uri,
            headers,
        };
        peer.send(open).await;
        peer
    }

    /// Accepts, expects `connect`, and answers with `reply`.
    pub(crate) async fn accept_connect(&self, connect: &str, reply: &str) -> Peer {
        let mut peer = self.accept().await;
        peer.expect(connect).await;
        peer.send(reply).await;
        peer
    }

    /// Accepts a connection whose client rejects the certificate.
    pub(crate) async fn expect_distrust(&self) {
        let stream = self.accept_tcp().await;
        let accepting = self.tls.as_ref().unwrap().accept(stream);
        assert!(soon("tls", accepting).await.is_err());
    }

    /// Asserts that no further connection arrives.
    pub(crate) async fn expect_no_connection(&self) {
        assert!(timeout(SILENCE, self.listener.accept()).await.is_err());
    }
}

/// The server's end of one connection.
pub(crate) struct Peer {
    socket: WebSocketStream<Box<dyn Transport>>,
    /// From the handshake request.
    pub uri: String,
    /// From the handshake request.
    pub headers: HeaderMap,
}

impl Peer {
    pub(crate) async fn send(&mut self, text: &str) {
        let message = Message::text(text.to_owned());
        soon("a send", self.socket.send(message)).await.unwrap();
    }

    /// Sends packets in one write, as a node does.
    pub(crate) async fn send_together(&mut self, texts: &[&str]) {
        for text in texts {
            let message = Message::text((*text).to_owned());
            soon("a send", self.socket.feed(message)).await.unwrap();
        }
        soon("a flush", self.socket.flush()).await.unwrap();
    }

    pub(crate) async fn send_binary(&mut self, bytes: &'static [u8]) {
        let message = Message::Binary(Bytes::from_static(bytes));
        soon("a send", self.socket.send(message)).await.unwrap();
    }

    pub(crate) async fn expect(&mut self, text: &str) {
        let message = soon(text, self.socket.next()).await;
        assert_eq!(message.unwrap().unwrap(), Message::text(text.to_owned()));
    }

    pub(crate) async fn expect_binary(&mut self, bytes: &'static [u8]) {
        let message = soon("a binary message", self.socket.next()).await;
        let expected = Message::Binary(Bytes::from_static(bytes));
        assert_eq!(message.unwrap().unwrap(), expected);
    }

    pub(crate) async fn exchange(&mut self, request: &str, response: &str) {
        self.expect(request).await;
        self.send(response).await;
    }

    /// The ack id and the payload of the next event.
    pub(crate) async fn request(&mut self) -> (u64, Value) {
        let message = soon("a request", self.socket.next()).await;
        let text = message.unwrap().unwrap().into_text().unwrap();
        let (head, payload) = text.split_at(text.find('[').unwrap());
        (head[2..].parse().unwrap(), payload.parse().unwrap())
    }

    /// Acknowledges the next event, and returns its payload.
    pub(crate) async fn acknowledge(&mut self, response: Value) -> Value {
        let (id, payload) = self.request().await;
        self.send(&format!("43{id}[{response}]")).await;
        payload
    }

    /// Accepts any CONNECT and responds with `reply`.
    pub(crate) async fn answer_connect(&mut self, reply: &str) {
        let message = soon("a connect", self.socket.next())
            .await
            .unwrap()
            .unwrap();
        assert!(message.to_text().unwrap().starts_with("40"), "{message:?}");
        self.send(reply).await;
    }

    /// How many of the next `of` messages are `text`.
    pub(crate) async fn count_texts(&mut self, text: &str, of: usize) -> usize {
        let mut count = 0;
        for _ in 0..of {
            let message = soon("a message", self.socket.next())
                .await
                .unwrap()
                .unwrap();
            count += usize::from(message == Message::text(text.to_owned()));
        }
        count
    }

    /// Asserts that the client sends nothing.
    pub(crate) async fn expect_silence(&mut self) {
        let message = timeout(SILENCE, self.socket.next()).await;
        assert!(message.is_err(), "{message:?}");
    }

    /// Asserts that the client closes with a close frame.
    pub(crate) async fn expect_close(&mut self) {
        let message = soon("a close frame", self.socket.next()).await;
        assert!(
            matches!(message, Some(Ok(Message::Close(_)))),
            "{message:?}"
        );
        // Reading on sends the close reply, and then the stream ends.
        while let Some(Ok(_)) = soon("the end", self.socket.next()).await {}
    }

    /// The TCP connection ends without a close frame.
    pub(crate) async fn expect_drop(&mut self) {
        let message = soon("the end", self.socket.next()).await;
        assert!(!matches!(message, Some(Ok(_))), "{message:?}");
    }

    /// Sends the close frame of a draining node, and returns the messages that still arrive.
    pub(crate) async fn drain(mut self) -> Vec<Message> {
        let frame = CloseFrame {
            code: 4001.into(),
            reason: "draining".into(),
        };
        self.socket.close(Some(frame)).await.unwrap();
        let mut messages = Vec::new();
        while let Some(Ok(message)) = soon("the end", self.socket.next()).await {
            messages.push(message);
        }
        messages
    }

    pub(crate) async fn close(mut self, code: u16, word: &'static str) {
        let frame = CloseFrame {
            code: code.into(),
            reason: word.into(),
        };
        soon("a close", self.socket.close(Some(frame)))
            .await
            .unwrap();
    }
}

/// Options with which a reconnect takes a few milliseconds.
pub(crate) fn hasty() -> ClientOptions {
    ClientOptions {
        backoff: BackoffOptions {
            initial: Duration::from_millis(10),
            max: Duration::from_millis(20),
            jitter: 0.5,
        },
        ..ClientOptions::default()
    }
}

/// A client of one server.
pub(crate) fn client_of(server: &FakeServer) -> Client {
    Client::builder([server.url()])
        .options(hasty())
        .build()
        .unwrap()
}

pub(crate) async fn connected(inbox: &mut Inbox) -> Connected {
    match soon("connected", inbox.recv()).await {
        Some(Notice::Connected(connected)) => connected,
        other => panic!("{other:?} instead of connected"),
    }
}

pub(crate) async fn disconnected(inbox: &mut Inbox) -> DisconnectReason {
    match soon("disconnected", inbox.recv()).await {
        Some(Notice::Disconnected { reason }) => reason,
        other => panic!("{other:?} instead of disconnected"),
    }
}

pub(crate) async fn event(inbox: &mut Inbox) -> Event {
    match soon("an event", inbox.recv()).await {
        Some(Notice::Event(event)) => event,
        other => panic!("{other:?} instead of an event"),
    }
}

/// Asserts that the inbox is empty.
pub(crate) async fn expect_no_notice(inbox: &mut Inbox) {
    let notice = timeout(SILENCE, inbox.recv()).await;
    assert!(notice.is_err(), "{notice:?}");
}
