//! Tests a server's startup, startup errors and shutdown.

use std::sync::Arc;

use http::HeaderMap;
use http::header::SERVER;
use parking_lot::Mutex;
use roomcast::socketio::{Ack, ConnectRequest, Decision, Event, Handler, Known, Unadmitted};
use roomcast::{Forbidden, Namespace, Namespaces, Reply, ServeConfig, Server, Socket};
use roomcast_client::Notice;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::node::Node;

/// Responds to every event with the same word.
struct Parrot;

#[async_trait::async_trait]
impl Handler for Parrot {
    async fn decide_with(
        &self,
        _: &ConnectRequest<'_>,
        _: Known<'_>,
    ) -> Result<Decision, Unadmitted> {
        Ok(Decision::default())
    }

    async fn on_connect(&self, _: &Socket) {}

    async fn on_event(&self, _: &Socket, _: Event, ack: Option<Ack>) {
        ack.expect("the client asks").send(["handler"]);
    }

    async fn on_disconnect(&self, _: &Socket, _: &str) {}
}

fn nothing() -> Namespace {
    Namespace::new()
}

#[tokio::test]
async fn an_invalid_namespace_is_rejected_before_any_file_is_created() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data");
    let builder = || Server::builder(ServeConfig::single_node(&data));
    let reserved = nothing().on("disconnect", |_: Socket| async {});
    let long = format!("/{}", "x".repeat(2_000));
    let start = |name: &str| format!("namespace {name}: ");
    for (builder, expected) in [
        (
            builder().namespace("/a", reserved),
            "namespace /a: `disconnect` is a reserved event name".to_owned(),
        ),
        (
            builder().namespace("chat", nothing()),
            start("chat") + "the name must begin with a slash",
        ),
        (
            builder()
                .namespace("/a", nothing())
                .namespace("/a", nothing()),
            start("/a") + "the name is used twice",
        ),
        (
            builder().namespace(&long, nothing()),
            start(&long) + "the name is too long",
        ),
    ] {
        let error = builder.start().await.expect_err("it is refused");
        assert_eq!(error.to_string(), expected);
        assert!(!data.exists(), "nothing was opened");
    }
}

#[tokio::test]
async fn namespaces_are_served_by_name_then_by_pattern_then_all_others() {
    let saying = |word: &'static str| {
        Namespace::new().on("who", move |_: Socket| async move { Reply(word) })
    };
    let dir = tempfile::tempdir().expect("a directory");
    let config = ServeConfig::single_node(dir.path()).with([("disk_reserve_bytes", 0)]);
    let config = config.expect("valid settings");
    let building = Server::builder(config)
        .namespaces(Namespaces::closed().open("/own", Parrot))
        .namespace_matching(|name| name.starts_with("/room-"), saying("pattern"))
        .namespace("/room-7", saying("name"))
        .every_other_namespace(saying("other"));
    let server = building.start().await.expect("it starts");
    server.ready().await;
    let url = format!("ws://{}", server.client_addr());
    for (namespace, expected) in [
        ("/room-7", "name"),
        ("/room-8", "pattern"),
        ("/", "other"),
        ("/own", "handler"),
    ] {
        let client = roomcast_client::Client::builder([&url])
            .build()
            .expect("a URL");
        let (socket, mut inbox) = client
            .socket(namespace, Default::default())
            .expect("a name");
        while !matches!(inbox.recv().await, Some(Notice::Connected(_))) {}
        let args = roomcast_client::Args::new();
        let answer = socket.emit_with_ack("who", args, crate::node::LIMIT).await;
        let answer = answer.expect("an answer").values()[0].to_string();
        assert!(answer.contains(expected), "{namespace}: {answer}");
    }
    server.shutdown().await;
}

