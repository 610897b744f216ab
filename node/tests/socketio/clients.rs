//! Tests each client library's handshake: which clients get offsets, and which workarounds they
//! need. `docs/guides/clients.md` has the table.

use roomcast_testkit::wire::QUERY;
use serde_json::{Value, json};

use crate::cluster::{Node, Options, one_node, open_wire};
use crate::polling::request;

/// Those whose clients resume, and whose handlers do not mind offsets.
const WITH_OFFSETS: [&str; 6] = [
    "roomcast",
    "script_polling",
    "browser",
    "react_native",
    "node",
    "bare",
];

/// What a client on polling gets for a CONNECT and an event that comes back.
async fn polled(node: &Node, query: &str, headers: &str) -> Vec<String> {
    let address = node.port.local_addr();
    let open = request(address, "GET", query, headers, "").await;
    let open: Value = serde_json::from_str(&open[1..]).unwrap();
    // The handshake is what tells.
    let sid = open["sid"].as_str().unwrap();
    let session = format!("EIO=4&transport=polling&sid={sid}");
    let mut packets = Vec::new();
    for packet in ["40", r#"42["back","name",1]"#] {
        request(address, "POST", &session, headers, packet).await;
        packets.push(request(address, "GET", &session, headers, "").await);
    }
    packets
}

/// The same over a WebSocket.
async fn spoken(node: &Node, query: &str, headers: &str) -> Vec<String> {
    let mut wire = open_wire(node.port.local_addr(), query, headers).await;
    let mut packets = Vec::new();
    for packet in ["40", r#"42["back","name",1]"#] {
        wire.send(packet).await;
        packets.push(wire.next().await);
    }
    packets
}

#[tokio::test]
async fn offsets_are_sent_only_to_clients_that_can_use_them() {
    let node = one_node(Options::default()).await;
    let table = include_str!("../../engine/testdata/clients.txt");
    let lines = table.lines();
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let parts: Vec<&str> = line.split(" | ").collect();
        let (kind, who, query) = (parts[0], parts[1], parts[2]);
        // What is no handshake, what depends on the day, and what this library cannot write.
        let ends = ["its clock", "its order"];
        if !who.starts_with("another") && !ends.iter().any(|end| who.ends_with(end)) {
            let headers: String = parts[3..].iter().map(|of| format!("{of}\r\n")).collect();
            let packets = if query.contains("transport=polling") {
                polled(&node, query, &headers).await
            } else {
                spoken(&node, query, &headers).await
            };
            expect_offsets(&packets, WITH_OFFSETS.contains(&kind), line);
        }
    }
    node.die().await;
}

fn expect_offsets(packets: &[String], with_offsets: bool, line: &str) {
    let [connect, event] = packets else {
        panic!("{packets:?}");
    };
    assert_eq!(
        connect.contains(r#""pid":"#) && !connect.contains(r#""pid":"~~"#),
        with_offsets,
        "{line}: {connect}"
    );
    let array: Vec<Value> = serde_json::from_str(event.strip_prefix("42").unwrap()).unwrap();
    let expected = if with_offsets { 3 } else { 2 };
    assert_eq!(array.len(), expected, "{line}: {event}");
    assert_eq!(array[..2], [json!("name"), json!(1)]);
}

/// Flutter Web with only WebSocket looks like JavaScript. Its values must not change their form.
#[tokio::test]
async fn a_client_that_had_offsets_keeps_them() {
    let node = one_node(Options::default()).await;
    let address = node.port.local_addr();
    let headers = "User-Agent: Mozilla/5.0\r\nOrigin: https://a.example\r\n";
    let query = "EIO=4&transport=websocket";
    let mut wire = open_wire(address, query, headers).await;
    let connect = wire.exchange("40", "40").await;
    let pid = connect["pid"].as_str().unwrap();
    drop(wire);
    let mut wire = open_wire(address, query, headers).await;
    let returns = format!(r#"40{{"pid":"{pid}","offset":null}}"#);
    assert_eq!(wire.exchange(&returns, "40").await["pid"], pid);
    node.die().await;
}

/// JavaScript that comes back by another transport, which alone would not tell.
#[tokio::test]
async fn a_client_with_a_pid_resumes_regardless_of_its_detected_library() {
    let node = one_node(Options::default()).await;
    let address = node.port.local_addr();
    let mut wire = open_wire(address, QUERY, "").await;
    let first = wire.exchange("40", "40").await;
    drop(wire);
    let mut wire = open_wire(address, "transport=websocket&EIO=4", "").await;
    let returns = format!(r#"40{{"pid":{}}}"#, first["pid"]);
    let connect = wire.exchange(&returns, "40").await;
    assert_eq!(
        (&connect["pid"], &connect["sid"]),
        (&first["pid"], &first["sid"])
    );
    node.die().await;
}

/// rust_socketio, which cannot use offsets, sends the same handshake.
#[tokio::test]
async fn a_client_without_identifying_headers_resumes_and_rust_socketio_is_left_alone() {
    let node = one_node(Options::default()).await;
    let address = node.port.local_addr();
    let query = "EIO=4&transport=websocket";
    let mut wire = open_wire(address, query, "").await;
    let first = wire.exchange("40", "40").await;
    drop(wire);
    let mut wire = open_wire(address, query, "").await;
    let returns = format!(r#"40{{"pid":{}}}"#, first["pid"]);
    assert_eq!(wire.exchange(&returns, "40").await["sid"], first["sid"]);

    let mut wire = open_wire(address, query, "").await;
    wire.send("3").await;
    let connect = wire.exchange("40", "40").await;
    assert!(connect.get("pid").is_none(), "{connect}");
    node.die().await;
}
