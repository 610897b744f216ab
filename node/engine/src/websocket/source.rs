//! The read half of a WebSocket. It decodes the connection's bytes into Engine.IO packets.

use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::ready;

use bytes::{BufMut, Bytes};
use roomcast_core::limits;
use roomcast_proto::DecodeError;
use roomcast_proto::engineio::Packet;
use roomcast_proto::websocket::{Decoder, Event, Limits};
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};

use crate::frames::Frames;
use crate::outbox::Outbox;
use crate::transport::{PacketSource, TransportError};

#[derive(Debug)]
pub(crate) struct WebSocketSource<R> {
    io: R,
    decoder: Decoder,
}

impl<R: AsyncRead + Unpin + Send> WebSocketSource<R> {
    /// `received` holds the bytes that were read together with the handshake.
    pub(crate) fn new(io: R, max_payload: usize, received: &[u8]) -> Self {
        let limits = Limits {
            message_bytes_max: max_payload,
            fragments_max: limits::FRAGMENTS_MAX,
            reserve_bytes_max: limits::READ_RESERVE_BYTES_MAX,
        };
        Self {
            io,
            decoder: Decoder::new(limits, received),
        }
    }

    /// Returns the stream and the undecoded bytes. Call this between two messages.
    pub(crate) fn into_parts(self) -> (R, Bytes) {
        (self.io, self.decoder.rest())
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
        loop {
            match self.decoder.next()? {
                None => {}
                Some(Event::Text(text)) => return packet(text),
                Some(Event::Binary(bytes)) => return Ok(Packet::Binary(bytes)),
                Some(Event::Ping(payload)) => {
                    outbox.push_pong(Frames::websocket_pong(&payload));
                    continue;
                }
                Some(Event::Pong) => continue,
                Some(Event::Close) => return Err(TransportError::ClosedByPeer),
            }
            // Outside the `match`, or every idle session's future would reserve space for the
            // event.
            self.fill().await?;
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

fn packet(text: Bytes) -> Result<Packet, TransportError> {
    Packet::decode_text(text).map_err(|error| match error {
        DecodeError::NotUtf8 => TransportError::NotUtf8,
        error => error.into(),
    })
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
