//! Tests over loopback which TLS handshakes succeed, and with which certificate.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

use super::testing::{Authority, proved_secret};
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
async fn a_derived_certificate_is_valid_for_its_node_and_under_its_first_secret() {
    let [old, new] = [random_secret(), random_secret()];
    let authorities = |text: &str| DerivedAuthorities::new(&text.parse().unwrap());
    let hosts = ["10.0.0.11", "node-1.example"].map(str::to_owned);
    let own = authorities(&format!("{new},{old}"));
    let port = TlsPort::derived("api", &own, &hosts, API_PROTOCOLS).unwrap();

    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, authorities(&format!("{old},{new}")).pem()).unwrap();
    let both = Trust::file(file.path()).unwrap();
    for host in [&hosts[0], &hosts[1], DERIVED_NAME, "localhost", "::1"] {
        assert_eq!(round_trip(&port, &both, host).await, Ok(()), "{host}");
    }
    let other_node = round_trip(&port, &both, "10.0.0.12").await.unwrap_err();
    assert!(other_node.contains("not valid for name"), "{other_node}");
    let only_old = Trust::derived(&authorities(&old));
    let unknown = round_trip(&port, &only_old, "localhost").await.unwrap_err();
    assert!(unknown.contains("UnknownIssuer"), "{unknown}");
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

/// A list of secrets, which differ in one letter.
fn secrets(letters: &str) -> ClusterSecret {
    let each = letters.chars().map(|it| format!("0123456{it}").repeat(4));
    Vec::from_iter(each).join(",").parse().unwrap()
}

/// Returns the byte that each of two nodes receives from the other, or its error.
async fn exchange(near: &MemberTls, far: &MemberTls) -> [Result<u8, String>; 2] {
    let (dialed, accepted) = connection(&listener().await).await;
    let dialing = async { near.connect(dialed).await?.read_u8().await };
    let accepting = async {
        far.accept(accepted).await?.write_u8(1).await?;
        Ok(1)
    };
    let (near, far) = tokio::join!(dialing, accepting);
    [near, far].map(|end| end.map_err(|error| error.to_string()))
}

#[tokio::test]
async fn nodes_connect_only_if_each_lists_the_first_secret_of_the_other() {
    let lists = ["a", "ab", "ba", "b", "c"];
    for (near, far) in lists.iter().flat_map(|near| lists.map(|far| (*near, far))) {
        let is_accepted = near.contains(&far[..1]) && far.contains(&near[..1]);
        let ends = [near, far].map(|list| MemberTls::new(Some(&secrets(list))));
        for end in exchange(&ends[0], &ends[1]).await {
            assert_eq!(end.is_ok(), is_accepted, "{near} to {far}: {end:?}");
            assert!(end.err().is_none_or(|it| it.contains("another secret")));
        }
    }
    let ends = exchange(&MemberTls::new(None), &MemberTls::new(None)).await;
    assert!(ends.iter().all(Result::is_err), "{ends:?}");
}

#[tokio::test]
async fn a_public_key_without_its_secret_is_rejected_at_either_end() {
    let node = MemberTls::new(Some(&secrets("a")));
    let [known, other] = ["a", "b"].map(|list| members::key_pairs(&secrets(list)).unwrap());
    let mut mixed = other[0].clone();
    mixed.cert.clone_from(&known[0].cert);
    let stranger = MemberTls::with_keys(vec![mixed], true).unwrap();
    for (near, far) in [(&node, &stranger), (&stranger, &node)] {
        let ends = exchange(near, far).await;
        assert!(ends.iter().all(Result::is_err), "{ends:?}");
    }
}

#[tokio::test]
async fn a_node_proves_its_first_secret() {
    let [near, far] = ["ba", "ab"].map(|list| MemberTls::new(Some(&secrets(list))));
    let (dialed, accepted) = connection(&listener().await).await;
    let (near, far) = tokio::join!(near.connect(dialed), far.accept(accepted));
    let proved = [near, far].map(|end| proved_secret(&end.unwrap(), &secrets("ab")));
    assert_eq!(proved, [Some(0), Some(1)]);
}

