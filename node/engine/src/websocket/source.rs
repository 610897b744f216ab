//! The read half of a WebSocket. It decodes the connection's bytes into Engine.IO packets.

use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::ready;

use bytes::{BufMut, Bytes};
use roomcast_proto::DecodeError;
use roomcast_proto::engineio::{Packet, v3};
use roomcast_proto::websocket::{Decoder, Event, Limits};
use roomcast_types::limits;
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};

use crate::account::{Account, UploadPart};
use crate::deflate::inflate;
use crate::error::TransportError;
use crate::frames::Frames;
use crate::outbox::Outbox;
use crate::transport::PacketSource;
use crate::wire::Framing;

/// The size above which an inflated packet must consist mostly of a message. Rate limits count only
/// the bytes of messages, so padding would make the node inflate without limit.
const PADDED_BYTES_MAX: usize = 128;

#[derive(Debug)]
pub(crate) struct WebSocketSource<R> {
    io: R,
    decoder: Decoder,
    is_eio3: bool,
    upload: Upload,
    /// A small compressed message that needs memory to be inflated, and whether it is text.
    deflated: Option<Box<(Bytes, bool)>>,
}

/// The state of the latest message in the session's account.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Upload {
    /// The message is within the allowance.
    None,
    Arriving,
    /// The handler has the message.
    Complete,
}

impl<R: AsyncRead + Unpin + Send> WebSocketSource<R> {
    /// `received` holds the bytes that were read together with the handshake.
    pub(crate) fn new(io: R, max_payload: usize, received: &[u8], framing: Framing) -> Self {
        let limits = Limits {
            message_bytes_max: max_payload,
            fragments_max: limits::FRAGMENTS_MAX,
            reserve_bytes_max: limits::UPLOAD_ALLOWANCE_BYTES,
        };
        Self {
            io,
            decoder: Decoder::new(limits, received).with_compression(framing.deflate.is_some()),
            is_eio3: framing.is_eio3,
            upload: Upload::None,
            deflated: None,
        }
    }

    /// Returns the stream and the undecoded bytes. Call this between two messages.
    pub(crate) fn into_parts(self) -> (R, Bytes) {
        (self.io, self.decoder.rest())
    }

    /// Decodes the message that the decoder has just returned, unless it needs memory first.
    fn packet(
        &mut self,
        message: Bytes,
        is_text: bool,
        account: &Account,
    ) -> Option<Result<Packet, TransportError>> {
        let limit = self.decoder.limits().message_bytes_max;
        let mut bytes_max = limit.min(limits::UPLOAD_ALLOWANCE_BYTES);
        if self.upload == Upload::Arriving {
            (self.upload, bytes_max) = (Upload::Complete, limit);
            account.complete(UploadPart::Message);
        }
        if !self.decoder.is_compressed() {
            return Some(self.decode(message, is_text));
        }
        match inflate(&message, bytes_max) {
            Err(TransportError::TooLarge) if bytes_max < limit => {
                self.deflated = Some(Box::new((message, is_text)));
                None
            }
            inflated => Some(inflated.and_then(|message| self.decode_inflated(message, is_text))),
        }
    }

    /// Continues a message that exceeds the allowance, after the node has memory for it.
    async fn continue_upload(
        &mut self,
        account: &Account,
    ) -> Option<Result<Packet, TransportError>> {
        let (received, expected) = self.decoder.progress();
        let received = received.max(limits::UPLOAD_ALLOWANCE_BYTES);
        self.upload = Upload::Arriving;
        let receiving = account.receive(UploadPart::Message, received, expected);
        if let Err(rejected) = receiving.await {
            return Some(Err(rejected.into()));
        }
        match self.deflated.take() {
            Some(deflated) => self.packet(deflated.0, deflated.1, account),
            None => self.fill().await.err().map(Err),
        }
    }

