//! Servers that were written on the released library run unchanged: each is started, asked
//! something on the wire, and answers as it did.

#![allow(
    clippy::unwrap_used,
    reason = "tests and their helpers fail by panicking"
)]

use std::net::SocketAddr;
use std::process::Command;
use std::time::{Duration, Instant};

use roomcast_cluster_tests::http;
use roomcast_cluster_tests::ports::{PortBlock, loopback};
use roomcast_cluster_tests::process::{Launch, NodeProcess};
use roomcast_testkit::wire::{Wire, WireError, event};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::sleep;

/// A debug build on a busy machine listens, and answers, within this.
const WITHIN: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(50);
/// Set for a test that runs in a network of its own.
const ALONE: &str = "ROOMCAST_TEST_ALONE";

/// A running program; killed when this is dropped.
struct Program {
    process: NodeProcess,
    addr: SocketAddr,
    _folder: TempDir,
}

impl Program {
    /// Starts it; `FOLDER` in its arguments is one of its own.
    fn start(binary: &str, args: &[&str], addr: SocketAddr) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let own = folder.path().to_str().unwrap();
        let launch = Launch {
            name: binary.to_owned(),
            binary: binary.into(),
            args: args.iter().map(|arg| arg.replace("FOLDER", own)).collect(),
            env: Vec::new(),
            log: folder.path().join("output.log"),
        };
        Self {
            process: NodeProcess::start(launch).unwrap(),
            addr,
            _folder: folder,
        }
    }

    /// One that takes the flags of `roomcast serve`, as a cluster of one.
    fn start_node(binary: &str, ports: &PortBlock) -> Self {
        let [client, api, peer] = [1, 2, 3].map(|slot| ports.addr(slot));
        let args = [
            "--node-id=1",
            "--data-dir=FOLDER/data",
            &format!("--client-addr={client}"),
            &format!("--api-addr={api}"),
            &format!("--peer-addr={peer}"),
            &format!("--initial-cluster=1={peer}"),
        ];
        Self::start(binary, &args, client)
    }

    /// A client of a namespace, as soon as there can be one.
    async fn client(&self, namespace: &str, auth: Value) -> Client {
        let deadline = Instant::now() + WITHIN;
        loop {
            if let Ok(mut wire) = Wire::connect(self.addr, "").await {
                let answer = wire.connect_namespace(namespace, &auth).await;
                if answer.is_ok_and(|answer| answer.kind == '0') {
                    let namespace = namespace.to_owned();
                    return Client { wire, namespace };
                }
            }
            assert!(!self.process.has_ended(), "it has ended");
            assert!(Instant::now() < deadline, "nobody is let in");
            sleep(POLL).await;
        }
    }
}

struct Client {
    wire: Wire,
    namespace: String,
}

impl Client {
    async fn emit(&mut self, id: Option<u64>, name: &str, args: &[Value]) {
        let (text, attachments) = event(&self.namespace, id, name, args);
        self.wire.send_all(text, attachments).await;
    }

    /// Asks with an acknowledgement; all arguments of the answer.
    async fn ask(&mut self, name: &str, args: &[Value]) -> Result<Value, WireError> {
        self.emit(Some(1), name, args).await;
        loop {
            let packet = self.wire.packet(WITHIN).await?;
            if packet.kind == '3' {
                return Ok(packet.data);
            }
        }
    }

    /// Waits for an event; its arguments, without what may stand behind `count`.
    async fn hear(&mut self, name: &str, count: usize) -> Result<Value, WireError> {
        loop {
            let packet = self.wire.packet(WITHIN).await?;
            if packet.kind == '2' && packet.data[0] == name {
                let args = packet.data.as_array().into_iter().flatten();
                return Ok(args.skip(1).take(count).cloned().collect());
            }
        }
    }
}

#[tokio::test]
async fn the_released_chat_example_still_works() -> Result<(), WireError> {
    let ports = PortBlock::claim()?;
    let chat = Program::start_node(env!("CARGO_BIN_EXE_released-chat"), &ports);
    let mut ann = chat.client("/chat", json!({ "name": "ann" })).await;
    assert_eq!(ann.ask("join", &[json!("lobby")]).await?, json!([["ann"]]));
    let mut bob = chat.client("/chat", json!({ "name": "bob" })).await;
    let members = bob.ask("join", &[json!("lobby")]).await?;
    assert_eq!(members[0].as_array().unwrap().len(), 2, "{members}");
    assert_eq!(ann.hear("joined", 2).await?, json!(["lobby", "bob"]));
    let line = [json!("lobby"), json!("hello")];
    bob.emit(None, "say", &line).await;
    assert_eq!(ann.hear("said", 3).await?, json!(["lobby", "bob", "hello"]));
    let line = [json!("ann"), json!("psst")];
    bob.emit(None, "whisper", &line).await;
    assert_eq!(ann.hear("whispered", 2).await?, json!(["bob", "psst"]));
    Ok(())
}

#[tokio::test]
async fn the_released_server_for_the_official_client_suite_still_works() -> Result<(), WireError> {
    let ports = PortBlock::claim()?;
    let port = ports.addr(1).port().to_string();
    let suite = env!("CARGO_BIN_EXE_released-client");
    let suite = Program::start(suite, &[&port], ports.addr(1));
    let mut client = suite.client("/", json!({ "token": "abc" })).await;
    assert_eq!(client.ask("echo", &[json!(7)]).await?, json!([7]));
    let shown = client.ask("getHandshake", &[]).await?;
    assert_eq!(shown[0]["auth"], json!({ "token": "abc" }), "{shown}");
    Ok(())
}