/// Nodes of different releases must derive equal keys. OpenSSL computed this one.
#[test]
fn the_key_of_a_secret_never_changes() {
    let public = &members::key_pairs(&secrets("a")).unwrap()[0].cert[0];
    let digits = Vec::from_iter(public.iter().map(|byte| format!("{byte:02x}")));
    assert_eq!(
        digits.concat(),
        "302a300506032b6570032100d7c7f112a67974224b0a9a64fc5a1a450fb5d7ace2d88d59daa6fcc29e008dba"
    );
}

#[test]
fn a_short_or_guessable_secret_is_rejected_without_being_quoted() {
    let good = random_secret();
    assert!(
        format!(" {good} ,A+/{good}=\n")
            .parse::<ClusterSecret>()
            .is_ok()
    );
    for (text, problem) in [
        (String::new(), "only 0 characters in entry 1"),
        (format!("{good},"), "only 0 characters in entry 2"),
        (format!("{good},{}", &good[..31]), "only 31 characters"),
        (format!("{good}\n{good}"), "whitespace"),
        (format!("${{{good}}}"), "a bracket in entry 1"),
        (format!("/run/{good}"), "a path in entry 1"),
        (format!("{good},secrets/{good}"), "a path in entry 2"),
        (format!("Secrets/{good}.txt"), "a path"),
        (format!("C:\\{good}"), "a path"),
        ("a".repeat(40), "fewer than 8 distinct"),
        ("changeme".repeat(4), "fewer than 8 distinct"),
    ] {
        let error = text.parse::<ClusterSecret>().unwrap_err();
        assert!(error.contains(problem), "{error}");
        assert!(!error.contains(&good[..8]), "{error}");
    }
    assert_eq!(format!("{:?}", secrets("a")), "ClusterSecret");
}

#[tokio::test]
async fn a_peer_with_another_protocol_is_named_in_either_direction() {
    let node = MemberTls::default();
    let assert_named = |outcome: std::io::Result<MemberStream>| {
        let error = outcome.unwrap_err().to_string();
        assert!(error.contains("not a node's peer port"), "{error}");
    };
    // A server without TLS starts by sending its HTTP/2 settings.
    let (near, mut far) = connection(&listener().await).await;
    far.write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0]).await.unwrap();
    assert_named(node.connect(near).await);
    let (mut near, far) = connection(&listener().await).await;
    near.write_all(b"PRI * HTTP/2.0").await.unwrap();
    near.shutdown().await.unwrap();
    assert_named(node.accept(far).await);

    let (directory, ca) = (tempfile::tempdir().unwrap(), Authority::new());
    let files = ca.issue().write(directory.path());
    let port = TlsPort::open("peer", "key", files, &["h2"]).unwrap();
    let (near, far) = connection(&listener().await).await;
    let (near, _) = tokio::join!(node.connect(near), port.accept(far));
    assert_named(near);
    let mut client = (*trust(&ca).0).clone();
    client.alpn_protocols = vec![b"h2".to_vec()];
    let client = Trust(client.into());
    let (near, far) = connection(&listener().await).await;
    let (_, far) = tokio::join!(client.secure("localhost:1", near), node.accept(far));
    assert_named(far);
}

#[test]
fn a_reload_is_accepted_only_if_the_certificate_verifies() {
    use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};

    let (directory, ca) = (tempfile::tempdir().unwrap(), Authority::new());
    let year = |year| rcgen::date_time_ymd(year, 1, 1);
    let usage = |usage| ca.issue_with(|it| it.extended_key_usages = vec![usage]);
    let is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let mut wrong_chain = Authority::new().issue();
    wrong_chain.pem += &ca.pem;
    for (issued, cause, serves_clients) in [
        (usage(ServerAuth), "", true),
        (usage(ClientAuth), "serverAuth", false),
        (ca.issue_until(year(2001)), "has expired", false),
        (
            ca.issue_with(|it| it.not_before = year(3000)),
            "not valid yet",
            false,
        ),
        (ca.issue_with(|it| it.is_ca = is_ca), "", true),
        (Authority::new().issue(), "", true),
        (wrong_chain, "not signed by", false),
    ] {
        let files = issued.write(directory.path());
        let guard = validity::ReloadGuard::default();
        let load = || port::load(&files, API_PROTOCOLS, &guard).err();
        assert_eq!(load(), None, "the first load");
        let error = load();
        assert_eq!(TlsPort::verify(&files).err(), error);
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
