//! Tests diagnostics. Each node reports on all others, problems are described in text, `explain`
//! says why an event did not arrive, and a trace shows an event on all nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use roomcast_client::{Client, Inbox, Notice, Socket, SocketOptions};
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::ports::PortBlock;
use roomcast_cluster_tests::prerequisite::installed;
use roomcast_cluster_tests::process::roomcast_binary;
use roomcast_testkit::wait::{ensure, eventually};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

/// The deadline of every wait.
const LIMIT: Duration = Duration::from_secs(30);
const SOON: Duration = Duration::from_millis(200);

async fn cluster() -> Cluster {
    Cluster::start(&ClusterSpec::new(3)).await.unwrap()
}

async fn get(api: SocketAddr, path: &str) -> Value {
    let answer = http::get(api, path).await.unwrap();
    assert_eq!(answer.status, 200, "{path}: {}", answer.body);
    serde_json::from_str(&answer.body).unwrap()
}

async fn post(api: SocketAddr, path: &str, body: &Value) -> Value {
    let answer = http::post(api, path, &body.to_string()).await.unwrap();
    assert_eq!(answer.status, 200, "{path}: {}", answer.body);
    serde_json::from_str(&answer.body).unwrap()
}

/// Repeats a request until the response satisfies `is_right`.
async fn wait_json(api: SocketAddr, path: &str, is_right: impl Fn(&Value) -> bool) -> Value {
    eventually(LIMIT, SOON, || async {
        let response = get(api, path).await;
        ensure(is_right(&response), format!("{path} returns {response:#}"))?;
        Ok(response)
    })
    .await
}

/// Runs a command and returns its output.
async fn run(api: SocketAddr, args: &[&str]) -> String {
    let output = Command::new(roomcast_binary().unwrap())
        .args(args)
        .args(["--api", &api.to_string()])
        .output();
    let output = output.await.unwrap();
    let said = String::from_utf8(output.stdout).unwrap();
    let wrong = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{args:?}: {said}{wrong}");
    said
}

fn list(args: Value) -> Vec<Value> {
    args.as_array().unwrap().clone()
}

struct Person {
    _client: Client,
    socket: Socket,
    inbox: Inbox,
}

impl Person {
    async fn come(cluster: &Cluster, node: usize, namespace: &str, identity: &str) -> Self {
        let url = format!("ws://{}", cluster.addrs[node].client);
        let client = Client::builder([&url]).build().unwrap();
        let options = SocketOptions {
            auth: json!({ "identity": identity }),
            ..SocketOptions::default()
        };
        let (socket, inbox) = client.socket(namespace, options).unwrap();
        let mut person = Self {
            _client: client,
            socket,
            inbox,
        };
        let come =
            async { while !matches!(person.inbox.recv().await.unwrap(), Notice::Connected(_)) {} };
        timeout(LIMIT, come).await.unwrap();
        person
    }

    fn emit(&self, event: &str, args: Value) {
        self.socket.emit(event, list(args)).unwrap();
    }

    async fn ask(&self, event: &str, args: Value) -> Value {
        let answer = self.socket.emit_with_ack(event, list(args), LIMIT).await;
        answer.unwrap().values()[0].clone()
    }

    /// The arguments of the next event with this name.
    async fn event(&mut self, name: &str) -> Vec<Value> {
        let next = async {
            loop {
                match self.inbox.recv().await.unwrap() {
                    Notice::Event(event) if event.name == name => return event.args,
                    _ => {}
                }
            }
        };
        timeout(LIMIT, next).await.unwrap()
    }
}

