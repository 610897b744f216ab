//! Tests that a repeated poll is recognized, whatever its client sends as `t`.

use super::polling::{POLLING, begin, post};
use super::*;

const HEADERS: &str = "Host: a\r\nOrigin: http://page.example\r\n";

/// Polls without a stamp, and returns the location of the redirect.
pub(super) async fn location(port: &ClientPort, sid: &str, more: &str) -> String {
    let (status, body, head) = ask(port, &format!("GET {POLLING}&sid={sid}{more}"), HEADERS).await;
    assert_eq!((status.as_str(), body.as_str()), ("307", ""));
    assert!(head.len() < 4096, "nginx would mark the node as failed");
    assert!(head.contains("cache-control: no-store\r\n"), "{head}");
    assert!(head.contains("access-control-allow-origin: http://page.example\r\n"));
    let mut lines = head.lines();
    let location = lines.find_map(|line| line.strip_prefix("location: "));
    location.unwrap().to_owned()
}

/// Follows a redirect, and returns the status and the body.
pub(super) async fn follow(port: &ClientPort, location: &str) -> (String, String) {
    let (status, body, _) = ask(port, &format!("GET /socket.io/{location}"), HEADERS).await;
    (status, body)
}

#[tokio::test]
async fn a_poll_without_a_stamp_is_redirected_and_its_repetition_ends_the_connection() {
    let (port, _) = port();
    let long = format!("&long={}", "a".repeat(5000));
    for more in ["", "&t=1790000000.125", "&t=1790000000", "&t=", &long] {
        let sid = begin(&port).await;
        let mut last = String::new();
        for text in ["4a", "4b"] {
            post(&port, &sid, text).await;
            // The loss of a redirect is harmless.
            location(&port, &sid, more).await;
            last = location(&port, &sid, more).await;
            assert_eq!(follow(&port, &last).await, ("200".into(), text.into()));
        }
        post(&port, &sid, "4c").await;
        assert_eq!(follow(&port, &last).await.0, "400");
    }
}

#[tokio::test]
async fn a_redirect_keeps_the_path_and_the_parameters_that_a_proxy_may_route_by() {
    let (port, _) = port();
    let sid = begin(&port).await;
    let location = location(&port, &sid, "&t=17&cell=a%20b").await;
    let (stamp, rest) = location.split_once('&').unwrap();
    assert!(stamp.starts_with("?t=r"), "{stamp}");
    let expected = format!("EIO=4&transport=polling&sid={sid}&cell=a%20b");
    assert_eq!(rest, expected);
}

/// One of its random stamps in thirty thousand has only digits.
#[tokio::test]
async fn the_javascript_client_in_node_js_is_never_redirected() {
    let (port, _) = port();
    let sid = begin(&port).await;
    post(&port, &sid, "4a").await;
    let line = format!("GET {POLLING}&sid={sid}&t=31415926");
    let headers = "Host: a\r\nUser-Agent: node-XMLHttpRequest\r\n";
    assert_eq!(ask(&port, &line, headers).await.1, "4a");
}
