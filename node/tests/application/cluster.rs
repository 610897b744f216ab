//! Tests operations on the sockets of other nodes, with three nodes in this process.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use roomcast::{
    Io, Namespace, OperationError, RemoteSocket, Reply, Revocation, ServeConfig, Server, Socket,
};
use roomcast_client::Notice;
use roomcast_testkit::wait::{ensure, eventually, until_within};
use serde_json::json;
use tempfile::TempDir;
use tokio::time::timeout;

use crate::node::{LIMIT, Person, SECRET, create, named};

/// Three nodes with one client each. All clients are in `r`, and the last is also in `quiet`.
struct Cluster {
    servers: Vec<Server>,
    people: Vec<Person>,
    /// The disconnects on all nodes, with their reasons.
    gone: Arc<Mutex<Vec<String>>>,
    /// The first node's peer address.
    seed: String,
    _dirs: Vec<TempDir>,
}

impl Cluster {
    async fn start() -> Self {
        let mut peers = Vec::new();
        for _ in 0..3 {
            let bound = tokio::net::TcpListener::bind("127.0.0.1:0").await;
            peers.push(bound.expect("a free port"));
        }
        let address = |peer: &tokio::net::TcpListener| peer.local_addr().expect("bound");
        let list: Vec<_> = (1..)
            .zip(&peers)
            .map(|(id, p)| format!("{id}={}", address(p)))
            .collect();
        let (list, seed) = (list.join(","), address(&peers[0]).to_string());
        let seeds = peers.iter().map(|peer| address(peer).to_string()).collect();
        let gone: Arc<Mutex<Vec<String>>> = Arc::default();
        let mut dirs = Vec::new();
        let mut starting = Vec::new();
        for (id, peer) in (1_u64..).zip(peers) {
            let dir = tempfile::tempdir().expect("a directory");
            let config = config(id, &dir, &list, address(&peer).to_string());
            let building = Server::builder(config).peer_listener(peer);
            let building = building.namespace("/app", application(&gone));
            starting.push(building.start());
            dirs.push(dir);
        }
        let (started, ()) = tokio::join!(
            timeout(LIMIT, join_all(starting)),
            create(seeds, "retention = '1h'")
        );
        let started = started.expect("they bootstrap a cluster");
        let servers: Vec<Server> = started.into_iter().map(|s| s.expect("it starts")).collect();
        for server in &servers {
            timeout(LIMIT, server.ready()).await.expect("it is ready");
        }
        let mut people = Vec::new();
        for (server, name) in servers.iter().zip(["ann", "ben", "eve"]) {
            people.push(Person::join(server, name).await);
        }
        people[2].ask("join", "quiet").await;
        let cluster = Self {
            servers,
            people,
            gone,
            seed,
            _dirs: dirs,
        };
        cluster
            .until("three are seen", "r", |all| all.len() == 3)
            .await;
        cluster
            .until("one is quiet", "quiet", |all| all.len() == 1)
            .await;
        cluster
    }

    /// The application's namespace on the first node.
    fn io(&self) -> Io {
        self.servers[0].io().of("/app")
    }

    /// Waits until every node lists sockets of a room that meet a condition.
    async fn until(&self, what: &str, room: &str, is: impl Fn(&[RemoteSocket]) -> bool) {
        for server in &self.servers {
            let room = server.io().of("/app").to(room);
            let attempt = || async { ensure(is(&room.fetch_sockets().await.expect("read")), what) };
            eventually(LIMIT, Duration::from_millis(5), attempt).await;
        }
    }

    async fn end(self) {
        let ending = join_all(self.servers.into_iter().map(Server::shutdown));
        timeout(LIMIT, ending).await.expect("they end");
    }
}

fn config(id: u64, dir: &TempDir, list: &str, peer: String) -> ServeConfig {
    let free = || "127.0.0.1:0".to_owned();
    let flags = [
        ("node-id", id.to_string()),
        ("data-dir", dir.path().display().to_string()),
        ("client-addr", free()),
        ("api-addr", free()),
        ("peer-addr", peer),
        ("initial-cluster", list.to_owned()),
        ("secret", SECRET.to_owned()),
        ("groups", "1".to_owned()),
        ("disk-reserve-bytes", "0".to_owned()),
    ];
    ServeConfig::from_settings(flags).expect("it is right")
}

fn application(gone: &Arc<Mutex<Vec<String>>>) -> Namespace {
    let gone = Arc::clone(gone);
    let namespace = Namespace::new()
        .on_connect(|socket: Socket| socket.join("r"))
        .on("join", |socket: Socket, room: String| socket.join(room))
        .on("private?", |socket: Socket, room: String| async move {
            let is_private = socket.is_socket_room(&room).await?;
            let (page, _) = socket.members(&room, None, 10, true).await?;
            Ok::<_, OperationError>(Reply(json!({ "private": is_private, "count": page.count })))
        })
        .on_server("add", |io: Io, (a, b): (u32, u32)| async move {
            Reply((io.namespace().to_owned(), a + b))
        })
        .on_server("tell", |io: Io, text: String| io.emit("told", text))
        .on_server("wait", |_: Io, ()| std::future::pending::<()>())
        .on_server("fail", |_: Io, text: String| async move {
            assert!(text.is_empty(), "as the test wants");
        })
        .on_disconnect(move |socket: Socket, reason: String| {
            let name = socket.identity().unwrap_or("?").to_owned();
            gone.lock().push(format!("{name}: {reason}"));
            async {}
        });
    named(namespace)
}

