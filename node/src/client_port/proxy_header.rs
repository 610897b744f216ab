//! Reads the optional PROXY protocol header, which a TCP load balancer sends before the client's
//! bytes. `ppp` parses versions 1 (text) and 2 (binary). This module takes exactly the header from
//! the socket, so that HTTP and TLS need no buffer in front of them.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use ppp::{v1, v2};
use roomcast_platform::edge::TcpStream;
use roomcast_platform::logging::LogThrottle;
use roomcast_types::limits;
use tokio::io::AsyncReadExt;

const SIGNATURE: &[u8] = v2::PROTOCOL_PREFIX;
/// The signature, then version and command, family and transport, and the length.
const HEAD_BYTES: usize = 16;
const TEXT_SIGNATURE: &[u8] = b"PROXY ";
const HTTP_STARTS: [&[u8]; 3] = [b"PROXY /", b"PROXY *", b"PROXY http"];
/// The longest header of version 1, according to the specification.
const TEXT_BYTES_MAX: usize = 107;
/// How often, and at which interval, an incomplete signature of version 1 is looked at.
const PEEKS: (u32, Duration) = (20, Duration::from_millis(50));

const MALFORMED: &str = "the header of version 2 is malformed";
const NOT_TCP: &str = "the client does not use TCP";

#[derive(Debug, Clone, Copy)]
enum Version {
    Text,
    Binary,
}

/// Whether the connection's peer is a trusted proxy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sender {
    Trusted,
    Untrusted,
}

/// Consumes a PROXY header, if the connection starts with one, and returns the client's address.
/// A proxy's health check has none. The caller applies a timeout.
///
/// # Errors
/// The header is invalid or its sender is not trusted.
pub(super) async fn take(stream: &mut TcpStream, sender: Sender) -> io::Result<Option<SocketAddr>> {
    let Some(version) = peek_version(stream).await? else {
        return Ok(None);
    };
    if sender == Sender::Untrusted {
        return Err(invalid_header(
            "the sender's address is not in trusted-proxies",
        ));
    }
    let client = match version {
        Version::Text => client_in_text(&take_text(stream).await?),
        Version::Binary => client_in_binary(&take_binary(stream).await?),
    };
    client.map_err(invalid_header)
}

async fn take_text(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let (mut line, mut length) = ([0; TEXT_BYTES_MAX], 0);
    while length < TEXT_BYTES_MAX {
        // Peek first, because the bytes after the line belong to HTTP or TLS.
        let rest = &mut line[length..];
        let count = stream.peek(rest).await?;
        let end = rest[..count].iter().position(|byte| *byte == b'\n');
        // At the end of the stream, reading one byte fails.
        let count = end.map_or(count.max(1), |end| end + 1);
        length += stream.read_exact(&mut rest[..count]).await?;
        if end.is_some() {
            return Ok(line[..length].to_vec());
        }
    }
    Err(invalid_header("the header is too long"))
}

async fn take_binary(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut header = vec![0; HEAD_BYTES];
    stream.read_exact(&mut header).await?;
    if let Err(v2::ParseError::Partial(_, length)) = v2::Header::try_from(&*header) {
        if length > limits::PROXY_HEADER_BYTES_MAX {
            return Err(invalid_header("the header is too long"));
        }
        header.resize(HEAD_BYTES + length, 0);
        stream.read_exact(&mut header[HEAD_BYTES..]).await?;
    }
    Ok(header)
}

/// Peeks for a signature without consuming bytes that belong to HTTP or TLS.
async fn peek_version(stream: &TcpStream) -> io::Result<Option<Version>> {
    let mut seen = [0; SIGNATURE.len()];
    for _ in 0..PEEKS.0 {
        let count = stream.peek(&mut seen).await?;
        match &seen[..count] {
            [] => break,
            seen if SIGNATURE.starts_with(seen) => return Ok(Some(Version::Binary)),
            // A client may send `PROXY` as an HTTP method, and a proxy passes that on.
            seen if HTTP_STARTS.iter().any(|start| seen.starts_with(start)) => break,
            seen if seen.starts_with(TEXT_SIGNATURE) => return Ok(Some(Version::Text)),
            // `P` may also begin `POST`, and a peek cannot wait for further bytes.
            seen if TEXT_SIGNATURE.starts_with(seen) => tokio::time::sleep(PEEKS.1).await,
            _ => break,
        }
    }
    Ok(None)
}

fn client_in_text(line: &[u8]) -> Result<Option<SocketAddr>, &'static str> {
    let header = v1::Header::try_from(line).map_err(|_| "the line of version 1 is malformed")?;
    Ok(match header.addresses {
        v1::Addresses::Tcp4(it) => Some((it.source_address, it.source_port).into()),
        v1::Addresses::Tcp6(it) => Some((it.source_address, it.source_port).into()),
        v1::Addresses::Unknown => None,
    })
}

fn client_in_binary(header: &[u8]) -> Result<Option<SocketAddr>, &'static str> {
    let header = v2::Header::try_from(header).map_err(|_| MALFORMED)?;
    Ok(match header.addresses {
        _ if header.command == v2::Command::Local => None,
        _ if header.protocol == v2::Protocol::Datagram => return Err(NOT_TCP),
        v2::Addresses::IPv4(it) => Some((it.source_address, it.source_port).into()),
        v2::Addresses::IPv6(it) => Some((it.source_address, it.source_port).into()),
        v2::Addresses::Unspecified | v2::Addresses::Unix(_) => None,
    })
}

