//! Parses the PROXY protocol v2 header, which a TCP load balancer sends before the client's bytes.
//! The header is optional and is recognised by its unique signature.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use roomcast_base::edge::TcpStream;
use roomcast_core::limits;
use tokio::io::AsyncReadExt;

const SIGNATURE: &[u8; 12] = b"\r\n\r\n\0\r\nQUIT\n";
/// The signature, then version and command, family and transport, and the length.
const HEAD_BYTES: usize = 16;

/// Whether the connection's peer is a trusted proxy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sender {
    Trusted,
    Untrusted,
}

/// The client address that a header reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reported {
    Client(SocketAddr),
    /// No address: the connection is a health check, or the proxy does not know the address.
    Unknown,
}

/// Consumes a PROXY header, if the connection starts with one, and returns the client's address.
/// The caller applies a timeout.
///
/// # Errors
/// The header is invalid or its sender is not trusted.
pub(super) async fn take(stream: &mut TcpStream, sender: Sender) -> io::Result<Option<SocketAddr>> {
    if !has_signature(stream).await? {
        return Ok(None);
    }
    if sender == Sender::Untrusted {
        return Err(invalid_header(
            "the sender's address is not in trusted-proxies",
        ));
    }
    let mut head = [0; HEAD_BYTES];
    stream.read_exact(&mut head).await?;
    if !head.starts_with(SIGNATURE) {
        return Err(invalid_header("the signature is invalid"));
    }
    let length = usize::from(u16::from_be_bytes([head[14], head[15]]));
    if length > limits::PROXY_HEADER_BYTES_MAX {
        return Err(invalid_header("the header is too long"));
    }
    let mut rest = vec![0; length];
    stream.read_exact(&mut rest).await?;
    match read([head[12], head[13]], &rest).map_err(invalid_header)? {
        Reported::Client(address) => Ok(Some(address)),
        Reported::Unknown => Ok(None),
    }
}

/// Peeks for the signature without consuming bytes that belong to HTTP or TLS. Even a single byte
/// is enough to decide.
async fn has_signature(stream: &TcpStream) -> io::Result<bool> {
    let mut seen = [0; SIGNATURE.len()];
    let count = stream.peek(&mut seen).await?;
    Ok(count > 0 && SIGNATURE.starts_with(&seen[..count]))
}

/// Parses the two bytes after the signature and the address block.
fn read([version, family]: [u8; 2], rest: &[u8]) -> Result<Reported, &'static str> {
    match version {
        0x20 => return Ok(Reported::Unknown),
        0x21 => {}
        _ => return Err("the version or command is unknown"),
    }
    let port = |at: usize| Some(u16::from_be_bytes([*rest.get(at)?, *rest.get(at + 1)?]));
    let client = match family {
        // Unspecified, or a Unix socket on the proxy's machine.
        0x00 | 0x31 => return Ok(Reported::Unknown),
        0x11 => rest
            .first_chunk::<4>()
            .zip(port(8).filter(|_| rest.len() >= 12))
            .map(|(address, port)| (Ipv4Addr::from(*address), port).into()),
        0x21 => rest
            .first_chunk::<16>()
            .zip(port(32).filter(|_| rest.len() >= 36))
            .map(|(address, port)| (Ipv6Addr::from(*address), port).into()),
        _ => return Err("the address family is not TCP over IPv4 or IPv6"),
    };
    client
        .map(Reported::Client)
        .ok_or("the address is truncated")
}

fn invalid_header(what: &'static str) -> io::Error {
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
    fn a_header_tells_the_client_or_nothing_or_is_refused() {
        let ipv4 = Reported::Client("1.2.3.4:4660".parse().unwrap());
        let ipv6 = Reported::Client("[2001:db8::7]:4660".parse().unwrap());
        // Further fields may follow the addresses.
        let longer = [IPV4, &[4, 0, 1, 0]].concat();
        for (kind, rest, reported) in [
            ([0x21, 0x11], IPV4, Ok(ipv4)),
            ([0x21, 0x11], &longer[..], Ok(ipv4)),
            ([0x21, 0x21], IPV6, Ok(ipv6)),
            ([0x20, 0x00], &[], Ok(Reported::Unknown)),
            ([0x20, 0x11], IPV4, Ok(Reported::Unknown)),
            ([0x21, 0x00], &[], Ok(Reported::Unknown)),
            ([0x21, 0x31], &[0; 216], Ok(Reported::Unknown)),
            ([0x21, 0x11], &IPV4[..11], Err("the address is truncated")),
            ([0x21, 0x21], IPV4, Err("the address is truncated")),
            (
                [0x21, 0x12],
                IPV4,
                Err("the address family is not TCP over IPv4 or IPv6"),
            ),
            ([0x22, 0x11], IPV4, Err("the version or command is unknown")),
            ([0x11, 0x11], IPV4, Err("the version or command is unknown")),
        ] {
            assert_eq!(read(kind, rest), reported, "{kind:x?}");
        }
    }

    /// Version 1 is not supported. Its text must reach the HTTP server unread, like any other data.
    #[test]
    fn fuzz_proxy_headers() {
        use tokio::io::AsyncWriteExt;

        let runtime = crate::testing::fuzz_runtime();
        let listener = runtime
            .block_on(tokio::net::TcpListener::bind("127.0.0.1:0"))
            .unwrap();
        roomcast_core::fuzz::run(500, |mutator| {
            let (family, addresses) = *mutator.pick(&[(0x11, IPV4), (0x21, IPV6)]);
            let block = mutator.bytes(addresses);
            let mut length = block.len() as u64;
            if mutator.one_in(4) {
                length = mutator.number(length);
            }
            let length = (length as u16).to_be_bytes();
            let header = [&SIGNATURE[..], &[0x21, family], &length, &block, b"GET /"].concat();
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
                    false => 0,
                };
                assert!(consumed <= HEAD_BYTES + limits::PROXY_HEADER_BYTES_MAX);
                assert_eq!(rest, sent[consumed..]);
                client.is_some()
            })
        });
    }
}
