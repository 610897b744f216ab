//! A minimal Socket.IO connection that inspects incoming frames in its read buffer.

use std::fmt::Display;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

use crate::frame::{frame_at, put_frame, put_pong};

/// The default path of Socket.IO.
pub const PATH: &str = "/socket.io/";
/// The initial buffer size. The buffer grows when a frame does not fit.
const BUFFER_BYTES: usize = 8 * 1024;
/// The size limit of a handshake response.
const HEAD_BYTES_MAX: usize = 64 * 1024;
/// A larger message ends the connection.
const MESSAGE_BYTES_MAX: usize = 256 << 20;

/// A TCP connection, with or without TLS.
pub type Stream = Either<TcpStream, Box<TlsStream<TcpStream>>>;

/// A connection after its WebSocket handshake.
#[derive(Debug)]
pub struct LeanSocket<S = Stream> {
    stream: S,
    buffer: Vec<u8>,
    /// Bytes in the buffer.
    filled: usize,
    /// Frames that have not been written completely.
    output: Vec<u8>,
    /// The bytes of `output` that the stream has taken.
    written: usize,
    /// The start of a message that a proxy has split into fragments.
    fragments: Vec<u8>,
    /// Further header lines of the handshake.
    headers: &'static str,
    /// The namespace of [`LeanSocket::packet`] and of joins, unless it is the main one.
    namespace: Option<Box<str>>,
}

impl LeanSocket {
    /// Opens a WebSocket and connects to the main namespace.
    ///
    /// # Errors
    /// When the server rejects the handshake or the CONNECT.
    pub async fn connect(addr: SocketAddr) -> io::Result<Self> {
        let mut socket = Self::open(addr).await?;
        socket.begin(addr, "").await?;
        Ok(socket)
    }

    /// Opens a WebSocket without connecting to a namespace.
    ///
    /// # Errors
    /// When the server rejects the handshake.
    pub async fn handshake(addr: SocketAddr) -> io::Result<Self> {
        let mut socket = Self::open(addr).await?;
        socket.upgrade(addr, PATH, "").await?;
        socket.wait_for(b"0{").await?;
        Ok(socket)
    }

    /// Connects with a JSON object as the CONNECT payload, and also returns the server's payload.
    ///
    /// # Errors
    /// When the server rejects the handshake or the CONNECT.
    pub async fn connect_with(addr: SocketAddr, auth: &str) -> io::Result<(Self, String)> {
        let mut socket = Self::open(addr).await?;
        let answer = socket.begin(addr, auth).await?;
        Ok((socket, answer))
    }

    /// Connects with a browser's offer of compression. Messages are not inflated.
    ///
    /// # Errors
    /// When the server rejects the handshake or the CONNECT.
    pub async fn connect_offering_compression(addr: SocketAddr) -> io::Result<Self> {
        let mut socket = Self::open(addr).await?;
        socket.headers = "Sec-WebSocket-Extensions: permessage-deflate; client_max_window_bits\r\n";
        socket.begin(addr, "").await?;
        Ok(socket)
    }

    /// Like [`LeanSocket::connect`], over an open stream.
    ///
    /// # Errors
    /// When the server rejects the handshake or the CONNECT.
    pub async fn connect_over(stream: TcpStream) -> io::Result<Self> {
        let addr = stream.peer_addr()?;
        let mut socket = Self::over(stream)?;
        socket.begin(addr, "").await?;
        Ok(socket)
    }

    /// Like [`LeanSocket::connect_with`], over an open TLS stream and to another namespace.
    ///
    /// # Errors
    /// When the server rejects the handshake or the CONNECT.
    pub async fn connect_over_tls(
        stream: TlsStream<TcpStream>,
        namespace: &str,
        auth: &str,
    ) -> io::Result<(Self, String)> {
        let addr = stream.get_ref().0.peer_addr()?;
        let mut socket = Self::new(Either::Right(Box::new(stream)));
        socket.namespace = Some(namespace.into());
        let answer = socket.begin(addr, auth).await?;
        Ok((socket, answer))
    }