#[tokio::test]
async fn any_node_reports_the_status_of_its_peers_and_names_a_dead_one() {
    let mut cluster = cluster().await;
    let apis = cluster.apis();
    for node in 1..=3 {
        let status = get(apis[0], &format!("/v1/status?node={node}&namespace=/")).await;
        assert_eq!(status["node_id"], node);
        assert_eq!(status["namespace"]["name"], "/");
        let series = get(apis[1], &format!("/v1/series?node={node}")).await;
        assert_eq!(series["node"], node);
    }
    let unknown = http::get(apis[0], "/v1/status?node=7").await.unwrap();
    assert_eq!(unknown.status, 400, "{}", unknown.body);
    wait_json(apis[0], "/v1/problems", |all| all["problems"] == json!([])).await;
    let text = run(apis[0], &["status"]).await;
    assert!(text.starts_with("all is well\n"), "{text}");
    assert!(text.contains("% of its limit of "), "{text}");
    assert!(text.contains("last good backup: none recorded"), "{text}");
    let has_uptime = |line: &&str| line.split_whitespace().nth(2).is_some_and(|it| it != "-");
    let voters = text.lines().filter(|line| line.contains("  voter  "));
    assert_eq!(voters.filter(has_uptime).count(), 3, "{text}");

    cluster.nodes[2].kill9().unwrap();
    let killed = Instant::now();
    let names_it = |all: &Value| {
        let problems = all["problems"].as_array().unwrap();
        let what = "node 3 does not respond";
        problems
            .iter()
            .any(|of| of["what"] == what && of["nodes"] == json!([1, 2]))
    };
    wait_json(apis[0], "/v1/problems", names_it).await;
    println!("named {:?} after its death", killed.elapsed());
    let refused = run(cluster.addrs[0].api, &["explain", "--refused"]).await;
    assert!(
        refused.contains("this list does not include node 3"),
        "{refused}"
    );
    let said = run(apis[1], &["status"]).await;
    assert!(said.contains("WARNING  node 3 does not respond"), "{said}");
    let silent = http::get(apis[0], "/v1/status?node=3").await.unwrap();
    assert_eq!(silent.status, 503, "{}", silent.body);

    // Another node can also forward a command.
    let drained = post(apis[0], "/v1/drain?node=2", &json!({})).await;
    assert_eq!(drained["ok"], true);
    let ended = cluster.nodes[1].wait_exit(LIMIT).await.unwrap();
    assert!(ended.is_some(), "it drains and ends");
}

#[tokio::test]
async fn explain_reports_why_an_event_did_not_arrive() {
    let cluster = cluster().await;
    let apis = cluster.apis();
    let ada = Person::come(&cluster, 0, "/chat", "ada").await;
    let bob = Person::come(&cluster, 1, "/chat", "bob").await;
    assert_eq!(ada.ask("join", json!(["lobby"])).await["ok"], true);
    let event = json!({
        "namespace": "/chat", "rooms": ["lobby"], "event": "line", "args": ["hi"], "key": "k",
    });
    let offset = post(apis[2], "/v1/publish", &event).await["offset"].clone();
    let offset = offset.as_str().unwrap();
    assert_eq!(bob.ask("join", json!(["lobby"])).await["ok"], true);

    let of = |who: &str| format!("/v1/explain?namespace=/chat&offset={offset}&identity={who}");
    // Each node responds from its own replica, which may lag briefly.
    let is_late = |answer: &Value| {
        let verdict = answer["verdict"].as_str().unwrap();
        verdict.ends_with("did not receive the event: it joined lobby later")
    };
    let late = wait_json(apis[2], &of("bob"), is_late).await;
    let has_it = |answer: &Value| {
        let verdict = answer["verdict"].as_str().unwrap();
        ["received the event", "was sent the event;"]
            .iter()
            .any(|text| verdict.contains(text))
    };
    wait_json(apis[1], &of("ada"), has_it).await;
    let by_key = "/v1/explain?namespace=/chat&key=k&identity=bob";
    wait_json(apis[0], by_key, |answer| {
        answer["verdict"] == late["verdict"]
    })
    .await;

    // A rejection at one node is visible from the other nodes.
    let refused = ada.ask("join", json!([""])).await;
    assert_eq!(refused["ok"], false);
    let about = get(apis[2], "/v1/explain?namespace=/chat&identity=ada").await;
    let lines = about["lines"].as_array().unwrap();
    let has = |what: &str| {
        lines
            .iter()
            .any(|of| of["text"].as_str().unwrap().contains(what))
    };
    for what in [
        "connected",
        "joined lobby",
        "the event \"join\" was rejected",
        "to node 1",
    ] {
        assert!(has(what), "{what} in {about:#}");
    }
    let said = run(apis[1], &["explain", "--refused"]).await;
    assert!(said.contains("ada at /chat \"join\""), "{said}");
    let args = [
        "explain",
        "--namespace",
        "/chat",
        "--key",
        "k",
        "--identity",
        "bob",
    ];
    assert!(
        run(apis[0], &args)
            .await
            .trim_end()
            .ends_with("joined lobby later")
    );
}

