//! Runs one open transport: sends queued packets and dispatches incoming ones.

use bytes::Bytes;
use futures_util::StreamExt;
use roomcast_proto::engineio;
use roomcast_proto::socketio::{self, Assembled, Assembler, Limits, Packet};
use tokio::time::Instant;

use crate::connection::heartbeat::Heartbeat;
use crate::connection::write_half::{Sockets, WriteHalf};
use crate::options::ClientOptions;
use crate::state::DisconnectReason;
use crate::transport::{Message, Reader, TransportError, Unsent, Writer};
use crate::wire;

/// An open transport with its protocol state.
pub(crate) struct OpenTransport {
    pub(crate) reader: Reader,
    pub(crate) write_half: WriteHalf,
    pub(crate) heartbeat: Heartbeat,
    pub(crate) endpoint: String,
    /// Whether any namespace has connected on this transport.
    pub(crate) has_connected: bool,
    /// Joins packets with their attachments.
    assembler: Assembler,
    /// Limits for packets from the server.
    limits: Limits,
}

impl OpenTransport {
    /// Wraps a transport whose open packet has been read.
    pub(crate) fn new(
        transport: (Reader, Writer, Unsent),
        open: &engineio::OpenPacket,
        endpoint: String,
        options: &ClientOptions,
    ) -> Self {
        let event_bytes_max = options.message_bytes_max.saturating_mul(2);
        Self {
            reader: transport.0,
            write_half: WriteHalf::new(transport.1, transport.2),
            heartbeat: Heartbeat::new(open, Instant::now()),
            endpoint,
            has_connected: false,
            assembler: Assembler::new(event_bytes_max),
            limits: wire::limits(options.attachments_max),
        }
    }

    /// Queues the CONNECT of every socket that waits for one.
    pub(crate) fn connect_wanted(&mut self, sockets: &Sockets) {
        for socket in sockets {
            if let Some(connect) = socket.take_connect() {
                self.write_half.push(connect);
            }
        }
    }

    /// Writes all queued packets.
    pub(crate) async fn flush(&mut self, sockets: &Sockets) -> Result<(), TransportError> {
        self.write_half.flush(sockets).await
    }

    /// Sends a close frame and waits for the server's. Closing a TCP connection with unread bytes
    /// would reset it, and the server might lose the last packets.
    pub(crate) async fn close(mut self) -> Result<(), TransportError> {
        self.write_half.close().await?;
        while let Some(Ok(_)) = self.reader.next().await {}
        Ok(())
    }

    /// Writes queued packets while waiting for the next message, a failure or the ping timeout.
    pub(crate) async fn next(&mut self, sockets: &Sockets) -> Incoming {
        let has_backlog = self.write_half.has_backlog();
        let is_inbox_full = sockets.iter().any(|core| core.is_inbox_full());
        let may_read = !has_backlog && !is_inbox_full;
        // While the inbox is full, a ping may be waiting unread, so the timeout does not apply.
        let deadline = self.heartbeat.deadline();
        let write = async {
            match self.write_half.flush(sockets).await {
                Ok(()) if has_backlog => Incoming::Written,
                Ok(()) => std::future::pending().await,
                Err(error) => Incoming::Failed(error),
            }
        };
        tokio::select! { biased;
            incoming = write => incoming,
            message = self.reader.next(), if may_read => match message {
                Some(Ok(message)) => Incoming::Message(message),
                Some(Err(error)) => Incoming::Failed(error),
                None => Incoming::Failed(TransportError::end()),
            },
            () = tokio::time::sleep_until(deadline), if !is_inbox_full => Incoming::PingTimeout,
        }
    }

    /// Handles one message. An error closes the transport.
    pub(crate) fn receive(
        &mut self,
        message: Message,
        sockets: &Sockets,
    ) -> Result<(), DisconnectReason> {
        let assembled = match message {
            Message::Binary(bytes) => self.assembler.binary(bytes).map_err(parse_error)?,
            Message::Text(text) => {
                match engineio::Packet::decode_text(text).map_err(parse_error)? {
                    engineio::Packet::Message(text) => self.receive_text(text)?,
                    engineio::Packet::Binary(bytes) => {
                        self.assembler.binary(bytes).map_err(parse_error)?
                    }
                    engineio::Packet::Ping(data) => {
                        self.heartbeat.ping(Instant::now());
                        sockets.iter().for_each(|socket| socket.on_ping());
                        let pong = engineio::Packet::Pong(data).encode_text();
                        self.write_half.push(pong);
                        None
                    }
                    engineio::Packet::Noop => None,
                    engineio::Packet::Close => {
                        return Err(DisconnectReason::TransportClose {
                            code: None,
                            word: String::new(),
                        });
                    }
                    engineio::Packet::Open(_)
                    | engineio::Packet::Pong(_)
                    | engineio::Packet::Upgrade => {
                        return Err(parse_error("unexpected Engine.IO packet from the server"));
                    }
                }
            }
        };
        match assembled {
            None => Ok(()),
            Some(Assembled::Whole {
                packet,
                attachments,
            }) => self.route(packet, attachments, sockets),
            Some(Assembled::TooLarge { bytes, .. }) => {
                Err(parse_error(format!("packet of {bytes} bytes is too large")))
            }
            Some(Assembled::Refused { error, .. }) => Err(parse_error(error)),
        }
    }

    fn receive_text(&mut self, text: Bytes) -> Result<Option<Assembled>, DisconnectReason> {
        let packet = socketio::decode(text, &self.limits).map_err(parse_error)?;
        self.assembler.text(packet).map_err(parse_error)
    }

    /// Passes a complete packet to its socket. Ignores packets for namespaces without a socket.
    fn route(
        &mut self,
        packet: Packet,
        attachments: Vec<Bytes>,
        sockets: &Sockets,
    ) -> Result<(), DisconnectReason> {
        let namespace = packet.namespace();
        let Some(socket) = sockets.iter().find(|core| core.namespace() == namespace) else {
            tracing::debug!(%namespace, "packet for a namespace without a socket");
            return Ok(());
        };
        let taken = match packet {
            Packet::Connect { auth, .. } => {
                self.has_connected = true;
                socket.on_connect(auth.as_deref(), &self.endpoint)
            }
            Packet::Disconnect { .. } => {
                socket.on_server_disconnect();
                Ok(())
            }
            Packet::Event { id, data, .. } => socket.on_event(id, &data, attachments),
            Packet::Ack { id, data, .. } => socket.on_ack(id, &data, attachments),
            Packet::ConnectError { data, .. } => socket.on_connect_error(&data),
        };
        taken.map_err(parse_error)
    }
}

/// The result of waiting on a transport.
#[derive(Debug)]
pub(crate) enum Incoming {
    Message(Message),
    /// The write backlog that had paused reading is flushed.
    Written,
    /// The transport ended.
    Failed(TransportError),
    /// No ping arrived in time.
    PingTimeout,
}

/// Converts a protocol violation by the server into a disconnect reason.
fn parse_error(error: impl ToString) -> DisconnectReason {
    DisconnectReason::ParseError(error.to_string())
}

impl From<TransportError> for DisconnectReason {
    fn from(error: TransportError) -> Self {
        match error {
            TransportError::Closed { code, word } => Self::TransportClose { code, word },
            error => Self::TransportError(error.to_string()),
        }
    }
}