    /// Upgrades a long-polling connection.
    ///
    /// # Errors
    /// When the server rejects the upgrade.
    pub async fn upgrade_from_polling(addr: SocketAddr, sid: &str) -> io::Result<Self> {
        let mut socket = Self::open(addr).await?;
        socket.upgrade(addr, PATH, &format!("&sid={sid}")).await?;
        socket.send(b"2probe").await?;
        socket.wait_for(b"3probe").await?;
        socket.send(b"5").await?;
        Ok(socket)
    }

    /// Like [`LeanSocket::handshake`], from a given local address.
    ///
    /// # Errors
    /// When the server rejects the handshake.
    pub async fn handshake_from(source: Ipv4Addr, addr: SocketAddr) -> io::Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket.bind((source, 0).into())?;
        let mut socket = Self::over(socket.connect(addr).await?)?;
        socket.upgrade(addr, PATH, "").await?;
        socket.wait_for(b"0{").await?;
        Ok(socket)
    }

    async fn open(addr: SocketAddr) -> io::Result<Self> {
        Self::over(TcpStream::connect(addr).await?)
    }

    /// Connects, and returns the server's payload.
    async fn begin(&mut self, addr: SocketAddr, auth: &str) -> io::Result<String> {
        self.upgrade(addr, PATH, "").await?;
        self.wait_for(b"0{").await?;
        self.send(self.packet("40", auth).as_bytes()).await?;
        let start = self.packet("40", "{");
        let mut answer = self.wait_for(start.as_bytes()).await?;
        Ok(answer.split_off(start.len() - 1))
    }

    fn over(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        Ok(Self::new(Either::Left(stream)))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> LeanSocket<S> {
    /// Wraps a stream. Call [`LeanSocket::upgrade`] next.
    pub fn new(stream: S) -> Self {
        Self {
            stream,
            buffer: vec![0; BUFFER_BYTES],
            filled: 0,
            output: Vec::new(),
            written: 0,
            fragments: Vec::new(),
            headers: "",
            namespace: None,
        }
    }

    /// Performs the WebSocket handshake. Each parameter of `query` begins with `&`.
    ///
    /// # Errors
    /// When the server rejects the handshake.
    pub async fn upgrade(&mut self, host: impl Display, path: &str, query: &str) -> io::Result<()> {
        let headers = self.headers;
        let request = format!(
            "GET {path}?EIO=4&transport=websocket&roomcast=1{query} HTTP/1.1\r\n\
             Host: {host}\r\n{headers}Connection: Upgrade\r\n\
             Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
             Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
        );
        self.stream.write_all(request.as_bytes()).await?;
        self.stream.flush().await?;
        while self.filled < HEAD_BYTES_MAX {
            self.fill().await?;
            let head = &self.buffer[..self.filled];
            let Some(end) = head.windows(4).position(|bytes| bytes == b"\r\n\r\n") else {
                continue;
            };
            if !head.starts_with(b"HTTP/1.1 101") {
                let head = String::from_utf8_lossy(head);
                let status = head.lines().next().unwrap_or_default();
                return Err(io::Error::other(format!(
                    "the WebSocket handshake got {status:?}"
                )));
            }
            self.buffer.copy_within(end + 4..self.filled, 0);
            self.filled -= end + 4;
            return Ok(());
        }
        Err(io::Error::other(
            "the response to the WebSocket handshake is too long",
        ))
    }

    /// The namespace to which the socket has connected over TLS, and otherwise the main one.
    pub fn namespace(&self) -> &str {
        self.namespace.as_deref().unwrap_or("/")
    }

    /// A packet of a kind such as `42`, in [`LeanSocket::namespace`].
    pub fn packet(&self, kind: &str, content: impl Display) -> String {
        match &self.namespace {
            Some(namespace) => format!("{kind}{namespace},{content}"),
            None => format!("{kind}{content}"),
        }
    }

    /// Connects another namespace.
    ///
    /// # Errors
    /// When the server rejects it, or the connection ends first.
    pub async fn enter(&mut self, namespace: &str) -> io::Result<()> {
        self.send(format!("40{namespace},").as_bytes()).await?;
        self.wait_for(format!("40{namespace},{{").as_bytes())
            .await
            .map(drop)
    }

    /// Joins a room and waits for the acknowledgement.
    ///
    /// # Errors
    /// When the connection ends first.
    pub async fn join(&mut self, room: &str) -> io::Result<()> {
        self.join_json(&format!("\"{room}\"")).await
    }

    /// Like [`LeanSocket::join`], for a JSON string or an array of them.
    ///
    /// # Errors
    /// When the connection ends first.
    pub async fn join_json(&mut self, rooms: &str) -> io::Result<()> {
        let join = self.packet("42", format_args!("0[\"join\",{rooms}]"));
        self.send(join.as_bytes()).await?;
        let answer = self.wait_for(self.packet("43", "0[").as_bytes()).await?;
        match answer.contains("[{\"ok\":true") {
            true => Ok(()),
            false => Err(io::Error::other(answer)),
        }
    }

    /// Sends one text message, masked by the zero key.
    ///
    /// # Errors
    /// When the connection is gone.
    pub async fn send(&mut self, text: &[u8]) -> io::Result<()> {
        put_frame(&mut self.output, text);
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

    /// Reads once if the buffer has no message, and passes each complete message except pings to
    /// `heed`. Responds to pings. Cancel safe.
    ///
    /// # Errors
    /// When the connection ends.
    pub async fn read(&mut self, mut heed: impl FnMut(&[u8])) -> io::Result<()> {
        if frame_at(&self.buffer[..self.filled]).is_none() {
            self.fill().await?;
        }
        self.take(usize::MAX, &mut heed)?;
        if !self.output.is_empty() {
            self.flush().await?;
        }
        Ok(())
    }

    /// Reads and discards one byte.
    ///
    /// # Errors
    /// When the connection ends.
    pub async fn sip(&mut self) -> io::Result<()> {
        self.stream.read_u8().await.map(drop)
    }

    /// Handles up to `frames` frames of the buffer.
    fn take(&mut self, frames: usize, heed: &mut impl FnMut(&[u8])) -> io::Result<()> {
        let mut at = 0;
        for _ in 0..frames {
            let Some((opcode, start, end)) = frame_at(&self.buffer[at..self.filled]) else {
                break;
            };
            let is_final = self.buffer[at] & 0x80 != 0;
            let payload = &self.buffer[at + start..at + end];
            match opcode {
                1 if is_final && payload == b"2" => put_frame(&mut self.output, b"3"),
                1 | 2 if is_final => heed(payload),
                0..=2 => {
                    self.fragments.extend(payload);
                    if is_final {
                        heed(&std::mem::take(&mut self.fragments));
                    }
                }
                8 => return Err(io::ErrorKind::ConnectionAborted.into()),
                9 => put_pong(&mut self.output, payload),
                _ => {}
            }
            at += end;
        }
        self.buffer.copy_within(at..self.filled, 0);
        self.filled -= at;
        Ok(())
    }

    /// Reads up to the first message with this prefix. Later messages stay unread.
    async fn wait_for(&mut self, prefix: &[u8]) -> io::Result<String> {
        loop {
            let message = self.next().await?;
            // Fail on a rejected CONNECT, whatever prefix is expected.
            if message.starts_with(b"44") {
                return Err(io::Error::other(
                    String::from_utf8_lossy(&message).into_owned(),
                ));
            }
            if message.starts_with(prefix) {
                return Ok(String::from_utf8_lossy(&message).into_owned());
            }
        }
    }

    /// The next message that is not a ping.
    ///
    /// # Errors
    /// When the connection ends.
    pub async fn next(&mut self) -> io::Result<Vec<u8>> {
        loop {
            if frame_at(&self.buffer[..self.filled]).is_none() {
                self.fill().await?;
            }
            let mut message = None;
            self.take(1, &mut |payload| message = Some(payload.to_vec()))?;
            match message {
                Some(message) => return Ok(message),
                None => self.flush().await?,
            }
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