#[tokio::test]
async fn sockets_rooms_and_namespaces_are_found_by_a_part_of_their_names() {
    let cluster = cluster().await;
    let apis = cluster.apis();
    let ada = Person::come(&cluster, 0, "/chat", "ada").await;
    let bob = Person::come(&cluster, 1, "/chat", "bob").await;
    for person in [&ada, &bob] {
        assert_eq!(person.ask("join", json!(["lobby"])).await["ok"], true);
    }
    wait_json(apis[1], "/v1/members?namespace=/chat&room=lobby", |all| {
        all["count"] == 2
    })
    .await;
    let found = get(apis[1], "/v1/sockets?namespace=/chat&all=true&search=AD").await;
    let found = found["sockets"].as_array().unwrap();
    assert!(found.iter().any(|of| of["identity"] == "ada"), "{found:?}");
    assert!(
        found.iter().all(|of| of["identity"] != "bob" || has_ad(of)),
        "{found:?}"
    );
    let rooms = get(apis[1], "/v1/rooms?namespace=/chat&search=OBB").await;
    assert_eq!(rooms["rooms"], json!([{ "name": "lobby", "count": 2 }]));
    let none = get(apis[1], "/v1/rooms?namespace=/chat&search=x").await;
    assert_eq!(none["rooms"], json!([]));
    let has_both = |all: &Value| all["namespaces"][0]["connected"] == 2;
    let all = wait_json(apis[0], "/v1/namespaces?search=CHA", has_both).await;
    let chat = &all["namespaces"][0];
    assert_eq!(
        (&chat["name"], &chat["connected"], &chat["rooms"]),
        (&json!("/chat"), &json!(2), &json!(1))
    );
}

#[tokio::test]
async fn namespaces_are_searched_first_and_then_cut_into_pages() {
    let cluster = Cluster::start(&ClusterSpec::new(1)).await.unwrap();
    let mut people = Vec::new();
    for namespace in ["/shop-b", "/chat", "/shop-a", "/Shop"] {
        people.push(Person::come(&cluster, 0, namespace, "ada").await);
    }
    for (query, expected, next) in [
        ("limit=2", "/Shop /chat", Some("/chat")),
        ("limit=2&after=/chat", "/shop-a /shop-b", None),
        ("search=sHO&limit=2", "/Shop /shop-a", Some("/shop-a")),
        ("search=sHO&limit=2&after=/shop-a", "/shop-b", None),
        ("after=/gone", "/shop-a /shop-b", None),
        ("search=x", "", None),
    ] {
        let page = get(cluster.addrs[0].api, &format!("/v1/namespaces?{query}")).await;
        let found = page["namespaces"].as_array().unwrap().iter();
        let names: Vec<_> = found.map(|of| of["name"].as_str().unwrap()).collect();
        assert_eq!(names.join(" "), expected, "{query}");
        assert_eq!(page["next"].as_str(), next, "{query}");
    }
    drop(people);
}

/// A random id may also contain the letters.
fn has_ad(socket: &Value) -> bool {
    socket["id"].as_str().unwrap().to_lowercase().contains("ad")
}

