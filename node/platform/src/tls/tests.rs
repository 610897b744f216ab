//! Tests over loopback which TLS handshakes succeed, and with which certificate.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

use super::testing::{Authority, member};
use super::*;

/// Returns both ends of a new connection.
async fn connection(listener: &TcpListener) -> (TcpStream, TcpStream) {
    let address = listener.local_addr().unwrap();
    let (near, far) = tokio::join!(TcpStream::connect(address), listener.accept());
    (near.unwrap(), far.unwrap().0)
}

async fn listener() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").await.unwrap()
}

fn trust(authority: &Authority) -> Trust {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("ca.crt");
    std::fs::write(&path, &authority.pem).unwrap();
    Trust::file(&path).unwrap()
}

/// Checks that a client with this trust store can exchange data with the port.
async fn round_trip(port: &TlsPort, trust: &Trust, host: &str) -> Result<(), String> {
    let (near, far) = connection(&listener().await).await;
    let address = format!("{host}:1");
    let (secured, accepted) = tokio::join!(trust.secure(&address, near), port.accept(far));
    let mut secured = secured.map_err(|error| error.to_string())?;
    let mut accepted = accepted.map_err(|error| error.to_string())?;
    secured.write_all(b"word").await.unwrap();
    secured.flush().await.unwrap();
    let mut word = [0; 4];
    accepted.read_exact(&mut word).await.unwrap();
    assert_eq!(&word, b"word");
    Ok(())
}

