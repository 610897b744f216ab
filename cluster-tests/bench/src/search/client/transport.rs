//! Carries Engine.IO packets over WebSocket or long-polling.

use std::io::{self, BufRead};
use std::net::SocketAddr;

use roomcast_load::frame::{BINARY, CLOSE, CONTINUATION, TEXT, put_client_head};
use roomcast_load::packet::field;
use roomcast_load::websocket::UPGRADE;

use super::http::Http;
use super::link::{Dialer, Reader, Writer};
use super::{START_BYTES, keep, text};

/// Separates the packets of a long-polling body.
const SEPARATOR: u8 = 0x1e;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Transport {
    WebSocket,
    /// A long-polling handshake, and then an upgrade to WebSocket.
    Upgraded,
    Polling,
}

/// Where a client's requests go. Without a sticky load balancer, they reach different nodes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Route {
    pub(crate) handshake: SocketAddr,
    /// For the upgrade, and for the GET requests of long-polling.
    pub(crate) receiving: SocketAddr,
    /// For the POST requests of long-polling.
    pub(crate) sending: SocketAddr,
}

impl Route {
    pub(crate) fn sticky(addr: SocketAddr) -> Self {
        Self {
            handshake: addr,
            receiving: addr,
            sending: addr,
        }
    }
}

/// A packet, and the number of zero bytes in its binary attachment.
pub(super) type Message = (String, usize);

/// One direction of a long-polling session.
pub(super) struct Poller {
    dialer: Dialer,
    addr: SocketAddr,
    target: String,
    connection: Option<Http>,
    requests: u64,
}

impl Poller {
    async fn exchange(
        &mut self,
        body: Option<&str>,
        heed: &mut (dyn FnMut(&[u8]) + Send),
    ) -> io::Result<()> {
        let mut http = match self.connection.take() {
            Some(http) if !http.is_closing => http,
            _ => Http::open(&self.dialer, self.addr, "").await?,
        };
        self.requests += 1;
        let target = format!("{}&t=s{}", self.target, self.requests);
        match http.request(&target, body).await? {
            200 => http.body(heed).await?,
            status => return Err(io::Error::other(format!("long-polling got {status}"))),
        }
        self.connection = Some(http);
        Ok(())
    }
}

pub(super) enum Input {
    Frames(Reader),
    Polls(Box<Poller>),
}

pub(super) enum Output {
    Frames(Writer),
    Posts(Box<Poller>),
}

/// Performs the Engine.IO handshake.
pub(super) async fn open(
    dialer: &Dialer,
    transport: Transport,
    route: Route,
) -> io::Result<(Input, Output)> {
    let target = |name: &str| format!("/socket.io/?EIO=4&recovery=1&transport={name}");
    if transport == Transport::WebSocket {
        let (mut input, output) = upgrade(dialer, route.handshake, &target("websocket")).await?;
        input.receive(&mut |_open| {}).await?;
        return Ok((input, output));
    }
    let mut http = Http::open(dialer, route.handshake, "").await?;
    let (status, body) = http.fetch(&target("polling"), None, START_BYTES).await?;
    let sid = field(&body, "sid").ok_or_else(|| rejected(status))?;
    let target = |name: &str| format!("{}&sid={sid}", target(name));
    if transport == Transport::Upgraded {
        let (mut input, mut output) =
            upgrade(dialer, route.receiving, &target("websocket")).await?;
        output.send(("2probe".to_owned(), 0)).await?;
        input.receive(&mut |_probe| {}).await?;
        output.send(("5".to_owned(), 0)).await?;
        return Ok((input, output));
    }
    let poller = |addr, connection| {
        Box::new(Poller {
            dialer: dialer.clone(),
            addr,
            target: target("polling"),
            connection,
            requests: 0,
        })
    };
    let reused = (route.receiving == route.handshake).then_some(http);
    let input = Input::Polls(poller(route.receiving, reused));
    Ok((input, Output::Posts(poller(route.sending, None))))
}

async fn upgrade(dialer: &Dialer, addr: SocketAddr, target: &str) -> io::Result<(Input, Output)> {
    let mut http = Http::open(dialer, addr, UPGRADE).await?;
    match http.request(target, None).await? {
        101 => Ok((Input::Frames(http.reader), Output::Frames(http.writer))),
        status => Err(rejected(status)),
    }
}

fn rejected(status: u16) -> io::Error {
    io::Error::other(format!("the handshake got {status}"))
}

impl Input {
    /// Passes the start of one or more packets to `heed`. Skips binary WebSocket messages.
    pub(super) async fn receive(&mut self, heed: &mut (dyn FnMut(&str) + Send)) -> io::Result<()> {
        let mut start = Vec::new();
        match self {
            Self::Frames(reader) => while message(reader, &mut start).await? != TEXT {},
            Self::Polls(poller) => {
                let mut split = |mut bytes: &[u8]| {
                    while !bytes.is_empty() {
                        let all = bytes;
                        let count = BufRead::skip_until(&mut bytes, SEPARATOR).unwrap_or_default();
                        let ends = all[count - 1] == SEPARATOR;
                        keep(&mut start, &all[..count - usize::from(ends)], START_BYTES);
                        if ends {
                            heed(&text(std::mem::take(&mut start)));
                        }
                    }
                };
                poller.exchange(None, &mut split).await?;
            }
        }
        heed(&text(start));
        Ok(())
    }
}

/// Reads the frames of one message, keeps its start, and returns its opcode.
async fn message(reader: &mut Reader, start: &mut Vec<u8>) -> io::Result<u8> {
    start.clear();
    let mut opcode = 0;
    loop {
        let head = reader.number(2).await?;
        let length = match head & 0x7f {
            126 => reader.number(2).await?,
            127 => reader.number(8).await?,
            length => length,
        };
        if (head >> 8 & 0x0f) as u8 != CONTINUATION {
            opcode = (head >> 8 & 0x0f) as u8;
        }
        let mut heed = |bytes: &[u8]| keep(start, bytes, START_BYTES);
        reader.take(length, &mut heed).await?;
        if opcode == CLOSE {
            return Err(io::ErrorKind::ConnectionAborted.into());
        } else if head & 0x8000 != 0 {
            return Ok(opcode);
        }
    }
}

impl Output {
    pub(super) async fn send(&mut self, (mut packet, attachment): Message) -> io::Result<()> {
        match self {
            Self::Frames(writer) => {
                frame(writer, TEXT, packet.as_bytes()).await?;
                if attachment > 0 {
                    frame(writer, BINARY, &vec![0; attachment]).await?;
                }
                Ok(())
            }
            Self::Posts(poller) => {
                if attachment > 0 {
                    packet.extend(["\x1eb", &base64_of_zeros(attachment)]);
                }
                poller.exchange(Some(&packet), &mut |_ok| {}).await
            }
        }
    }
}

/// Sends a frame with the zero mask.
async fn frame(writer: &mut Writer, opcode: u8, payload: &[u8]) -> io::Result<()> {
    let mut head = Vec::new();
    put_client_head(&mut head, opcode, payload.len());
    writer.send(&head, payload).await
}

pub(super) fn base64_of_zeros(bytes: usize) -> String {
    "AAAA".repeat(bytes / 3) + ["", "AA==", "AAA="][bytes % 3]
}
