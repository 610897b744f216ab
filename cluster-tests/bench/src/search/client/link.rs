//! Opens TLS connections that count their bytes, and that can read and send slowly.

use std::io::{self, BufRead};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use roomcast_cluster_tests::credentials::Credentials;
use roomcast_load::connector::Connector;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::time::sleep;

/// The size of a TLS record.
const BUFFER_BYTES: usize = 16 * 1024;
/// The receive buffer of a slow reader. With a larger one, the kernel would read in its place.
const SLOW_WINDOW_BYTES: u32 = 16 * 1024;
/// A longer line of an HTTP head is an error.
const LINE_BYTES_MAX: usize = 16 * 1024;

/// A pause after each burst of bytes. A long pause is a stall.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Pace {
    pub(crate) bytes: usize,
    pub(crate) pause: Duration,
}

/// What a client does slowly. The default is nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Slowness {
    pub(crate) reading: Option<Pace>,
    /// Also pauses before the last byte of each frame or body.
    pub(crate) sending: Option<Pace>,
    /// The delay of an acknowledgement that the server has requested.
    pub(crate) acknowledging: Option<Duration>,
}

/// Opens connections. Its clones share the count of bytes, and become slow together.
#[derive(Clone)]
pub(crate) struct Dialer {
    pub(super) credentials: Arc<Credentials>,
    slowness: Slowness,
    has_slowed: Arc<AtomicBool>,
    bytes: Arc<AtomicU64>,
}

impl Dialer {
    pub(crate) fn new(credentials: &Arc<Credentials>) -> Self {
        Self {
            credentials: Arc::clone(credentials),
            slowness: Slowness::default(),
            has_slowed: Arc::default(),
            bytes: Arc::default(),
        }
    }

    /// A clone whose connections are slow after [`Dialer::slow_down`].
    pub(crate) fn with(&self, slowness: Slowness) -> Self {
        Self {
            slowness,
            ..self.clone()
        }
    }

    /// Also affects the connections that are already open.
    pub(crate) fn slow_down(&self) {
        self.has_slowed.store(true, Relaxed);
    }

    /// What this dialer's connections do slowly now.
    pub(crate) fn slowness(&self) -> Slowness {
        match self.has_slowed.load(Relaxed) {
            true => self.slowness,
            false => Slowness::default(),
        }
    }

    /// The bytes that all connections have sent and received, without those of TLS.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    fn count(&self, bytes: usize) {
        self.bytes.fetch_add(bytes as u64, Relaxed);
    }

    pub(super) async fn open(&self, addr: SocketAddr) -> io::Result<(Reader, Writer)> {
        let connector = Connector {
            tls: Some(Arc::clone(&self.credentials.tls)),
            receive_buffer_bytes: self.slowness.reading.map(|_| SLOW_WINDOW_BYTES),
            ..Connector::default()
        };
        let stream = connector.stream(addr).await?;
        let (input, output) = tokio::io::split(stream);
        let reader = Reader {
            stream: BufReader::with_capacity(BUFFER_BYTES, Box::new(input)),
            dialer: self.clone(),
            burst: 0,
        };
        let writer = Writer {
            stream: Box::new(output),
            dialer: self.clone(),
        };
        Ok((reader, writer))
    }
}

pub(super) struct Reader {
    stream: BufReader<Box<dyn AsyncRead + Send + Unpin>>,
    dialer: Dialer,
    /// The bytes since the last pause.
    burst: usize,
}

impl Reader {
    /// Returns at least one unread byte.
    async fn fill(&mut self) -> io::Result<&[u8]> {
        match self.dialer.slowness().reading {
            Some(pace) if self.burst < pace.bytes => {}
            Some(pace) => {
                sleep(pace.pause).await;
                self.burst = 0;
            }
            None => self.burst = 0,
        }
        match self.stream.fill_buf().await? {
            [] => Err(io::ErrorKind::UnexpectedEof.into()),
            bytes => Ok(bytes),
        }
    }

    fn consume(&mut self, count: usize) {
        self.stream.consume(count);
        self.burst += count;
        self.dialer.count(count);
    }

    /// Passes the next `count` bytes to `heed`, in pieces.
    pub(super) async fn take(
        &mut self,
        mut count: usize,
        heed: &mut (dyn FnMut(&[u8]) + Send),
    ) -> io::Result<()> {
        while count > 0 {
            let bytes = self.fill().await?;
            let taken = bytes.len().min(count);
            heed(&bytes[..taken]);
            self.consume(taken);
            count -= taken;
        }
        Ok(())
    }

    /// Reads a big-endian number of `count` bytes.
    pub(super) async fn number(&mut self, count: usize) -> io::Result<usize> {
        let mut number = 0;
        let mut shift = |bytes: &[u8]| {
            for byte in bytes {
                number = number << 8 | usize::from(*byte);
            }
        };
        self.take(count, &mut shift).await?;
        Ok(number)
    }

    /// Reads a line, and returns it without its end.
    pub(super) async fn line(&mut self) -> io::Result<String> {
        let mut line = Vec::new();
        while line.len() < LINE_BYTES_MAX {
            let count = BufRead::read_until(&mut self.fill().await?, b'\n', &mut line)?;
            self.consume(count);
            if line.ends_with(b"\r\n") {
                line.truncate(line.len() - 2);
                return Ok(super::text(line));
            }
        }
        Err(io::Error::other("a line of a response is too long"))
    }
}

pub(super) struct Writer {
    stream: Box<dyn AsyncWrite + Send + Unpin>,
    dialer: Dialer,
}

impl Writer {
    /// Sends the head of a frame or request at once, and its body at the dialer's pace.
    pub(super) async fn send(&mut self, head: &[u8], mut body: &[u8]) -> io::Result<()> {
        let pace = self.dialer.slowness().sending;
        let mut output = head.to_vec();
        loop {
            let count = match pace {
                Some(pace) if body.len() > 1 => pace.bytes.min(body.len() - 1),
                _ => body.len(),
            };
            let burst;
            (burst, body) = body.split_at(count);
            output.extend_from_slice(burst);
            self.stream.write_all(&output).await?;
            self.stream.flush().await?;
            self.dialer.count(output.len());
            output.clear();
            match pace {
                Some(pace) if !body.is_empty() => sleep(pace.pause).await,
                _ => return Ok(()),
            }
        }
    }
}
