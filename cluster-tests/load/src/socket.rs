//! The Socket.IO client of all benchmarks, for Roomcast and for the other servers.
//!
//! Every method fails when the connection ends. A negative response is a [`Rejection`].

use std::io::{self, Write};
use std::net::SocketAddr;

use serde_json::Value;

use crate::connector::Connector;
use crate::packet::{Kind, Packet};
use crate::rejection::Rejection;
use crate::websocket::WebSocket;

/// A connection with sockets in one or more namespaces, of which one is selected.
#[derive(Debug)]
pub struct LeanSocket {
    websocket: WebSocket,
    namespace: String,
    next_id: u64,
    /// The start of the packet that is being sent. It is kept to save an allocation.
    head: Vec<u8>,
}

impl LeanSocket {
    /// Wraps a WebSocket whose Engine.IO handshake has been read.
    #[must_use]
    pub fn over(websocket: WebSocket) -> Self {
        Self {
            websocket,
            namespace: "/".to_owned(),
            next_id: 0,
            head: Vec::new(),
        }
    }

    /// Connects to the main namespace, without TLS and without a payload.
    pub async fn connect(addr: SocketAddr) -> io::Result<Self> {
        Ok(Self::connect_with(addr, "").await?.0)
    }

    /// Like [`Self::connect`], with a payload. Also returns the server's payload.
    pub async fn connect_with(addr: SocketAddr, auth: &str) -> io::Result<(Self, String)> {
        Self::open(&Connector::default(), addr, "/", auth).await
    }

    /// Opens a WebSocket, and [enters](Self::enter) a namespace.
    pub async fn open(
        connector: &Connector,
        addr: SocketAddr,
        namespace: &str,
        auth: &str,
    ) -> io::Result<(Self, String)> {
        let mut socket = Self::over(connector.websocket(addr, "").await?);
        socket.skip_to(b"0{").await?;
        let payload = socket.enter(namespace, auth).await?;
        Ok((socket, payload))
    }

    /// Upgrades a long-polling connection.
    pub async fn upgrade(addr: SocketAddr, sid: &str) -> io::Result<Self> {
        let (connector, query) = (Connector::default(), format!("&sid={sid}"));
        let mut socket = Self::over(connector.websocket(addr, &query).await?);
        socket.send(b"2probe").await?;
        socket.skip_to(b"3probe").await?;
        socket.send(b"5").await?;
        Ok(socket)
    }

    /// The selected namespace.
    #[must_use]
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Selects the namespace of the following packets.
    pub fn select(&mut self, namespace: &str) {
        namespace.clone_into(&mut self.namespace);
    }

    /// Selects a namespace, and connects to it. `auth` is a JSON object, or empty. Returns the
    /// server's CONNECT payload.
    pub async fn enter(&mut self, namespace: &str, auth: &str) -> io::Result<String> {
        self.request_entry(namespace, auth).await?;
        let response = |message: &[u8]| {
            Some(match Packet::parse(message) {
                Some(packet) if packet.namespace != namespace => return None,
                Some(packet) if packet.kind == Kind::Connect => Ok(packet.text()),
                Some(packet) if packet.kind == Kind::ConnectError => {
                    Err(Rejection::Connect(packet.text()).into())
                }
                _ => Err(io::Error::other("the response to CONNECT is invalid")),
            })
        };
        self.websocket.until(response).await?
    }

    /// Like [`Self::enter`], without waiting for the response.
    pub async fn request_entry(&mut self, namespace: &str, auth: &str) -> io::Result<()> {
        self.select(namespace);
        self.send_packet(b"40", None, auth).await
    }

    /// Ends the session in the selected namespace.
    pub async fn disconnect(&mut self) -> io::Result<()> {
        self.send_packet(b"41", None, "").await
    }

    /// Sends an event with the next acknowledgement ID. `event` is the JSON array of its name and
    /// arguments.
    pub async fn emit(&mut self, event: &str) -> io::Result<()> {
        let id = self.new_id();
        self.emit_as(id, event).await
    }

    /// Like [`Self::emit`], with the caller's ID.
    pub async fn emit_as(&mut self, id: u64, event: &str) -> io::Result<()> {
        self.send_packet(b"42", Some(id), event).await
    }

    /// Waits for the next acknowledgement, whatever its ID. Earlier events go to `heed`.
    pub async fn acknowledgement(&mut self, heed: impl FnMut(&[u8])) -> io::Result<()> {
        self.response(None, heed, |_| ()).await
    }

    /// Emits an event, and waits for its own acknowledgement.
    pub async fn ask(&mut self, event: &str) -> io::Result<()> {
        let id = self.new_id();
        self.emit_as(id, event).await?;
        self.response(Some(id), |_| (), |_| ()).await
    }

    /// Like [`Self::ask`], and returns the acknowledgement's first argument.
    pub async fn query(&mut self, event: &str) -> io::Result<Value> {
        let id = self.new_id();
        self.emit_as(id, event).await?;
        let mut arguments = self
            .response(Some(id), |_| (), |packet| packet.json())
            .await?;
        Ok(arguments.get_mut(0).map(Value::take).unwrap_or_default())
    }