fn invalid_header(what: &'static str) -> io::Error {
    static INVALID: LogThrottle = LogThrottle::new();
    INVALID.count(what, |problem, count| {
        tracing::warn!(problem, count, "closed connections with a PROXY header");
    });
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("invalid PROXY header: {what}"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const IPV4: &[u8] = &[1, 2, 3, 4, 127, 0, 0, 1, 0x12, 0x34, 0, 80];
    const IPV6: &[u8] = &[
        0x20, 1, 0xd, 0xb8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 7, //
        0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0x12, 0x34, 0, 80,
    ];

    #[test]
    fn a_proxy_header_yields_a_client_address_or_none_or_an_error() {
        let ipv4 = Some("1.2.3.4:4660".parse().unwrap());
        let ipv6 = Some("[2001:db8::7]:4660".parse().unwrap());
        // Further fields may follow the addresses.
        let longer = [IPV4, &[4, 0, 1, 0]].concat();
        for (kind, rest, reported) in [
            ([0x21, 0x11], IPV4, Ok(ipv4)),
            ([0x21, 0x11], &longer[..], Ok(ipv4)),
            ([0x21, 0x21], IPV6, Ok(ipv6)),
            ([0x20, 0x00], &[], Ok(None)),
            ([0x20, 0x11], IPV4, Ok(None)),
            ([0x21, 0x00], &[], Ok(None)),
            ([0x21, 0x31], &[0; 216], Ok(None)),
            ([0x21, 0x11], &IPV4[..11], Err(MALFORMED)),
            ([0x21, 0x21], IPV4, Err(MALFORMED)),
            ([0x21, 0x12], IPV4, Err(NOT_TCP)),
            ([0x22, 0x11], IPV4, Err(MALFORMED)),
            ([0x11, 0x11], IPV4, Err(MALFORMED)),
        ] {
            let header = [SIGNATURE, &kind, &(rest.len() as u16).to_be_bytes(), rest].concat();
            assert_eq!(client_in_binary(&header), reported, "{kind:x?}");
        }
    }

    #[tokio::test]
    async fn version_1_is_read_even_in_pieces_and_leaves_the_request() {
        use tokio::io::AsyncWriteExt;

        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let long = format!("PROXY UNKNOWN {}\r\n", "x".repeat(100));
        for (header, expected) in [
            ("PROXY TCP4 1.2.3.4 127.0.0.1 7 80\r\n", Ok("1.2.3.4:7")),
            ("PROXY TCP6 fd00::7 ::1 7 80\r\n", Ok("[fd00::7]:7")),
            ("PROXY UNKNOWN\r\n", Ok("")),
            ("", Ok("")),
            ("PROXY TCP4 1.2.3.4 127.0.0.1 70000 80\r\n", Err(())),
            ("PROXY TCP4 1.2.3.4\r\n", Err(())),
            ("PROXY TCP4 ", Err(())),
            (&long, Err(())),
        ] {
            let address = listener.local_addr().unwrap();
            let mut proxy = TcpStream::connect(address).await.unwrap();
            let (mut stream, _) = listener.accept().await.unwrap();
            let send = async move {
                for byte in header.bytes().chain(*b"POST /") {
                    proxy.write_u8(byte).await.unwrap();
                    tokio::task::yield_now().await;
                }
            };
            let ((), taken) = tokio::join!(send, take(&mut stream, Sender::Trusted));
            assert_eq!(taken.map_err(drop), expected.map(|it| it.parse().ok()));
            let mut rest = String::new();
            stream.read_to_string(&mut rest).await.unwrap();
            assert!(expected.is_err() || rest == "POST /", "{header}: {rest}");
        }
    }

    #[test]
    fn fuzz_proxy_headers() {
        use tokio::io::AsyncWriteExt;

        let runtime = crate::testing::fuzz_runtime();
        let listener = runtime
            .block_on(tokio::net::TcpListener::bind("127.0.0.1:0"))
            .unwrap();
        roomcast_types::fuzz::run(500, |mutator| {
            let (family, addresses) = *mutator.pick(&[(0x11, IPV4), (0x21, IPV6)]);
            let block = mutator.bytes(addresses);
            let mut length = block.len() as u64;
            if mutator.one_in(4) {
                length = mutator.number(length);
            }
            let length = (length as u16).to_be_bytes();
            let header = [SIGNATURE, &[0x21, family], &length, &block, b"GET /"].concat();
            let sent = match mutator.below(6) {
                0 => mutator.bytes(b"PROXY TCP4 1.2.3.4 127.0.0.1 4660 80\r\nGET /"),
                1 | 2 => mutator.bytes(&header),
                _ => header,
            };
            runtime.block_on(async {
                let address = listener.local_addr().unwrap();
                let mut proxy = TcpStream::connect(address).await.unwrap();
                let (mut stream, _) = listener.accept().await.unwrap();
                proxy.write_all(&sent).await.unwrap();
                proxy.shutdown().await.unwrap();
                let Ok(client) = take(&mut stream, Sender::Trusted).await else {
                    return false;
                };
                let mut rest = Vec::new();
                stream.read_to_end(&mut rest).await.unwrap();
                let consumed = match sent.starts_with(SIGNATURE) {
                    true => HEAD_BYTES + usize::from(u16::from_be_bytes([sent[14], sent[15]])),
                    false if sent.starts_with(TEXT_SIGNATURE) => {
                        sent.iter().position(|byte| *byte == b'\n').unwrap() + 1
                    }
                    false => 0,
                };
                assert!(consumed <= HEAD_BYTES + limits::PROXY_HEADER_BYTES_MAX);
                assert_eq!(rest, sent[consumed..]);
                client.is_some()
            })
        });
    }
}
