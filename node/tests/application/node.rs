//! A single-node server with an application, and clients with self-declared identities.

use std::collections::BTreeMap;
use std::time::Duration;

use roomcast::internal::{Bundle, Operator};
use roomcast::{Connect, ConnectNext, Namespace, ServeConfig, Server, ServerBuilder, from_fn};
use roomcast_client::{Args, Client, Connected, Event, Inbox, Notice, SocketOptions};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::timeout;

/// The timeout for every wait. It is far longer than any step takes.
pub(crate) const LIMIT: Duration = Duration::from_secs(20);

/// The secret of the clusters with several nodes.
pub(crate) const SECRET: &str = "01234567012345670123456701234567";

/// Creates a production cluster from its starting nodes, and applies its document.
pub(crate) async fn create(seeds: Vec<String>, document: &str) {
    let operator = Operator::new(seeds, Some(&SECRET.parse().expect("a secret")));
    let bundle = Bundle::new(false, document, BTreeMap::new());
    let applied = operator.apply(&bundle, true, true, LIMIT).await;
    applied.expect("the document is in effect");
}

/// Makes the namespace trust the identity that each client declares.
pub(crate) fn named(namespace: Namespace) -> Namespace {
    namespace.connect_layer(from_fn(|mut connect: Connect, next: ConnectNext| {
        let name = connect.auth["name"].as_str();
        connect.admission.identity = name.map(str::to_owned);
        connect.admission.data = Some(json!({ "hat": "red" }));
        next.run(connect)
    }))
}

/// A ready server.
pub(crate) struct Node {
    pub(crate) server: Server,
    _dir: TempDir,
}

impl Node {
    /// Starts a server with this namespace as `/app`. Clients declare their own identity.
    pub(crate) async fn serve(namespace: Namespace) -> Self {
        Self::serve_as(namespace, |building| building).await
    }

    /// Starts such a server with additional builder settings.
    pub(crate) async fn serve_as(
        namespace: Namespace,
        more: impl FnOnce(ServerBuilder) -> ServerBuilder,
    ) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let config = ServeConfig::single_node(dir.path()).with([("disk_reserve_bytes", 0)]);
        let config = config.expect("valid settings");
        let building = Server::builder(config).namespace("/app", named(namespace));
        let server = more(building).start().await.expect("it starts");
        timeout(LIMIT, server.ready()).await.expect("it is ready");
        Self { server, _dir: dir }
    }

    /// Returns a connected client.
    pub(crate) async fn join(&self, name: &str) -> Person {
        Person::join(&self.server, name).await
    }

    pub(crate) async fn end(self) {
        let ending = timeout(LIMIT, self.server.shutdown());
        ending.await.expect("it ends");
    }
}

/// A client and its socket.
pub(crate) struct Person {
    pub(crate) client: Client,
    pub(crate) socket: roomcast_client::Socket,
    pub(crate) inbox: Inbox,
}

impl Person {
    /// Connects a client to `/app`.
    pub(crate) async fn join(server: &Server, name: &str) -> Self {
        let url = format!("ws://{}", server.client_addr());
        let client = Client::builder([&url]).build().expect("a good URL");
        let options = SocketOptions {
            auth: json!({ "name": name }),
            ..SocketOptions::default()
        };
        let (socket, inbox) = client.socket("/app", options).expect("a namespace");
        let mut person = Self {
            client,
            socket,
            inbox,
        };
        person.connected().await;
        person
    }

    pub(crate) async fn notice(&mut self) -> Notice {
        let notice = timeout(LIMIT, self.inbox.recv()).await;
        notice.expect("nothing comes").expect("the client lives")
    }

    pub(crate) async fn connected(&mut self) -> Connected {
        loop {
            match self.notice().await {
                Notice::Connected(connected) => return connected,
                Notice::Disconnected { .. } => {}
                other => panic!("not connected: {other:?}"),
            }
        }
    }

    pub(crate) async fn event(&mut self) -> Event {
        match self.notice().await {
            Notice::Event(event) => event,
            other => panic!("no event: {other:?}"),
        }
    }

    /// Returns the next event as one JSON array that starts with the name.
    pub(crate) async fn heard(&mut self) -> Value {
        let Event { name, args, .. } = self.event().await;
        [vec![json!(name)], args].concat().into()
    }

    /// Emits an event with one argument, and returns the first argument of the acknowledgement.
    pub(crate) async fn ask(&self, name: &str, arg: impl Into<Value>) -> Value {
        let args = Args::new().json(arg.into());
        let answer = self.socket.emit_with_ack(name, args, LIMIT).await;
        let answer = answer.unwrap_or_else(|error| panic!("{name}: {error}"));
        answer.values().first().cloned().unwrap_or_default()
    }
}
