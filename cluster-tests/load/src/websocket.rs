//! Carries Engine.IO messages over a WebSocket, and inspects them in its read buffer. A library
//! would allocate and validate each message, which costs more than a server needs to send it.

use std::fmt::Display;
use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

use crate::frame::{BINARY, CLOSE, CONTINUATION, PING, PONG, TEXT, frame_at, put_frame};
use crate::rejection::Rejection;

/// The default path of Socket.IO.
pub const PATH: &str = "/socket.io/";
/// The header lines of every WebSocket handshake.
pub const UPGRADE: &str = "Connection: Upgrade\r\nUpgrade: websocket\r\n\
                           Sec-WebSocket-Version: 13\r\n\
                           Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n";
/// The initial buffer size. The buffer grows when a frame does not fit.
const BUFFER_BYTES: usize = 8 * 1024;
/// The size limit of a handshake response.
const HEAD_BYTES_MAX: usize = 64 * 1024;
/// A larger message ends the connection.
const MESSAGE_BYTES_MAX: usize = 256 << 20;

/// A TCP connection, with or without TLS.
pub type Stream = Either<TcpStream, Box<TlsStream<TcpStream>>>;

/// A connection after its WebSocket handshake. It responds to pings whenever it reads.
#[derive(Debug)]
pub struct WebSocket {
    stream: Stream,
    buffer: Vec<u8>,
    /// Bytes in the buffer.
    filled: usize,
    /// Frames that have not been written completely.
    output: Vec<u8>,
    /// The bytes of `output` that the stream has taken.
    written: usize,
    /// The start of a message that a proxy has split into fragments.
    fragments: Vec<u8>,
}

impl WebSocket {
    /// Performs the handshake. Each parameter of `query` begins with `&`, and each of the further
    /// `headers` has its line end.
    ///
    /// # Errors
    /// When the server rejects the handshake.
    pub async fn open(
        mut stream: Stream,
        host: impl Display,
        (path, query): (&str, &str),
        headers: &str,
    ) -> io::Result<Self> {
        let request = format!(
            "GET {path}?EIO=4&transport=websocket&roomcast=1{query} HTTP/1.1\r\n\
             Host: {host}\r\n{headers}{UPGRADE}\r\n"
        );
        stream.write_all(request.as_bytes()).await?;
        stream.flush().await?;
        let mut socket = Self {
            stream,
            buffer: vec![0; BUFFER_BYTES],
            filled: 0,
            output: Vec::new(),
            written: 0,
            fragments: Vec::new(),
        };
        socket.read_response().await?;
        Ok(socket)
    }

    async fn read_response(&mut self) -> io::Result<()> {
        while self.filled < HEAD_BYTES_MAX {
            self.fill().await?;
            let head = &self.buffer[..self.filled];
            let Some(end) = head.windows(4).position(|bytes| bytes == b"\r\n\r\n") else {
                continue;
            };
            if !head.starts_with(b"HTTP/1.1 101") {
                let head = String::from_utf8_lossy(head);
                let status = head.lines().next().unwrap_or_default();
                return Err(Rejection::Handshake(status.to_owned()).into());
            }
            self.consume(end + 4);
            return Ok(());
        }
        Err(io::Error::other(
            "the response to the WebSocket handshake is too long",
        ))
    }

    /// Sends one text message, which consists of these parts.
    pub(crate) async fn send(&mut self, parts: &[&[u8]]) -> io::Result<()> {
        put_frame(&mut self.output, TEXT, parts);
        self.flush().await
    }

    /// Writes the pending frames. After a cancellation, the next call continues.
    async fn flush(&mut self) -> io::Result<()> {
        while self.written < self.output.len() {
            match self.stream.write(&self.output[self.written..]).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                count => self.written += count,
            }
        }
        self.stream.flush().await?;
        self.output.clear();
        self.written = 0;
        Ok(())
    }

    /// Reads once if the buffer has no message, and passes each complete message to `heed`.
    pub(crate) async fn read(&mut self, mut heed: impl FnMut(&[u8])) -> io::Result<()> {
        if frame_at(&self.buffer[..self.filled]).is_none() {
            self.fill().await?;
        }
        self.take(|message| {
            heed(message);
            None::<()>
        })?;
        if !self.output.is_empty() {
            self.flush().await?;
        }
        Ok(())
    }

    /// Reads until `pick` returns a value. Later messages stay unread. Cancel safe.
    ///
    /// # Errors
    /// When the connection ends first.
    pub async fn until<T>(&mut self, mut pick: impl FnMut(&[u8]) -> Option<T>) -> io::Result<T> {
        loop {
            if let Some(picked) = self.take(&mut pick)? {
                return Ok(picked);
            }
            self.fill().await?;
        }
    }

    /// Reads and discards one byte.
    pub(crate) async fn sip(&mut self) -> io::Result<()> {
        self.stream.read_u8().await.map(drop)
    }

    /// Handles the frames of the buffer until `pick` returns a value.
    fn take<T>(&mut self, mut pick: impl FnMut(&[u8]) -> Option<T>) -> io::Result<Option<T>> {
        let (mut at, mut picked) = (0, None);
        while picked.is_none()
            && let Some((opcode, start, end)) = frame_at(&self.buffer[at..self.filled])
        {
            let is_final = self.buffer[at] & 0x80 != 0;
            let payload = &self.buffer[at + start..at + end];
            match opcode {
                TEXT if is_final && payload == b"2" => put_frame(&mut self.output, TEXT, &[b"3"]),
                TEXT | BINARY if is_final => picked = pick(payload),
                CONTINUATION | TEXT | BINARY => {
                    self.fragments.extend(payload);
                    if is_final {
                        picked = pick(&std::mem::take(&mut self.fragments));
                    }
                }
                CLOSE => return Err(io::ErrorKind::ConnectionAborted.into()),
                PING => put_frame(&mut self.output, PONG, &[payload]),
                _ => {}
            }
            at += end;
        }
        self.consume(at);
        Ok(picked)
    }

    fn consume(&mut self, bytes: usize) {
        if bytes > 0 {
            self.buffer.copy_within(bytes..self.filled, 0);
            self.filled -= bytes;
        }
    }

    async fn fill(&mut self) -> io::Result<()> {
        if !self.output.is_empty() {
            self.flush().await?;
        }
        if self.filled + self.fragments.len() >= MESSAGE_BYTES_MAX {
            return Err(io::Error::other("a message from the server is too large"));
        }
        if self.filled == self.buffer.len() {
            self.buffer.resize(2 * self.buffer.len(), 0);
        }
        let count = self.stream.read(&mut self.buffer[self.filled..]).await?;
        if count == 0 {
            return Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                "the server closed the connection",
            ));
        }
        self.filled += count;
        Ok(())
    }
}