#[tokio::test]
async fn new_connections_get_a_changed_certificate_unless_it_is_invalid() {
    let directory = tempfile::tempdir().unwrap();
    let (old, new) = (Authority::new(), Authority::new());
    let files = old.issue().write(directory.path());
    let port = TlsPort::open("client", "client-tls-cert-file", files, CLIENT_PROTOCOLS).unwrap();
    let stop = CancellationToken::new();
    let watching = tokio::spawn(port.clone().watch(stop.clone()));
    let (old, new_trust) = (trust(&old), trust(&new));
    assert_eq!(round_trip(&port, &old, "localhost").await, Ok(()));
    let other_name = round_trip(&port, &old, "a.example").await.unwrap_err();
    assert!(other_name.contains("not valid for name"), "{other_name}");
    let unknown = round_trip(&port, &new_trust, "localhost")
        .await
        .unwrap_err();
    assert!(unknown.contains("invalid peer certificate"), "{unknown}");

    let (near, far) = connection(&listener().await).await;
    let (mut open, mut accepted) = {
        let (near, far) = tokio::join!(old.secure("localhost:1", near), port.accept(far));
        (near.unwrap(), far.unwrap())
    };

    // A certificate with the wrong key.
    let issued = new.issue();
    std::fs::write(directory.path().join("tls.crt"), &issued.pem).unwrap();
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(round_trip(&port, &old, "localhost").await, Ok(()));
    issued.write(directory.path());
    for tries in 0.. {
        assert!(tries < 200, "the new certificate is not shown");
        if round_trip(&port, &new_trust, "localhost").await.is_ok() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    open.write_all(b"still").await.unwrap();
    open.flush().await.unwrap();
    let mut word = [0; 5];
    accepted.read_exact(&mut word).await.unwrap();
    stop.cancel();
    watching.await.unwrap();
}

#[tokio::test]
async fn a_port_opens_with_an_expired_certificate_and_clients_reject_it() {
    let directory = tempfile::tempdir().unwrap();
    let authority = Authority::new();
    let expired = authority.issue_until(rcgen::date_time_ymd(2001, 1, 1));
    let files = expired.write(directory.path());
    let port = TlsPort::open("client", "client-tls-cert-file", files, CLIENT_PROTOCOLS).unwrap();
    let refused = round_trip(&port, &trust(&authority), "localhost").await;
    let refused = refused.unwrap_err();
    assert!(refused.contains("expired"), "{refused}");
}

#[tokio::test]
async fn a_plaintext_client_is_rejected_immediately() {
    let directory = tempfile::tempdir().unwrap();
    let files = Authority::new().issue().write(directory.path());
    let port = TlsPort::open("api", "api-tls-cert-file", files, API_PROTOCOLS).unwrap();
    let (mut near, far) = connection(&listener().await).await;
    near.write_all(b"GET /v1/status HTTP/1.1\r\n\r\n")
        .await
        .unwrap();
    let error = port.accept(far).await.unwrap_err();
    assert_eq!(failure::reason(&error), "not_tls");
}

#[tokio::test]
async fn peers_authenticate_each_other_only_by_their_ca() {
    let directories = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let (ours, theirs) = (Authority::new(), Authority::new());
    let authorities = [&ours, &ours, &theirs];
    let open = |index: usize, plain| {
        let files = member(directories[index].path(), authorities[index]);
        MemberTls::open("peer-tls-cert-file", files, plain).unwrap()
    };
    let required = [0, 1, 2].map(|index| open(index, Plaintext::Rejected));
    let optional = open(0, Plaintext::Allowed);
    let meet = async |near: &MemberTls, far: &MemberTls| {
        let listener = listener().await;
        let address = listener.local_addr().unwrap();
        let dialing = near.connect(|| TcpStream::connect(address));
        let accepting = async {
            let (stream, _) = listener.accept().await.unwrap();
            far.accept(stream).await
        };
        let (near, far) = tokio::join!(dialing, accepting);
        (near.map_err(|e| e.to_string()), far)
    };
    for (near, far) in [
        (&required[0], &required[1]),
        (&optional, &required[1]),
        (&required[1], &optional),
    ] {
        let (near, far) = meet(near, far).await;
        assert!(matches!(near, Ok(MaybeTlsStream::Tls(_))), "{near:?}");
        assert!(matches!(far, Ok(MaybeTlsStream::Tls(_))), "{far:?}");
    }
    let (near, far) = meet(&required[2], &required[0]).await;
    let untrusted = near.unwrap_err();
    assert!(
        untrusted.contains("invalid peer certificate"),
        "{untrusted}"
    );
    assert_eq!(failure::reason(&far.unwrap_err()), "refused_by_client");

    // A client that trusts the cluster's CA but has no certificate.
    let (near, far) = connection(&listener().await).await;
    let trust = trust(&ours);
    let (near, far) = tokio::join!(trust.secure("localhost:1", near), required[0].accept(far));
    assert_eq!(failure::reason(&far.unwrap_err()), "no_certificate");
    let mut answer = Vec::new();
    near.unwrap().read_to_end(&mut answer).await.unwrap_err();
    assert_eq!(answer, b"");
}

/// Connects two nodes. Returns the end of `near`, which dials, and the end of `far`.
async fn link(near: &MemberTls, far: &MemberTls) -> [MemberStream; 2] {
    let listener = listener().await;
    let address = listener.local_addr().unwrap();
    let accepting = async { far.accept(listener.accept().await?.0).await };
    let (dialed, accepted) = tokio::join!(near.connect(|| TcpStream::connect(address)), accepting);
    [(dialed, near), (accepted, far)].map(|(end, tls)| MemberStream::new(end.unwrap(), Some(tls)))
}

async fn send_byte(from: &mut MemberStream, to: &mut MemberStream) -> std::io::Result<u8> {
    from.write_u8(1).await?;
    from.flush().await?;
    to.read_u8().await
}

#[tokio::test]
async fn only_the_removal_of_its_ca_ends_a_peer_connection_in_either_direction() {
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (old, new) = (Authority::new(), Authority::new());
    let both = [&*old.pem, &new.pem].concat();
    let [node, peer] = [(&directories[0], &new), (&directories[1], &old)].map(|(directory, ca)| {
        let files = member(directory.path(), ca);
        std::fs::write(&files.ca, &both).unwrap();
        MemberTls::open("peer-tls-cert-file", files, Plaintext::Rejected).unwrap()
    });
    let mut links = [link(&node, &peer).await, link(&peer, &node).await];
    let [mut unused, _peer_end] = link(&node, &peer).await;
    new.issue().write(directories[0].path());
    for (cas, is_valid, stays_open) in [
        (&*both, true, true),
        ("", false, true),
        (&new.pem, true, false),
    ] {
        std::fs::write(directories[0].path().join("ca.crt"), cas).unwrap();
        assert_eq!(node.configs.reload_now(), is_valid);
        for [near, far] in &mut links {
            assert_eq!(send_byte(near, far).await.is_ok(), stays_open);
            assert_eq!(send_byte(far, near).await.is_ok(), stays_open);
        }
    }
    unused.write_u8(1).await.unwrap_err();
}

#[tokio::test]
async fn a_node_with_optional_tls_connects_to_plaintext_peers() {
    let directory = tempfile::tempdir().unwrap();
    let files = member(directory.path(), &Authority::new());
    let [optional, required] = [Plaintext::Allowed, Plaintext::Rejected]
        .map(|plain| MemberTls::open("k", files.clone(), plain));
    let (optional, required) = (optional.unwrap(), required.unwrap());
    for (node, taken) in [(&optional, true), (&required, false)] {
        let (mut near, far) = connection(&listener().await).await;
        near.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
            .await
            .unwrap();
        let link = node.accept(far).await;
        assert_eq!(
            matches!(link, Ok(MaybeTlsStream::Plain(_))),
            taken,
            "{link:?}"
        );
    }
    // A node without TLS starts by sending its HTTP/2 settings.
    let listener = listener().await;
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            stream
                .write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0])
                .await
                .unwrap();
        }
    });
    let link = optional.connect(|| TcpStream::connect(address)).await;
    assert!(matches!(link, Ok(MaybeTlsStream::Plain(_))), "{link:?}");
    let link = required.connect(|| TcpStream::connect(address)).await;
    assert!(link.is_err());
}