    /// Joins a room, whose name must need no escapes in JSON.
    pub async fn join(&mut self, room: &str) -> io::Result<()> {
        self.ask(&format!("[\"join\",\"{room}\"]")).await
    }

    /// Sends a whole message.
    pub async fn send(&mut self, message: &[u8]) -> io::Result<()> {
        self.websocket.send(&[message]).await
    }

    /// Reads once if the buffer has no message, and passes each complete message except pings to
    /// `heed`. Cancel safe.
    pub async fn read(&mut self, heed: impl FnMut(&[u8])) -> io::Result<()> {
        self.websocket.read(heed).await
    }

    /// The next message that is not a ping. Cancel safe.
    pub async fn next(&mut self) -> io::Result<Vec<u8>> {
        self.websocket.until(|message| Some(message.to_vec())).await
    }

    /// Reads and discards one byte. The socket can read no message afterwards.
    pub async fn sip(&mut self) -> io::Result<()> {
        self.websocket.sip().await
    }

    fn new_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id - 1
    }

    async fn send_packet(&mut self, kind: &[u8], id: Option<u64>, data: &str) -> io::Result<()> {
        kind.clone_into(&mut self.head);
        if self.namespace != "/" {
            self.head.extend(self.namespace.as_bytes());
            self.head.push(b',');
        }
        if let Some(id) = id {
            write!(self.head, "{id}")?;
        }
        self.websocket.send(&[&self.head, data.as_bytes()]).await
    }

    /// Waits for the acknowledgement with an ID, or for any. Reads a positive one.
    async fn response<T>(
        &mut self,
        id: Option<u64>,
        mut heed: impl FnMut(&[u8]),
        read: impl Fn(Packet<'_>) -> T,
    ) -> io::Result<T> {
        let response = |message: &[u8]| {
            let packet = Packet::parse(message)?;
            match packet.kind {
                Kind::Ack if id.is_some() && packet.id != id => None,
                Kind::Ack if packet.is_ok() => Some(Ok(read(packet))),
                Kind::Ack => Some(Err(Rejection::Request(packet.text()).into())),
                Kind::Disconnect => Some(Err(io::ErrorKind::ConnectionAborted.into())),
                _ => {
                    heed(message);
                    None
                }
            }
        };
        self.websocket.until(response).await?
    }

    async fn skip_to(&mut self, prefix: &[u8]) -> io::Result<()> {
        let found = |message: &[u8]| message.starts_with(prefix).then_some(());
        self.websocket.until(found).await
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::frame::put_server_frame;

    /// A server that sends a status and messages at once, whatever its client sends.
    async fn scripted(status: &str, messages: &[&str]) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        let mut output = format!("HTTP/1.1 {status}\r\n\r\n").into_bytes();
        for message in messages {
            put_server_frame(&mut output, message.as_bytes());
        }
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.write_all(&output).await.unwrap();
            drop(stream.read_to_end(&mut Vec::new()).await);
        });
        addr
    }

    fn code(error: &io::Error) -> Option<String> {
        Rejection::of(error).map(Rejection::code)
    }

    #[tokio::test]
    async fn a_rejected_handshake_has_its_status() {
        let addr = scripted("429 Too Many Requests", &[]).await;
        let error = LeanSocket::connect(addr).await.unwrap_err();
        assert_eq!(code(&error).unwrap(), "429 Too Many Requests");
    }

    #[tokio::test]
    async fn a_rejection_differs_from_a_disconnect_and_leaves_later_messages_unread() {
        let script = [
            "0{}",
            r#"40{"sid":"s"}"#,
            r#"42["of another namespace"]"#,
            r#"44/a,{"message":"no","data":{"code":"forbidden"}}"#,
            r#"40/b,{"sid":"t"}"#,
            r#"42/b,["early"]"#,
            "2",
            r#"43/b,0[{"ok":false,"error":{"code":"overloaded"}}]"#,
            r#"43/b,0[{"ok":true,"count":"of an earlier request"}]"#,
            r#"43/b,1[{"ok":true,"count":3}]"#,
            "41/b,",
        ];
        let addr = scripted("101 Switching Protocols", &script).await;
        let mut socket = LeanSocket::connect(addr).await.unwrap();
        let error = socket.enter("/a", "").await.unwrap_err();
        assert_eq!(code(&error).unwrap(), "forbidden");
        assert_eq!(socket.enter("/b", "").await.unwrap(), r#"{"sid":"t"}"#);

        let mut events = Vec::new();
        socket.emit(r#"["e"]"#).await.unwrap();
        let response = socket.acknowledgement(|event| events.push(event.to_vec()));
        assert_eq!(code(&response.await.unwrap_err()).unwrap(), "overloaded");
        assert_eq!(events, [script[5].as_bytes()]);
        assert_eq!(socket.query(r#"["e"]"#).await.unwrap()["count"], 3);
        assert_eq!(code(&socket.ask(r#"["e"]"#).await.unwrap_err()), None);
    }
}