    /// Returns the next packet that has arrived completely.
    fn next_received(&mut self, outbox: &Outbox) -> Result<Option<Packet>, TransportError> {
        while self.deflated.is_none()
            && let Some(event) = self.decoder.next()?
        {
            let (message, is_text) = match event {
                Event::Text(text) => (text, true),
                Event::Binary(bytes) => (bytes, false),
                Event::Ping(payload) => {
                    outbox.push_pong(Frames::websocket_pong(&payload));
                    continue;
                }
                Event::Pong => continue,
                // Unacceptable data, invalid data, and a message too big (RFC 6455, 7.4.1).
                Event::Close(Some(1003 | 1007 | 1009)) => {
                    return Err(TransportError::RejectedByPeer);
                }
                Event::Close(_) => return Err(TransportError::ClosedByPeer),
            };
            return self.packet(message, is_text, &outbox.account).transpose();
        }
        Ok(None)
    }

    fn decode_inflated(&self, message: Bytes, is_text: bool) -> Result<Packet, TransportError> {
        let inflated = message.len();
        let packet = self.decode(message, is_text)?;
        match &packet {
            Packet::Message(data) | Packet::Binary(data) if data.len() >= inflated / 2 => {
                Ok(packet)
            }
            _ if inflated <= PADDED_BYTES_MAX => Ok(packet),
            _ => Err(TransportError::Protocol("compressed packet is padded")),
        }
    }

    fn decode(&self, message: Bytes, is_text: bool) -> Result<Packet, TransportError> {
        let packet = match (is_text, self.is_eio3) {
            (true, false) => Packet::decode_text(message),
            (false, false) => Ok(Packet::Binary(message)),
            (true, true) => v3::decode_text(message),
            (false, true) => v3::decode_binary(&message),
        };
        packet.map_err(|error| match error {
            DecodeError::NotUtf8 => TransportError::NotUtf8,
            error => error.into(),
        })
    }

    /// Reads the available bytes into the decoder.
    async fn fill(&mut self) -> Result<(), TransportError> {
        if let Some((message, len)) = self.decoder.direct(limits::READ_CHUNK_BYTES) {
            // Cancel safe: bytes are appended to the message only when the future completes.
            let len = self.io.read_buf(&mut message.limit(len)).await?;
            self.decoder.filled(len);
            return if len == 0 {
                Err(TransportError::Ended)
            } else {
                Ok(())
            };
        }
        match read_chunk(&mut self.io, |bytes| self.decoder.feed(bytes)).await? {
            0 => Err(TransportError::Ended),
            _ => Ok(()),
        }
    }
}

impl<R: AsyncRead + Unpin + Send> PacketSource for WebSocketSource<R> {
    async fn next(&mut self, outbox: &Outbox) -> Result<Packet, TransportError> {
        if self.upload == Upload::Complete {
            self.upload = Upload::None;
            outbox.account.release(UploadPart::Message);
        }
        loop {
            if let Some(packet) = self.next_received(outbox)? {
                return Ok(packet);
            }
            if self.deflated.is_none() && self.decoder.progress().0 < limits::UPLOAD_ALLOWANCE_BYTES
            {
                self.fill().await?;
                continue;
            }
            // Boxed, or every idle session's future would reserve space for it.
            if let Some(packet) = Box::pin(self.continue_upload(&outbox.account)).await {
                return packet;
            }
        }
    }

    async fn linger(&mut self) {
        let mut total = 0;
        while let Ok(len @ 1..) = read_chunk(&mut self.io, |_| ()).await {
            total += len;
            if total > limits::CLOSE_LINGER_BYTES_MAX {
                return;
            }
        }
    }
}

/// Reads once into a stack buffer, so that an idle connection holds no read buffer.
async fn read_chunk<R: AsyncRead + Unpin>(
    io: &mut R,
    mut take: impl FnMut(&[u8]),
) -> io::Result<usize> {
    poll_fn(|cx| {
        let mut chunk = [const { MaybeUninit::uninit() }; limits::READ_CHUNK_BYTES];
        let mut buffer = ReadBuf::uninit(&mut chunk);
        ready!(Pin::new(&mut *io).poll_read(cx, &mut buffer))?;
        take(buffer.filled());
        Ok(buffer.filled().len()).into()
    })
    .await
}
