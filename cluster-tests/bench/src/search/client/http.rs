//! An HTTP/1.1 client that passes a body on in pieces, at the pace of its connection.

use std::io;
use std::net::SocketAddr;

use super::link::{Dialer, Reader, Writer};
use super::{keep, text};

/// A persistent connection. It is unusable after an error, or after a cancelled request.
pub(crate) struct Http {
    pub(super) reader: Reader,
    pub(super) writer: Writer,
    /// The header lines of each request.
    headers: String,
    /// The length of the pending body, or `None` if that body is chunked.
    length: Option<usize>,
    /// Whether the server has announced that it closes the connection.
    pub(crate) is_closing: bool,
}

impl Http {
    /// Connects to an API port, for requests with the API token.
    pub(crate) async fn to_api(dialer: &Dialer, addr: SocketAddr) -> io::Result<Self> {
        let token = &dialer.credentials.api_token;
        let headers =
            format!("authorization: Bearer {token}\r\ncontent-type: application/json\r\n");
        Self::open(dialer, addr, &headers).await
    }

    pub(super) async fn open(dialer: &Dialer, addr: SocketAddr, headers: &str) -> io::Result<Self> {
        let (reader, writer) = dialer.open(addr).await?;
        Ok(Self {
            reader,
            writer,
            headers: format!("host: {addr}\r\n{headers}"),
            length: Some(0),
            is_closing: false,
        })
    }

    /// Sends a POST with a body, or else a GET. Returns the status, and leaves the body unread.
    pub(crate) async fn request(&mut self, target: &str, body: Option<&str>) -> io::Result<u16> {
        let headers = &self.headers;
        let head = match body.map(str::len) {
            Some(length) => {
                format!("POST {target} HTTP/1.1\r\n{headers}content-length: {length}\r\n\r\n")
            }
            None => format!("GET {target} HTTP/1.1\r\n{headers}\r\n"),
        };
        let body = body.unwrap_or_default().as_bytes();
        self.writer.send(head.as_bytes(), body).await?;
        let first = self.reader.line().await?;
        let status = first.get(9..12).and_then(|status| status.parse().ok());
        self.length = Some(0);
        loop {
            let line = self.reader.line().await?;
            let Some((name, value)) = line.split_once(':') else {
                return status.ok_or_else(|| io::Error::other("a response has no status"));
            };
            if name.eq_ignore_ascii_case("content-length") {
                self.length = Some(value.trim().parse().map_err(io::Error::other)?);
            } else if name.eq_ignore_ascii_case("transfer-encoding") {
                self.length = None;
            } else if name.eq_ignore_ascii_case("connection") {
                self.is_closing = value.trim() == "close";
            }
        }
    }

    /// Passes the body of the last response to `heed`, in pieces.
    pub(crate) async fn body(&mut self, heed: &mut (dyn FnMut(&[u8]) + Send)) -> io::Result<()> {
        if let Some(length) = self.length {
            return self.reader.take(length, heed).await;
        }
        loop {
            let line = self.reader.line().await?;
            let length = usize::from_str_radix(&line, 16).map_err(io::Error::other)?;
            self.reader.take(length, heed).await?;
            self.reader.line().await?;
            if length == 0 {
                return Ok(());
            }
        }
    }

    /// Sends a request and reads its response. Returns the status, and up to `limit` bytes.
    pub(crate) async fn fetch(
        &mut self,
        target: &str,
        body: Option<&str>,
        limit: usize,
    ) -> io::Result<(u16, String)> {
        let status = self.request(target, body).await?;
        let mut kept = Vec::new();
        self.body(&mut |bytes| keep(&mut kept, bytes, limit))
            .await?;
        Ok((status, text(kept)))
    }
}
