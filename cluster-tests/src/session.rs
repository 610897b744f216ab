//! One raw socket in one namespace, for tests of packet order. It keeps every event, responds
//! only to pings, and never reconnects.

use std::net::SocketAddr;
use std::time::Duration;

use roomcast_testkit::wire::{Frame, Packet, Wire, WireError, event};
use serde_json::{Value, json};

use crate::offset::Offset;

/// The deadline for an acknowledgement. The server responds within 5 s.
const ANSWER_WITHIN: Duration = Duration::from_secs(20);

/// A connected socket.
#[derive(Debug)]
pub struct Session {
    /// Its connection.
    pub wire: Wire,
    /// The response to the socket's CONNECT.
    pub connected: Packet,
    /// Events in the order of arrival: name, arguments, and the offset if there is one.
    pub events: Vec<Value>,
    /// The acknowledgement id of the latest request.
    last_id: u64,
}

impl Session {
    /// Connects to `/`. `query` is added to the usual parameters of the handshake.
    ///
    /// # Errors
    /// When the server is unreachable or does not accept the CONNECT.
    pub async fn open(addr: SocketAddr, query: &str, auth: &Value) -> Result<Self, WireError> {
        Self::over(Wire::connect(addr, query).await?, "/", auth).await
    }

    /// Connects to any namespace over an open connection.
    ///
    /// # Errors
    /// When the server does not accept the CONNECT.
    pub async fn over(mut wire: Wire, namespace: &str, auth: &Value) -> Result<Self, WireError> {
        let connected = wire.connect_namespace(namespace, auth).await?;
        if connected.kind != '0' {
            return Err(WireError::Protocol(format!("{connected:?}")));
        }
        Ok(Self {
            wire,
            connected,
            events: Vec::new(),
            last_id: 0,
        })
    }

    /// The socket id.
    #[must_use]
    pub fn sid(&self) -> &str {
        self.connected.text("/sid").unwrap_or_default()
    }

    /// The private session id for recovery.
    #[must_use]
    pub fn pid(&self) -> Option<&str> {
        self.connected.text("/pid")
    }

    /// The CONNECT payload that recovers this session. It has an offset only if an event has
    /// arrived.
    #[must_use]
    pub fn auth(&self) -> Value {
        let mut auth = json!({ "pid": self.pid() });
        if let Some(offset) = self.events.last().and_then(offset_text) {
            auth["offset"] = json!(offset);
        }
        auth
    }

    /// Emits with acknowledgement, and keeps the events that arrive before the acknowledgement.
    ///
    /// # Errors
    /// On timeout, or when another kind of packet arrives.
    pub async fn ask(&mut self, name: &str, args: &[Value]) -> Result<Value, WireError> {
        self.last_id += 1;
        let (text, attachments) = event(&self.connected.namespace, Some(self.last_id), name, args);
        self.wire.send_all(text, attachments).await;
        loop {
            let packet = self.wire.packet(ANSWER_WITHIN).await?;
            match (packet.kind, packet.id) {
                ('3' | '6', id) if id == Some(self.last_id) => return Ok(packet.data[0].clone()),
                _ => self.keep(packet)?,
            }
        }
    }

    /// Joins a room.
    ///
    /// # Errors
    /// When the acknowledgement has no offset.
    pub async fn join(&mut self, room: &str) -> Result<Offset, WireError> {
        read_offset(&self.ask("join", &[json!(room)]).await?)
    }

    /// Publishes to a `target` in the format of the `pubsub` handler.
    ///
    /// # Errors
    /// When the acknowledgement has no offset.
    pub async fn publish(
        &mut self,
        target: Value,
        name: &str,
        args: &[Value],
    ) -> Result<Offset, WireError> {
        let mut all = vec![target, json!(name)];
        all.extend_from_slice(args);
        read_offset(&self.ask("publish", &all).await?)
    }

    /// Reads until the session has `count` events.
    ///
    /// # Errors
    /// On timeout, or when another kind of packet arrives.
    pub async fn wait_events(&mut self, count: usize, within: Duration) -> Result<(), WireError> {
        while self.events.len() < count {
            let packet = self.wire.packet(within).await?;
            self.keep(packet)?;
        }
        Ok(())
    }

    /// Reads until the connection ends, keeps the events, and returns the close code and reason.
    ///
    /// # Errors
    /// On timeout, or when a packet other than an event arrives.
    pub async fn wait_closed(
        &mut self,
        within: Duration,
    ) -> Result<(Option<u16>, String), WireError> {
        loop {
            match self.wire.frame(within).await? {
                Frame::Closed { code, word } => return Ok((code, word)),
                Frame::Text(text) => {
                    let packet = Packet::parse(&text).ok_or(WireError::Protocol(text))?;
                    self.keep(packet)?;
                }
                Frame::Binary(_) => return Err(WireError::Protocol("binary".to_owned())),
            }
        }
    }

    fn keep(&mut self, packet: Packet) -> Result<(), WireError> {
        if !matches!(packet.kind, '2' | '5') {
            return Err(WireError::Protocol(format!("{packet:?}")));
        }
        self.events.push(packet.data);
        Ok(())
    }
}

/// The trailing offset of an event.
#[must_use]
pub fn offset_of(event: &Value) -> Option<Offset> {
    Offset::parse(offset_text(event)?)
}

fn offset_text(event: &Value) -> Option<&str> {
    event.as_array()?.last()?.as_str()
}

fn read_offset(answer: &Value) -> Result<Offset, WireError> {
    let text = answer["offset"].as_str();
    let offset = text.and_then(Offset::parse);
    offset.ok_or_else(|| WireError::Protocol(answer.to_string()))
}