#[tokio::test]
async fn the_released_node_for_the_adapter_suite_still_works() -> Result<(), WireError> {
    let ports = PortBlock::claim()?;
    let suite = Program::start_node(env!("CARGO_BIN_EXE_released-cluster"), &ports);
    let mut one = suite.client("/", json!({})).await;
    let mut two = suite.client("/", json!({})).await;
    two.emit(None, "broadcast", &[]).await;
    let hello = one.hear("broadcast", 1).await?.to_string();
    assert!(hello.starts_with(r#"["hello from "#), "{hello}");
    let sockets = one.ask("fetch_sockets", &[]).await?;
    assert_eq!(sockets[0].as_array().unwrap().len(), 2, "{sockets}");
    let rooms = two.ask("rooms", &[]).await?.to_string();
    assert!(rooms.contains("room1"), "{rooms}");
    Ok(())
}

#[tokio::test]
async fn the_released_server_for_the_engine_suite_still_works() {
    let ports = PortBlock::claim().unwrap();
    let addr = ports.addr(1);
    let suite = env!("CARGO_BIN_EXE_released-engine");
    let suite = Program::start(suite, &[&addr.port().to_string()], addr);
    let path = "/engine.io/?EIO=4&transport=polling";
    let deadline = Instant::now() + WITHIN;
    let open = loop {
        match http::get(addr, path).await {
            Ok(answer) => break answer.body,
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
        sleep(POLL).await;
    };
    let open: Value = serde_json::from_str(open.strip_prefix('0').unwrap()).unwrap();
    assert_eq!(open["maxPayload"], 100, "{open}");
    let path = format!("{path}&sid={}", open["sid"].as_str().unwrap());
    let said = http::get(suite.addr, &path).await.unwrap();
    assert!(said.body.starts_with("4hi"), "{said:?}");
}

/// Port 3000 stands in some programs. In a network of its own it is free whatever else runs here:
/// runs `test` there and gives true, or false where it already is, or cannot be made.
fn ran_alone(test: &str) -> bool {
    let alone = |script: &str| {
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--net", "sh", "-c", script]);
        command
    };
    let up = "ip link set lo up";
    let possible =
        std::env::var_os(ALONE).is_none() && alone(up).status().is_ok_and(|s| s.success());
    if possible {
        let mut command = alone(&format!("{up} && exec \"$0\" --exact {test} --nocapture"));
        let own = std::env::current_exe().unwrap();
        let status = command.arg(own).env(ALONE, "1").status().unwrap();
        assert!(status.success(), "{test} in a network of its own: {status}");
    }
    possible
}

/// It wants its PING answered within 200 ms, so a busy machine needs another attempt now and then.
async fn talk(oxide: &Program) -> Result<(), WireError> {
    let auth = json!({ "token": "abc" });
    let mut client = oxide.client("/custom", auth.clone()).await;
    assert_eq!(client.hear("auth", 1).await?, json!([auth]));
    let answer = client.ask("message-with-ack", &[json!([1, "2"])]).await?;
    assert_eq!(answer, json!([[1, "2"]]));
    Ok(())
}

#[tokio::test]
async fn the_released_servers_on_port_3000_still_work() -> Result<(), WireError> {
    if ran_alone("the_released_servers_on_port_3000_still_work") {
        return Ok(());
    }
    let java = env!("CARGO_BIN_EXE_released-java");
    let java = Program::start(java, &["/"], loopback(3000));
    let mut client = java.client("/", json!({})).await;
    assert_eq!(client.hear("message", 1).await?, json!(["hello client"]));
    let args = [json!(1), json!("b")];
    assert_eq!(client.ask("ack", &args).await?, json!(args));
    drop(java);
    let oxide = env!("CARGO_BIN_EXE_released-oxide");
    let oxide = Program::start(oxide, &["json"], loopback(3000));
    let deadline = Instant::now() + WITHIN;
    while let Err(error) = talk(&oxide).await {
        assert!(Instant::now() < deadline, "{error}");
    }
    Ok(())
}

/// A program may list every field of `ServeConfig`, so the struct can neither gain nor lose one.
#[test]
fn a_literal_with_the_released_fields_builds_a_serve_config() {
    let config = roomcast::ServeConfig::single_node("data");
    let parts = config.clone();
    let rebuilt = roomcast::ServeConfig {
        node_id: parts.node_id,
        data_dir: parts.data_dir,
        disk_reserve_bytes: parts.disk_reserve_bytes,
        snapshot_every_entries: parts.snapshot_every_entries,
        transfer_bytes_per_second: parts.transfer_bytes_per_second,
        client_addr: parts.client_addr,
        api_addr: parts.api_addr,
        peer_addr: parts.peer_addr,
        initial_cluster: parts.initial_cluster,
        role: parts.role,
        seeds: parts.seeds,
        bootstrap_expect: parts.bootstrap_expect,
        advertise_peer: parts.advertise_peer,
        zone: parts.zone,
        groups: parts.groups,
        mode: parts.mode,
        api_tokens: parts.api_tokens,
        jwt: parts.jwt,
        policy_file: parts.policy_file,
        api_open: parts.api_open,
        tls: parts.tls,
        trusted_proxies: parts.trusted_proxies,
        page_dir: parts.page_dir,
        cluster: parts.cluster,
        cluster_given: parts.cluster_given,
        engine: parts.engine,
        rates: parts.rates,
        http: parts.http,
        webhooks: parts.webhooks,
        webhook_secret_file: parts.webhook_secret_file,
        backends: parts.backends,
        observing: parts.observing,
    };
    assert_eq!(rebuilt, config);
}
