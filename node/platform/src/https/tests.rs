//! Tests proxies, private CAs and credentials in URLs, against servers on loopback.

use std::time::UNIX_EPOCH;

use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::tls::testing::Authority;
use crate::tls::{chain, private_key};

fn proxies(variables: &[(&str, &str)]) -> Proxies {
    Proxies::from_variables(|name| {
        let found = variables.iter().find(|(own, _)| *own == name);
        found.map(|(_, value)| (*value).to_owned())
    })
}

async fn listen() -> (TcpListener, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    (listener, port)
}

/// Responds to one request, and returns its head.
async fn respond(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap().into());
    }
    stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
    stream.flush().await.unwrap();
    head
}

/// Requests `url` through the proxy at `port`, whose credentials are `a:b`.
async fn get(url: &str, port: u16, ca_file: Option<&Path>) -> Result<(), String> {
    let proxy = &*format!("http://a:b@127.0.0.1:{port}");
    let proxies = proxies(&[
        ("HTTP_PROXY", proxy),
        ("HTTPS_PROXY", proxy),
        ("NO_PROXY", ""),
    ]);
    let client = Client::new(false, ca_file, proxies, Duration::from_secs(30)).unwrap();
    let request = Request::get(url).body(Bytes::new()).unwrap();
    let sent = client.send(request).await;
    sent.map(drop).map_err(|error| error.message)
}

#[tokio::test]
async fn a_proxy_gets_the_whole_url_of_a_plain_request_with_credentials_in_headers() {
    let (listener, port) = listen().await;
    let url = format!("http://u:p%40@127.0.0.1:{port}/x?y");
    let proxy = async { respond(&mut listener.accept().await.unwrap().0).await };
    let (sent, head) = tokio::join!(get(&url, port, None), proxy);
    sent.unwrap();
    for line in [
        &format!("GET http://127.0.0.1:{port}/x?y HTTP/1.1"),
        "authorization: Basic dTpwQA==",
        "proxy-authorization: Basic YTpi",
    ] {
        assert!(head.lines().any(|own| own == line), "{head}");
    }
}

#[tokio::test]
async fn https_uses_a_tunnel_and_trusts_a_private_ca_only_if_it_is_configured() {
    let (directory, authority) = (tempfile::tempdir().unwrap(), Authority::new());
    let files = crate::tls::testing::port_files(directory.path(), &authority);
    let (chain, key) = (chain(&files.own.certificate), private_key(&files.own.key));
    let config = ServerConfig::builder().with_no_client_auth();
    let config = config.with_single_cert(chain.unwrap(), key.unwrap());
    let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
    let (listener, port) = listen().await;
    let url = format!("https://localhost:{port}/keys");
    let serve = async || {
        let (mut stream, _) = listener.accept().await.unwrap();
        let head = respond(&mut stream).await;
        assert!(head.starts_with("CONNECT localhost:") && head.contains("Basic YTpi"));
        Some(respond(&mut acceptor.accept(stream).await.ok()?).await)
    };
    let (sent, head) = tokio::join!(get(&url, port, Some(&files.ca)), serve());
    sent.unwrap();
    let head = head.unwrap();
    assert!(
        head.starts_with("GET /keys ") && !head.contains("YTpi"),
        "{head}"
    );
    let (sent, _) = tokio::join!(get(&url, port, None), serve());
    assert!(sent.unwrap_err().contains("not from a trusted CA"));
}

/// These URLs are only matched, never requested.
#[test]
fn the_variables_decide_which_urls_use_a_proxy() {
    let far = ("HTTP_PROXY", "proxy.example:3128");
    let near = ("http_proxy", "http://127.0.0.1:3128");
    for (variables, url, is_proxied) in [
        (&[far][..], "http://a.example", true),
        (&[far], "https://a.example", false),
        (&[near, ("HTTP_PROXY", "")], "http://a.example", true),
        (
            &[far, ("no_proxy", "x, .example")],
            "http://a.example",
            false,
        ),
        (
            &[far, ("NO_PROXY", "192.0.2.0/24")],
            "http://192.0.2.1",
            false,
        ),
        (&[far, ("NO_PROXY", "*")], "http://192.0.2.1", false),
        (
            &[("HTTP_PROXY", "socks5://p.example")],
            "http://a.example",
            false,
        ),
        (&[near], "http://localhost", false),
        (&[near, ("NO_PROXY", "a.example")], "http://[::1]", false),
        (&[far, ("NO_PROXY", "")], "http://127.0.0.1", false),
        (&[near, ("NO_PROXY", "")], "http://127.0.0.1", true),
    ] {
        let proxy = proxies(variables).select(&url.parse().unwrap());
        assert_eq!(proxy.is_some(), is_proxied, "{variables:?} {url}");
    }
}

#[test]
fn credentials_are_hidden_even_in_a_malformed_url() {
    for (url, shown) in [
        ("http://[::1]:80/a:b", "http://[::1]:80/a:b"),
        ("https://u:secret@h:1/p?secret", "https://***@h:1/p?***"),
        ("https://h/?to=a@b&code=secret", "https://h/?***"),
        ("https://u:se/c@ret@h/", "https://***@h/"),
        ("https://u:sec#ret@h/", "https://u:***"),
        ("u:secret@h", "***@h"),
    ] {
        assert_eq!(redacted(url), shown);
    }
}

#[test]
fn retry_after_is_seconds_or_a_date() {
    let now = UNIX_EPOCH + Duration::from_secs(784_111_777);
    for (delay, expected) in [
        ("2", Some(2)),
        ("0", Some(0)),
        ("Sun, 06 Nov 1994 08:50:07 GMT", Some(30)),
        ("Sun, 06 Nov 1994 08:49:07 GMT", Some(0)),
        ("soon", None),
        ("-1", None),
    ] {
        let mut headers = HeaderMap::new();
        headers.insert(RETRY_AFTER, delay.parse().unwrap());
        let expected = expected.map(Duration::from_secs);
        assert_eq!(retry_after(&headers, now), expected, "{delay}");
    }
    assert_eq!(retry_after(&HeaderMap::new(), now), None);
}