#[test]
fn a_reload_is_accepted_only_if_the_certificate_verifies() {
    use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};

    let (directory, ca) = (tempfile::tempdir().unwrap(), Authority::new());
    let files = member(directory.path(), &ca);
    assert_eq!(MemberTls::verify(&files), Ok(()));
    let year = |year| rcgen::date_time_ymd(year, 1, 1);
    let usage = |usage| ca.issue_with(|it| it.extended_key_usages = vec![usage]);
    let is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let mut wrong_chain = Authority::new().issue();
    wrong_chain.pem += &ca.pem;
    for (issued, cause, serves_clients) in [
        (usage(ServerAuth), "clientAuth", true),
        (usage(ClientAuth), "serverAuth", false),
        (ca.issue_until(year(2001)), "has expired", false),
        (
            ca.issue_with(|it| it.not_before = year(3000)),
            "not valid yet",
            false,
        ),
        (ca.issue_with(|it| it.is_ca = is_ca), "CA:FALSE", true),
        (Authority::new().issue(), "not signed by", true),
        (wrong_chain, "not signed by", false),
    ] {
        issued.write(directory.path());
        let guard = validity::ReloadGuard::default();
        assert!(members::load(&files, &guard).is_ok(), "the first load");
        let error = members::load(&files, &guard).err().expect(cause);
        assert!(error.contains(cause), "{error}");
        assert_eq!(MemberTls::verify(&files), Err(error));
        let error = port::load(&files.own, API_PROTOCOLS, &guard).err();
        assert_eq!(TlsPort::verify(&files.own).err(), error);
        assert_eq!(error.is_none(), serves_clients, "{cause}: {error:?}");
        assert!(error.is_none_or(|error| error.contains(cause)));
    }
}

#[test]
fn a_chain_is_read_in_any_order_and_a_wrong_key_file_gets_its_true_cause() {
    let (directory, ca) = (tempfile::tempdir().unwrap(), Authority::new());
    let issued = ca.issue();
    let files = issued.write(directory.path());
    let (leaf, key) = (&*issued.pem, &*issued.key);
    for parts in [["\u{feff}", leaf.trim(), &ca.pem], [key, &ca.pem, leaf]] {
        std::fs::write(&files.certificate, parts.concat()).unwrap();
        let read = files.read().unwrap().key;
        assert_eq!((read.cert.len(), &*read.cert[0]), (2, &*issued.der));
    }
    for (text, cause) in [
        (leaf.to_owned(), "CERTIFICATE in line 1"),
        (pem("ENCRYPTED PRIVATE KEY", b"x"), "encrypted"),
        (pem("PRIVATE KEY", b"x"), "is damaged"),
        (ca.issue().key, "does not match"),
    ] {
        std::fs::write(&files.key, text).unwrap();
        let error = files.read().err().unwrap();
        assert!(error.contains(cause), "{error}");
    }
}

fn pem(label: &str, der: &[u8]) -> String {
    let text = roomcast_proto::engineio::base64::encode(der);
    format!("-----BEGIN {label}-----\n{text}\n-----END {label}-----\n")
}