#[tokio::test]
async fn the_admin_ui_sees_the_sockets_of_all_nodes_and_moves_them() {
    let spec = ClusterSpec::new(3).flag("--admin-ui", "/admin");
    let cluster = Cluster::start(&spec).await.unwrap();
    let ada = Person::come(&cluster, 2, "/", "ada").await;
    // The first list contains only what the operator's node has applied by then.
    let has_ada = |all: &Value| all["sockets"][0]["identity"] == "ada";
    wait_json(cluster.addrs[0].api, "/v1/sockets?all=true", has_ada).await;
    let mut admin = Person::come(&cluster, 0, "/admin", "operator").await;
    let all = admin.event("all_sockets").await;
    let mut sockets = all[0].as_array().unwrap().iter();
    let known = sockets
        .find(|socket| socket["data"]["identity"] == "ada")
        .unwrap();
    let id = &known["id"];
    let mut servers = BTreeSet::new();
    while servers.len() < 3 {
        let stats = admin.event("server_stats").await;
        servers.insert(stats[0]["serverId"].to_string());
    }
    admin.emit("join", json!(["/", "moved", id]));
    let joined = admin.event("room_joined").await;
    assert_eq!((&joined[1], &joined[2]), (&json!("moved"), id));
    admin.emit("_disconnect", json!(["/", false, id]));
    assert_eq!(&admin.event("socket_disconnected").await[1], id);
    drop(ada);
}

/// Starts an OpenTelemetry collector that logs what it receives.
fn collector(ports: &PortBlock, log: &Path) -> Child {
    let program = installed(".tools/venv/rotel-agent").unwrap();
    let file = std::fs::File::create(log).unwrap();
    Command::new(program)
        .args(["start", "--exporter", "blackhole", "--debug-log", "traces"])
        .args(["--debug-log-verbosity", "detailed"])
        .args(["--otlp-http-endpoint", &ports.addr(1).to_string()])
        .args(["--otlp-grpc-endpoint", &ports.addr(2).to_string()])
        .stdout(Stdio::from(file.try_clone().unwrap()))
        .stderr(Stdio::from(file))
        .kill_on_drop(true)
        .spawn()
        .unwrap()
}

/// The nodes and span names of each trace.
fn traces(log: &str) -> BTreeMap<String, BTreeSet<(String, String)>> {
    let (mut traces, mut node, mut trace) = (BTreeMap::new(), String::new(), String::new());
    for line in log.lines().map(str::trim) {
        if let Some(id) = line.strip_prefix("-> service.instance.id: Str(") {
            node = id.trim_end_matches(')').to_owned();
        } else if let Some(id) = line.strip_prefix("Trace ID       : ") {
            trace = id.to_owned();
        } else if let Some(name) = line.strip_prefix("Name           : ") {
            let spans: &mut BTreeSet<_> = traces.entry(trace.clone()).or_default();
            spans.insert((node.clone(), name.to_owned()));
        }
    }
    traces
}

#[tokio::test]
#[ignore = "needs Python packages"]
async fn a_collector_gets_one_trace_of_an_event_from_all_nodes() {
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("collector.log");
    let ports = PortBlock::claim().unwrap();
    let _collector = collector(&ports, &log);
    let spec = ClusterSpec::new(3)
        .env(
            "OTEL_EXPORTER_OTLP_ENDPOINT",
            &format!("http://{}", ports.addr(1)),
        )
        .env("OTEL_TRACES_SAMPLER", "always_on");
    let cluster = Cluster::start(&spec).await.unwrap();
    let ada = Person::come(&cluster, 0, "/", "ada").await;
    let listens = async {
        while TcpStream::connect(ports.addr(1)).await.is_err() {
            sleep(SOON).await;
        }
    };
    timeout(LIMIT, listens)
        .await
        .expect("the collector listens");
    let published = ada.ask("publish", json!(["lobby", "line", "hello"])).await;
    assert_eq!(published["ok"], true);
    let node = |number: u8, name: &str| (format!("node {number}"), name.to_owned());
    let whole = BTreeSet::from([
        node(1, "publish"),
        node(1, "deliver"),
        node(2, "deliver"),
        node(3, "deliver"),
    ]);
    let start = Instant::now();
    loop {
        let text = std::fs::read_to_string(&log).unwrap();
        let traces = traces(&text);
        if traces.values().any(|spans| *spans == whole) {
            return;
        }
        assert!(start.elapsed() < LIMIT, "{traces:#?}\n{text}");
        sleep(SOON).await;
    }
}
