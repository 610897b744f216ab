//! Finds out whether a cluster serves at the address of its clients.
//!
//! An accepted connection proves nothing, because the proxy of a service mesh accepts every one.
//! Only a ready node's response to `/readyz` counts.

use std::time::Duration;

use http::StatusCode;
use roomcast_platform::request::{ApiRequest, RequestError, request_trusting};
use roomcast_platform::tls::Trust;
use tokio::time::{Instant, sleep};

use super::known_cluster::PROBE_TIMEOUT;
use crate::client_port::READY_TEXT;

/// How long a new pod asks before it concludes that no cluster serves. Each restore waits this
/// long, so it covers only the usual delay of a network policy.
const OBSERVED_FOR: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(500);

/// What an address says about its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Serving {
    Yes,
    /// The name is unknown, the connection was refused, or the response was 503.
    No,
    /// Something else responded, or nothing did.
    Unknown,
}

/// Asks once.
pub(super) async fn probe(address: &str) -> Serving {
    // The certificate usually has the public name, and the request contains no secret.
    for trust in [None, Some(&Trust::any_certificate())] {
        let request = ApiRequest::get("/readyz");
        match request_trusting(address, trust, request, PROBE_TIMEOUT).await {
            Ok((StatusCode::OK, body)) if body == READY_TEXT => return Serving::Yes,
            Ok((StatusCode::SERVICE_UNAVAILABLE, _)) => return Serving::No,
            Err(RequestError::Connect { .. }) if trust.is_none() => return Serving::No,
            _ => {}
        }
    }
    Serving::Unknown
}

/// Asks until a cluster serves, or [`OBSERVED_FOR`] has passed. Returns the last result.
pub(super) async fn observe(address: &str) -> Serving {
    let began = Instant::now();
    loop {
        let serving = probe(address).await;
        if serving == Serving::Yes || began.elapsed() >= OBSERVED_FOR {
            return serving;
        }
        sleep(PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use roomcast_platform::tls::{CLIENT_PROTOCOLS, TlsPort, random_secret};
    use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::cli::known_cluster::KnownCluster;

    async fn respond(mut stream: impl AsyncRead + AsyncWrite + Unpin, response: &str) {
        if stream.read(&mut [0; 4096]).await.is_ok() {
            stream.write_all(response.as_bytes()).await.ok();
            stream.shutdown().await.ok();
        }
    }

    #[tokio::test]
    async fn only_the_response_of_a_ready_node_proves_a_cluster() {
        let cluster = KnownCluster::of(&format!("secret = '{}'", random_secret()));
        let authorities = cluster.authorities().unwrap();
        let tls = TlsPort::derived("client", &authorities, &[], CLIENT_PROTOCOLS).unwrap();
        for (response, expected) in [
            ("HTTP/1.1 200 OK\r\n\r\nready\n", Serving::Yes),
            ("HTTP/1.1 200 OK\r\n\r\n<html>", Serving::Unknown),
            ("HTTP/1.1 503 X\r\n\r\nno healthy upstream", Serving::No),
            ("HTTP/1.1 403 X\r\n\r\nRBAC: denied", Serving::Unknown),
            ("", Serving::Unknown),
        ] {
            for has_tls in [false, true] {
                let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
                let address = listener.local_addr().unwrap().to_string();
                let serve = async {
                    while let Ok((stream, _)) = listener.accept().await {
                        if !has_tls {
                            respond(stream, response).await;
                        } else if let Ok(stream) = tls.accept(stream).await {
                            respond(stream, response).await;
                        }
                    }
                };
                tokio::select! {
                    found = probe(&address) => assert_eq!(found, expected, "{response} {has_tls}"),
                    () = serve => panic!("the listener has failed"),
                }
            }
        }
        assert_eq!(probe("127.0.0.1:1").await, Serving::No);
    }
}
