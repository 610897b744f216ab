//! Tests key fetching against correct and faulty providers on loopback.

use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::auth::jwt::testing::file;

/// A provider's response for a path.
type Site = fn(path: &str, base: &str) -> (&'static str, String);

async fn provider(site: Site) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let base = format!("http://{}", listener.local_addr().unwrap());
    let own = base.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(answer(stream, site, own.clone()));
        }
    });
    base
}

async fn answer(mut stream: TcpStream, site: Site, base: String) {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    let head = String::from_utf8(head).unwrap();
    let path = head.split(' ').nth(1).unwrap();
    let (status, body) = site(path, &base);
    let length = match body.as_str() {
        "endless" => 100 * 1024 * 1024,
        body => body.len(),
    };
    let head = format!("HTTP/1.1 {status}\r\ncontent-length: {length}\r\n\r\n");
    stream.write_all(head.as_bytes()).await.unwrap();
    if body != "endless" {
        return stream.write_all(body.as_bytes()).await.unwrap();
    }
    // Write until the client closes the connection.
    while stream.write_all(&[b' '; 4096]).await.is_ok() {}
}

fn good(path: &str, base: &str) -> (&'static str, String) {
    match path {
        "/realms/a/.well-known/openid-configuration" => {
            let issuer = format!("{base}/realms/a");
            let document = json!({ "issuer": issuer, "jwks_uri": format!("{base}/keys") });
            ("200 OK", document.to_string())
        }
        "/keys" => ("200 OK", file("set.json")),
        _ => ("404 Not Found", String::new()),
    }
}

async fn keys(site: Site, path: &str) -> Result<Keys, String> {
    let issuer = provider(site).await + path;
    let mut config = JwtSettings::default();
    config.issuers.push(issuer.clone());
    let client = Client::new(&config, None).unwrap();
    client.keys(&issuer, None).await.map(|(keys, _)| keys)
}

#[tokio::test]
async fn keys_are_found_by_discovery() {
    let found = keys(good, "/realms/a").await.unwrap();
    assert_eq!(found, Keys::set(&file("set.json")).unwrap());
}

#[tokio::test]
async fn an_invalid_provider_response_yields_an_error_and_no_keys() {
    let sites: [(Site, &str, &str); 8] = [
        (
            good,
            "/realms/a/",
            "the provider's issuer is http://127.0.0.1:",
        ),
        (good, "/realms/b", "responded with status 404"),
        (
            |_, _| ("200 OK", "endless".into()),
            "",
            "cannot be read: length limit",
        ),
        (
            |_, base| ("302 Found\r\nlocation: /realms/a", base.into()),
            "",
            "responded with a redirect, which is not followed",
        ),
        (
            |_, _| ("200 OK", "<html>".into()),
            "",
            "is not a valid OpenID configuration",
        ),
        (
            |_, base| {
                let keys = base.replace("http:", "ftp:") + "/keys";
                (
                    "200 OK",
                    json!({ "issuer": base, "jwks_uri": keys }).to_string(),
                )
            },
            "",
            "/keys does not use TLS",
        ),
        (
            |path, base| {
                let document = json!({ "issuer": base, "jwks_uri": format!("{base}/keys") });
                let is_keys = path == "/keys";
                (
                    "200 OK",
                    if is_keys {
                        r#"{"error":"busy"}"#.into()
                    } else {
                        document.to_string()
                    },
                )
            },
            "",
            "/keys is not a valid key set",
        ),
        (
            |_, base| ("200 OK", json!({ "issuer": base }).to_string()),
            "",
            "is not a valid OpenID",
        ),
    ];
    for (site, path, words) in sites {
        let refused = keys(site, path).await.unwrap_err();
        assert!(refused.contains(words), "{refused}");
    }
}

/// These URLs are only checked, never fetched.
#[test]
fn keys_are_fetched_only_over_tls_or_from_loopback_for_a_local_issuer() {
    const ELSEWHERE: &str = "https://a.example";
    const HERE: &str = "http://127.0.0.1:8080";
    for (url, issuer, is_good) in [
        ("https://keys.a.example/keys", ELSEWHERE, true),
        ("http://127.0.0.1/keys", ELSEWHERE, false),
        ("http://a.example/keys", ELSEWHERE, false),
        ("http://127.0.0.1/keys", HERE, true),
        ("http://a.example/keys", HERE, false),
        ("https://a.example/keys", HERE, true),
    ] {
        assert_eq!(
            may_fetch(&url.parse().unwrap(), issuer),
            is_good,
            "{url} {issuer}"
        );
    }
}