#[derive(Clone)]
struct Greeting(&'static str);

#[derive(Clone, Default)]
struct Clicks(Arc<Mutex<u32>>);

#[tokio::test]
async fn each_connection_has_its_own_auth_and_extensions() {
    let namespace = Namespace::new()
        .on_connect(|socket: Socket| async move {
            socket.extensions().insert(Clicks::default());
        })
        .on("click", |socket: Socket| async move {
            let Clicks(clicks) = socket.extensions().get().expect("since it connected");
            *clicks.lock() += 1;
            Reply(format!("{} {}", socket.auth()["name"], clicks.lock()))
        })
        .on("greet", |socket: Socket| async move {
            let Greeting(words) = socket.state();
            Reply(words)
        })
        .on("nothing", |socket: Socket| async move {
            Reply(socket.state::<u8>())
        });
    let node = Node::serve_as(namespace, |building| building.state(Greeting("good day"))).await;
    let (ann, ben) = (node.join("ann").await, node.join("ben").await);
    assert_eq!(ann.ask("click", 0).await, r#""ann" 1"#);
    assert_eq!(ann.ask("click", 0).await, r#""ann" 2"#);
    assert_eq!(ben.ask("click", 0).await, r#""ben" 1"#);
    assert_eq!(ben.ask("greet", 0).await, "good day");
    assert_eq!(ben.ask("nothing", 0).await["error"]["code"], "internal");
    assert_eq!(node.server.io().state::<Greeting>().0, "good day");
    node.end().await;
}

#[tokio::test]
async fn the_application_decides_before_a_client_has_a_session() {
    let node = Node::serve_as(Namespace::new(), |building| {
        building.allow_request(|handshake| async move {
            tokio::task::yield_now().await;
            match handshake.query("key") {
                Some("k1") => Ok(HeaderMap::from_iter([(
                    SERVER,
                    "ours".parse().expect("text"),
                )])),
                _ => Err(Forbidden {
                    message: "no key".to_owned(),
                }),
            }
        })
    })
    .await;
    let get = async |query: &str| {
        let mut stream = TcpStream::connect(node.server.client_addr()).await?;
        let path = format!("/socket.io/?EIO=4&transport=polling{query}");
        let request =
            format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await?;
        std::io::Result::Ok(answer)
    };
    let refused = get("").await.expect("an answer");
    assert!(refused.starts_with("HTTP/1.1 403 "), "{refused}");
    assert!(
        refused.ends_with(r#"{"code":4,"message":"no key"}"#),
        "{refused}"
    );
    let allowed = get("&key=k1").await.expect("an answer");
    assert!(allowed.starts_with("HTTP/1.1 200 "), "{allowed}");
    assert!(allowed.contains("\r\nserver: ours\r\n"), "{allowed}");
    node.end().await;
}

#[tokio::test]
async fn a_shutdown_runs_disconnect_handlers_and_rejects_later_emits() {
    let seen: Arc<Mutex<Vec<String>>> = Arc::default();
    let noted = Arc::clone(&seen);
    let namespace = Namespace::new()
        .on_connect(|socket: Socket| socket.join("r"))
        .on_disconnect(move |socket: Socket, reason: String| {
            let note = format!("{} {reason}", socket.identity().unwrap_or("?"));
            noted.lock().push(note);
            async {}
        });
    let node = Node::serve(namespace).await;
    let mut ann = node.join("ann").await;
    let io = node.server.io().of("/app");
    let offset = io.to("r").emit("e", 1).await.expect("it is written");
    let event = ann.event().await;
    assert_eq!(event.offset, Some(offset.to_string()));
    node.end().await;
    assert_eq!(*seen.lock(), ["ann server shutting down"]);
    let refused = io.emit("late", ()).await;
    assert!(refused.is_err(), "{refused:?}");
}

#[tokio::test]
async fn development_mode_rejects_the_requests_of_foreign_pages() {
    let dir = tempfile::tempdir().expect("a directory");
    let config = ServeConfig::single_node(dir.path()).with([("disk_reserve_bytes", 0)]);
    let config = config.expect("valid settings");
    let server = Server::builder(config).start().await.expect("it starts");
    server.ready().await;
    let (client, api) = (server.client_addr(), server.api_addr());
    let polling = "/socket.io/?EIO=4&transport=polling";
    for (headers, status) in [
        ("host: localhost\r\norigin: http://localhost:5173", 200),
        ("host: localhost\r\norigin: https://a.example", 403),
        ("host: a.example", 403),
    ] {
        for (address, path, status) in [
            (client, polling, status),
            (api, "/v1/rooms", status),
            (client, "/readyz", 200),
            (api, "/metrics", 200),
        ] {
            let mut stream = TcpStream::connect(address).await.expect("a connection");
            let request = format!("GET {path} HTTP/1.1\r\n{headers}\r\nconnection: close\r\n\r\n");
            stream.write_all(request.as_bytes()).await.expect("written");
            let mut response = String::new();
            stream.read_to_string(&mut response).await.expect("read");
            let start = format!("HTTP/1.1 {status} ");
            assert!(response.starts_with(&start), "{request}{response}");
        }
    }
    server.shutdown().await;
}