#[tokio::test]
async fn an_application_on_a_gateway_reads_what_a_member_reads() {
    let mut cluster = Cluster::start().await;
    let peer = tokio::net::TcpListener::bind("127.0.0.1:0").await;
    let peer = peer.expect("a free port");
    let flags = [
        ("role", "gateway".to_owned()),
        ("seeds", cluster.seed.clone()),
        ("secret", SECRET.to_owned()),
        ("client-addr", "127.0.0.1:0".to_owned()),
        ("api-addr", "127.0.0.1:0".to_owned()),
        ("peer-addr", peer.local_addr().expect("bound").to_string()),
    ];
    let config = ServeConfig::from_settings(flags).expect("valid flags");
    let building = Server::builder(config).peer_listener(peer);
    let building = building.namespace("/app", application(&cluster.gone));
    let gateway = building.start().await.expect("it starts");
    timeout(LIMIT, gateway.ready()).await.expect("it is ready");
    let mut joe = Person::join(&gateway, "joe").await;
    cluster.servers.push(gateway);
    cluster
        .until("every node lists four", "r", |all| all.len() == 4)
        .await;
    cluster.io().to("r").emit("e", 1).await.expect("written");
    assert_eq!(joe.heard().await, json!(["e", 1]));

    let (member, io) = (cluster.io(), cluster.servers[3].io().of("/app"));
    let revocation = Revocation::of_identity("zoe");
    io.revoke(revocation).await.expect("written");
    let revoked = io.revocations().await.expect("read");
    assert_eq!(revoked[0].identity.as_deref(), Some("zoe"));
    let all = io.fetch_sockets().await.expect("read");
    assert_eq!(all, member.fetch_sockets().await.expect("read"));
    let (first, next) = io.to("r").fetch_page(None, 3).await.expect("read");
    let (rest, end) = io.to("r").fetch_page(next, 3).await.expect("read");
    assert_eq!(([first, rest].concat(), end), (all.clone(), None));
    let rooms = io.rooms(None, 10).await.expect("read");
    assert_eq!(rooms, [("quiet".into(), 1), ("r".into(), 4)]);
    let (page, _) = io.members("quiet", None, 10, false).await.expect("read");
    assert_eq!(page.members[0].identity.as_deref(), Some("eve"));
    let unused = roomcast::SocketId([7; 16]).to_string();
    let private_rooms = all.iter().map(|socket| (&*socket.id, true, 1));
    for (room, is_private, count) in private_rooms.chain([("r", false, 4), (&*unused, false, 0)]) {
        let expected = json!({ "private": is_private, "count": count });
        assert_eq!(joe.ask("private?", room).await, expected, "{room}");
    }
    let gateway = cluster.servers.pop().expect("it was added");
    timeout(LIMIT, gateway.shutdown()).await.expect("it ends");
    cluster.end().await;
}

#[tokio::test]
async fn sockets_of_all_nodes_join_and_leave_at_one_position() {
    let mut cluster = Cluster::start().await;
    let io = cluster.io();
    io.to("r")
        .except("quiet")
        .sockets_join(["s", "t"])
        .await
        .expect("they join");
    // Emit immediately on the node that applied the change. Remote sockets must still receive it.
    io.to("s").emit("e", 1).await.expect("written");
    io.to("t")
        .except("quiet")
        .sockets_leave(["s", "never"])
        .await
        .expect("they leave");
    io.to("s").emit("e", 2).await.expect("written");
    io.to("t").emit("e", 3).await.expect("written");
    io.emit("e", 4).await.expect("written");
    for (person, expected) in cluster
        .people
        .iter_mut()
        .zip([&[1, 3, 4][..], &[1, 3, 4], &[4]])
    {
        for number in expected {
            assert_eq!(person.heard().await, json!(["e", number]));
        }
    }
    let own = io
        .to("quiet")
        .fetch_sockets()
        .await
        .expect("read")
        .remove(0)
        .id;
    let refused = io.sockets_leave(own).await;
    assert_eq!(refused, Err(OperationError::Invalid), "a socket's own room");
    cluster.end().await;
}

