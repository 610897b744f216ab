//! Clients on polling, request by request.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Longest wait for an answer; far more than any takes.
const LIMIT: Duration = Duration::from_secs(30);

/// One request, with the headers of some library, each with its end; the body of its answer.
/// It follows the redirect of a poll.
pub(crate) async fn request(
    address: SocketAddr,
    method: &str,
    query: &str,
    headers: &str,
    body: &str,
) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!(
        "{method} /socket.io/?{query} HTTP/1.1\r\nHost: a\r\n{headers}Connection: close\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    let read = stream.read_to_string(&mut answer);
    timeout(LIMIT, read).await.expect("an answer").unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    if let Some(query) = head.lines().find_map(|it| it.strip_prefix("location: ?")) {
        return Box::pin(self::request(address, method, query, headers, "")).await;
    }
    assert!(head.starts_with("HTTP/1.1 200 "), "{query}: {answer}");
    body.to_owned()
}