#[test]
fn fuzz_certificate_and_key_files() {
    // Ed25519 signatures have no random part, so a fixed key gives a fixed certificate.
    let prefix = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
    let key = [&prefix[..], &[7; 32]].concat();
    let params = rcgen::CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    let pair = rcgen::KeyPair::try_from(&key[..]).unwrap();
    let certificate = params.self_signed(&pair).unwrap().der().to_vec();
    let directory = tempfile::tempdir().unwrap();
    let files = CertificateFiles {
        certificate: directory.path().join("tls.crt"),
        key: directory.path().join("tls.key"),
    };
    roomcast_types::fuzz::run(1500, |mutator| {
        let changed = mutator.der(&certificate);
        let _: Option<_> = validity::expiry(&changed[..].into());
        let mut texts = [pem("CERTIFICATE", &certificate), pem("PRIVATE KEY", &key)];
        match mutator.below(6) {
            at @ (0 | 1) => texts[at] = mutator.text(&texts[at]),
            2 => texts[1] = pem("PRIVATE KEY", &mutator.der(&key)),
            _ => texts[0] = pem("CERTIFICATE", &changed),
        }
        roomcast_types::fuzz::replace_file(&files.certificate, texts[0].as_bytes());
        roomcast_types::fuzz::replace_file(&files.key, texts[1].as_bytes());
        drop(roots(&files.certificate));
        let read = files.read();
        if let Err(error) = &read {
            assert!(error.contains("/tls."), "the error names no file: {error}");
        }
        read.is_ok()
    });
}

#[tokio::test]
async fn stalled_clients_hold_a_part_of_the_pool_and_then_only_their_allowance() {
    use futures_util::FutureExt;
    use roomcast_types::limits::{BURST_BYTES, TLS_SEND_ALLOWANCE_BYTES};
    const SOCKET_BYTES: usize = 2_000;
    const CLIENTS: usize = 20;
    let (directory, authority) = (tempfile::tempdir().unwrap(), Authority::new());
    let files = authority.issue().write(directory.path());
    let port = TlsPort::open("client", "client-tls-cert-file", files, CLIENT_PROTOCOLS).unwrap();
    let pool = crate::memory::Pool::new(&crate::limiter::table::DELIVERIES, 8 * BURST_BYTES);
    let connector = tokio_rustls::TlsConnector::from(trust(&authority).0);
    let event = vec![7; 200_000];
    let mut stalled = Vec::new();
    for _ in 0..CLIENTS {
        let (near, far) = tokio::io::duplex(SOCKET_BYTES);
        let connecting = connector.connect("localhost".try_into().unwrap(), near);
        let (client, server) = tokio::join!(connecting, port.accept(far));
        let (mut server, mut accepted) = (BoundedTls::new(server.unwrap().into(), &pool), 0);
        while let Some(written) = server.write(&event[accepted..]).now_or_never() {
            accepted += written.unwrap();
        }
        stalled.push((client.unwrap(), server, accepted));
    }
    let accepted: usize = stalled.iter().map(|(.., accepted)| accepted).sum();
    assert_eq!(pool.used(), 2 * BURST_BYTES);
    assert!(accepted <= pool.used() + CLIENTS * (TLS_SEND_ALLOWANCE_BYTES + SOCKET_BYTES));
    for (client, server, accepted) in stalled.iter_mut().rev() {
        let writing = async {
            server.write_all(&event[*accepted..]).await.unwrap();
            server.flush().await.unwrap();
        };
        let mut received = vec![0; event.len()];
        tokio::join!(writing, client.read_exact(&mut received))
            .1
            .unwrap();
        assert!(received == event);
    }
    assert_eq!(pool.used(), 0);
}

#[tokio::test]
async fn a_read_never_fills_a_large_buffer() {
    use roomcast_types::limits::ONE_READ_BYTES_MAX;
    let (directory, authority) = (tempfile::tempdir().unwrap(), Authority::new());
    let files = authority.issue().write(directory.path());
    let port = TlsPort::open("client", "client-tls-cert-file", files, CLIENT_PROTOCOLS).unwrap();
    let pool = crate::memory::Pool::new(&crate::limiter::table::DELIVERIES, 1 << 20);
    let (near, far) = tokio::io::duplex(1 << 20);
    let connector = tokio_rustls::TlsConnector::from(trust(&authority).0);
    let connecting = connector.connect("localhost".try_into().unwrap(), near);
    let (client, server) = tokio::join!(connecting, port.accept(far));
    let (mut client, mut buffer) = (client.unwrap(), vec![7; 200_000]);
    client.write_all(&buffer).await.unwrap();
    client.flush().await.unwrap();
    let mut server = BoundedTls::new(server.unwrap().into(), &pool);
    let read = server.read(&mut buffer).await.unwrap();
    assert!((1..=ONE_READ_BYTES_MAX).contains(&(read as u64)), "{read}");
}