#[tokio::test]
async fn disconnect_sockets_reaches_exactly_the_targeted_sockets_on_all_nodes() {
    let mut cluster = Cluster::start().await;
    let io = cluster.io();
    let asking = io
        .to("r")
        .timeout(Duration::from_secs(4))
        .emit_with_ack("there?", ());
    let (answers, ()) = tokio::join!(asking, async {
        for person in &mut cluster.people[1..] {
            person
                .event()
                .await
                .ack
                .expect("it asks")
                .send("yes")
                .expect("connected");
        }
    });
    let answers = answers.expect("written");
    assert_eq!((answers.expected_count(), answers.missing.len()), (3, 1));

    io.to("r")
        .except("quiet")
        .disconnect_sockets(false)
        .await
        .expect("written");
    for person in &mut cluster.people[..2] {
        loop {
            match person.notice().await {
                Notice::Disconnected { reason } if reason.is_final() => break,
                Notice::Event(_) => {}
                other => panic!("{other:?}"),
            }
        }
    }
    cluster
        .until("one is left", "r", |all| all.len() == 1)
        .await;
    io.emit("still", ()).await.expect("written");
    assert_eq!(cluster.people[2].heard().await, json!(["still"]));
    until_within(LIMIT, "handlers are told", || {
        cluster.gone.lock().len() >= 2
    })
    .await;
    let gone = cluster.gone.lock().clone();
    let expected = ["ann", "ben"].map(|name| format!("{name}: server namespace disconnect"));
    assert_eq!(
        (gone.len(), gone.contains(&expected[0])),
        (2, gone.contains(&expected[1]))
    );
    assert!(gone.contains(&expected[0]), "{gone:?}");

    // The clients may reconnect with new sessions. `close` also closes the connection.
    cluster.people[0].socket.connect();
    assert!(!cluster.people[0].connected().await.recovered);
    let back = io
        .fetch_sockets()
        .await
        .expect("read")
        .into_iter()
        .find(|s| s.identity.as_deref() == Some("ann"));
    io.to(back.expect("ann is back").id)
        .disconnect_sockets(true)
        .await
        .expect("written");
    let last = cluster.people[0].notice().await;
    assert!(matches!(last, Notice::Disconnected { .. }), "{last:?}");
    cluster.end().await;
}

#[tokio::test]
async fn operations_include_away_sessions_and_socket_data_is_replicated() {
    let mut cluster = Cluster::start().await;
    let io = cluster.io();
    let eve = io
        .to("quiet")
        .fetch_sockets()
        .await
        .expect("read")
        .remove(0);
    let id = roomcast::SocketId::parse(&eve.id).expect("an id");
    io.set_data(id, json!({ "hat": "blue" }))
        .await
        .expect("written");
    let blue = Some(json!({ "hat": "blue" }));
    cluster
        .until("a blue hat", "quiet", |all| all[0].data == blue)
        .await;
    let long = io.set_data(id, "x".repeat(5_000)).await;
    assert_eq!(long, Err(OperationError::Invalid));

    drop(cluster.people.remove(2));
    cluster
        .until("eve is away", "quiet", |all| {
            all.iter().all(|it| !it.connected)
        })
        .await;
    io.to("quiet").sockets_join("later").await.expect("written");
    cluster
        .until("she is in a room more", "later", |all| all.len() == 1)
        .await;
    io.to("later")
        .disconnect_sockets(false)
        .await
        .expect("written");
    cluster
        .until("she is gone", "r", |all| all.len() == 2)
        .await;
    let gone = io.set_data(id, ()).await;
    assert_eq!(gone, Err(OperationError::Gone));
    cluster.end().await;
}

#[tokio::test]
async fn server_side_emits_reach_other_nodes_and_are_acknowledged() {
    let mut cluster = Cluster::start().await;
    let io = cluster.io();
    let wait = Duration::from_secs(20);
    let asking = io.server_side_emit_with_ack("add", (1, 2), wait);
    let answers = asking.await.expect("it is small");
    let texts: Vec<_> = answers
        .answers
        .iter()
        .map(|(n, text)| (*n, &text[..]))
        .collect();
    let sum = &br#"["/app",3]"#[..];
    assert_eq!(
        (texts, answers.missing.len()),
        (vec![(2, sum), (3, sum)], 0)
    );

    for (event, code) in [("fail", "internal"), ("nothing", "unknown_event")] {
        let asking = io.server_side_emit_with_ack(event, "text", wait);
        let answers = asking.await.expect("it is small").answers;
        let text = String::from_utf8_lossy(&answers[&2]).into_owned();
        assert!(answers.len() == 2 && text.contains(code), "{event}: {text}");
    }
    io.server_side_emit("tell", "all").expect("it is small");
    for person in &mut cluster.people {
        for _ in 0..2 {
            assert_eq!(
                person.heard().await,
                json!(["told", "all"]),
                "from each other node"
            );
        }
    }
    let reserved = io.server_side_emit("connect", ());
    assert_eq!(reserved, Err(OperationError::EventName));
    let wait = Duration::from_millis(100);
    let none = io.server_side_emit_with_ack("wait", (), wait).await;
    assert_eq!(none.expect("it is small").missing, [2, 3]);
    cluster.end().await;
}
