//! Tests which packets are accepted, and which close the connection.

use crate::cluster::{Options, one_node};
use crate::polling::request;

/// With what a broken protocol is closed.
const VIOLATION: (u16, &str) = (1002, "protocol violation");

#[tokio::test]
async fn every_valid_form_of_an_event_is_accepted() {
    let node = one_node(Options::default()).await;
    let mut wire = node.wire().await;
    wire.exchange("40", "40").await;
    wire.exchange("40/custom,", "40/custom,").await;
    for (sent, answer) in [
        (r#"420["e"]"#, "430[]"),
        (
            r#"42456["e",1,"2",{"3":[true]},null]"#,
            r#"43456[1,"2",{"3":[true]},null]"#,
        ),
        (r#"42/custom,7["e","x"]"#, r#"43/custom,7["x"]"#),
        (r#"421["e", 1 , [ ] ]"#, "431[1,[ ]]"),
        // A name may be a number, and one that only the server's own API reserves.
        (r#"421[1,"n"]"#, r#"431["n"]"#),
        (r#"421["connection"]"#, "431[]"),
        (r#"421["é\u0000"]"#, "431[]"),
    ] {
        wire.send(sent).await;
        assert_eq!(wire.next().await, answer, "{sent}");
    }
    // No answer is due for an event without a number, nor for an answer that nobody asked for.
    for sent in [r#"42["e"]"#, "430[]", "43/custom,9007199254740991[]"] {
        wire.send(sent).await;
    }
    wire.send(r#"423["after"]"#).await;
    assert_eq!(wire.next().await, "433[]");
    node.die().await;
}

#[tokio::test]
async fn attachments_are_put_back_in_both_directions() {
    let node = one_node(Options::default()).await;
    let mut wire = node.wire().await;
    wire.exchange("40/off,", "40/off,").await;
    let (zero, one) = (
        r#"{"_placeholder":true,"num":0}"#,
        r#"{"_placeholder":true,"num":1}"#,
    );
    for (sent, answer) in [
        (
            format!(r#"452-/off,7["e",{zero},{{"in":[{one}]}}]"#),
            format!(r#"462-/off,7[{zero},{{"in":[{one}]}}]"#),
        ),
        (
            format!(r#"452-/off,["back","name",{zero},{one}]"#),
            format!(r#"452-/off,["name",{zero},{one}]"#),
        ),
    ] {
        wire.send(&sent).await;
        wire.send_binary(b"\x01\x02").await;
        wire.send_binary(b"").await;
        assert_eq!(wire.next().await, answer);
        assert_eq!(wire.next_binary().await[..], b"\x01\x02"[..]);
        assert_eq!(wire.next_binary().await[..], b""[..]);
    }
    node.die().await;
}

/// Each of these, after `40`, closes the connection.
const MALFORMED: [&str; 29] = [
    "4",
    "4x",
    "49",
    r#"49["e"]"#,
    // Payloads of the wrong kind.
    "42{}",
    r#"42"e""#,
    "42[]",
    "42[null]",
    "42[{}]",
    "42[[]]",
    "42[true]",
    r#"42["e""#,
    r#"42["e"]]"#,
    r#"42["e"]x"#,
    "430{}",
    r#"430"x""#,
    // Names that only the protocol uses.
    r#"42["connect"]"#,
    r#"42["connect_error"]"#,
    r#"42["disconnect"]"#,
    r#"421["disconnecting"]"#,
    r#"42["newListener"]"#,
    r#"42["removeListener"]"#,
    // Attachments: no count, too many, one that is none of them.
    r#"45["e"]"#,
    r#"45-["e"]"#,
    r#"4511-["e"]"#,
    r#"451-["disconnect",{"_placeholder":true,"num":0}]"#,
    "461-{}",
    // What only servers send, and a goodbye that says more.
    r#"44{"message":"no"}"#,
    "41{}",
];

#[tokio::test]
async fn a_malformed_packet_closes_the_connection() {
    let node = one_node(Options::default()).await;
    for bad in MALFORMED {
        let mut wire = node.wire().await;
        wire.exchange("40", "40").await;
        wire.send(bad).await;
        let (code, word) = wire.closed().await;
        assert_eq!((code, word.as_str()), VIOLATION, "{bad}");
    }
    let seen = node.seen(MALFORMED.len()).await;
    assert!(
        seen.iter().all(|note| note == "/ gone: forced close"),
        "{seen:?}"
    );
    node.die().await;
}

#[tokio::test]
async fn a_connect_with_anything_but_an_object_closes_the_connection() {
    let node = one_node(Options::default()).await;
    for bad in ["40[]", r#"40"a""#, "40null", "40{", "40/custom,[]", "40,{}"] {
        let mut wire = node.wire().await;
        wire.send(bad).await;
        let (code, word) = wire.closed().await;
        assert_eq!((code, word.as_str()), VIOLATION, "{bad}");
    }
    node.die().await;
}

#[tokio::test]
async fn text_between_attachments_and_binary_without_an_event_close_the_connection() {
    let node = one_node(Options::default()).await;
    let event = r#"451-["e",{"_placeholder":true,"num":0}]"#;
    for amid in [r#"42["e"]"#, "41", event] {
        let mut wire = node.wire().await;
        wire.exchange("40", "40").await;
        wire.send(event).await;
        wire.send(amid).await;
        let (code, word) = wire.closed().await;
        assert_eq!((code, word.as_str()), VIOLATION, "{amid}");
    }
    let mut wire = node.wire().await;
    wire.exchange("40", "40").await;
    wire.send_binary(b"\x01").await;
    assert_eq!(wire.closed().await.0, VIOLATION.0);
    let mut wire = node.wire().await;
    wire.exchange("40", "40").await;
    wire.send(r#"451-["e",{"_placeholder":true,"num":5}]"#)
        .await;
    wire.send_binary(b"\x01").await;
    assert_eq!(wire.closed().await.0, VIOLATION.0, "there is no sixth");
    node.die().await;
}

#[tokio::test]
async fn an_event_for_an_unconnected_namespace_closes_the_connection() {
    let node = one_node(Options::default()).await;
    for texts in [
        &[r#"42["before connect"]"#][..],
        &["40", r#"42/custom,["e"]"#],
    ] {
        let mut wire = node.wire().await;
        for text in texts {
            wire.send(text).await;
        }
        let (code, word) = wire.closed().await;
        assert_eq!((code, word.as_str()), VIOLATION, "{texts:?}");
    }
    node.die().await;
}

#[tokio::test]
async fn two_connects_in_one_payload_create_one_socket() {
    const QUERY: &str = "EIO=4&transport=polling&roomcast=1";
    let node = one_node(Options::default()).await;
    let address = node.port.local_addr();
    let open = async || {
        let open = request(address, "GET", QUERY, "", "").await;
        let open: serde_json::Value = serde_json::from_str(&open[1..]).unwrap();
        format!("{QUERY}&sid={}", open["sid"].as_str().unwrap())
    };
    let session = open().await;
    let taken = request(address, "POST", &session, "", "40\x1e40").await;
    assert_eq!(taken, "ok");
    let payload = request(address, "GET", &session, "", "").await;
    assert!(payload.starts_with("40{"), "{payload}");
    // An event in the same payload as its CONNECT is kept.
    let session = open().await;
    let body = "40/off,\x1e42/off,1[\"e\",\"early\"]";
    request(address, "POST", &session, "", body).await;
    let mut packets = Vec::new();
    while packets.len() < 2 {
        let payload = request(address, "GET", &session, "", "").await;
        packets.extend(payload.split('\x1e').map(str::to_owned));
    }
    assert!(packets[0].starts_with(r#"40/off,{"sid":"#), "{packets:?}");
    assert_eq!(packets[1..], [r#"43/off,1["early"]"#]);
    node.die().await;
}
