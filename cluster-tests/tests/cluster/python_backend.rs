//! Tests the Python example backend on three nodes, as `make example` runs it: login, rooms and
//! private messages across nodes. Clients must not notice when the backend dies.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use roomcast_client::{AckError, Args, Client, Event, Inbox, Notice, Socket, SocketOptions};
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::prerequisite::installed;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

/// The deadline of every wait.
const LIMIT: Duration = Duration::from_secs(20);

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Starts the backend and waits until it serves.
async fn backend(cluster: &Cluster, node: usize) -> Child {
    let venv = installed(".tools/venv").unwrap();
    let mut child = Command::new(venv.join("bin/python"))
        .arg(root().join("node/examples/python/chat.py"))
        .arg(cluster.addrs[node].api.to_string())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let serves = async {
        while let Some(line) = lines.next_line().await.unwrap() {
            if line.contains("serving /chat") {
                return;
            }
        }
        panic!("chat.py ended");
    };
    timeout(LIMIT, serves).await.unwrap();
    // Keep reading the backend's output.
    tokio::spawn(async move { while let Ok(Some(_)) = lines.next_line().await {} });
    child
}

struct Person {
    _client: Client,
    socket: Socket,
    inbox: Inbox,
}

impl Person {
    fn come(cluster: &Cluster, node: usize, identity: &str) -> Self {
        let url = format!("ws://{}", cluster.addrs[node].client);
        let client = Client::builder([&url]).build().unwrap();
        let options = SocketOptions {
            auth: json!({ "identity": identity }),
            ..SocketOptions::default()
        };
        let (socket, inbox) = client.socket("/chat", options).unwrap();
        Self {
            _client: client,
            socket,
            inbox,
        }
    }

    async fn notice(&mut self) -> Notice {
        let notice = timeout(LIMIT, self.inbox.recv()).await;
        notice.unwrap().unwrap()
    }

    async fn event(&mut self) -> Event {
        match self.notice().await {
            Notice::Event(event) => event,
            other => panic!("no event: {other:?}"),
        }
    }

    async fn ask(&self, event: &str, args: Args) -> Result<Value, AckError> {
        let answer = self.socket.emit_with_ack(event, args, LIMIT).await?;
        Ok(answer.values().first().cloned().unwrap_or_default())
    }

    /// Retries with the same key until the message is acknowledged, as the web page does.
    async fn say(&self, text: &str) {
        loop {
            let line = json!({ "room": "tea", "nick": "somebody else", "text": text });
            let args = Args::new().json(line).json(text);
            let answer = self.ask("say", args).await.unwrap();
            if answer["ok"] == true {
                return;
            }
            let code = answer["error"]["code"].as_str().unwrap();
            let passes = ["unknown_outcome", "unavailable", "timeout", "overloaded"];
            assert!(passes.contains(&code), "{answer}");
            sleep(Duration::from_millis(50)).await;
        }
    }
}

#[tokio::test]
#[ignore = "needs Python packages"]
async fn a_python_chat_backend_serves_all_nodes_and_is_replaced_without_loss() {
    let cluster = Cluster::start(&ClusterSpec::new(3)).await.unwrap();
    let mut serving = backend(&cluster, 0).await;
    // In development mode, the built-in handler admits clients until the node learns of the backend
    // at another node.
    for node in 0..3 {
        let refused = async {
            loop {
                let mut stranger = Person::come(&cluster, node, "?!");
                if let Notice::ConnectError { data } = stranger.notice().await {
                    return data;
                }
            }
        };
        let data = timeout(LIMIT, refused).await.unwrap();
        assert_eq!(data["message"], "choose a name of 1 to 24 letters");
    }

    let mut people = Vec::new();
    for (node, name) in ["Ada", "Grace", "Edsger"].into_iter().enumerate() {
        let mut person = Person::come(&cluster, node, name);
        assert!(matches!(person.notice().await, Notice::Connected(_)));
        let joined = person.ask("join", Args::new().json("tea")).await;
        assert_eq!(joined.unwrap()["ok"], true);
        people.push(person);
    }
    people[1].say("hello").await;
    for person in &mut people {
        let said = person.event().await;
        assert_eq!(
            (said.name.as_str(), &said.args[0]["text"]),
            ("chat", &json!("hello"))
        );
        assert_eq!(
            said.args[0]["nick"], "Grace",
            "nobody speaks for somebody else"
        );
    }
    let whisper = Args::new().json("Edsger").json("psst");
    assert_eq!(people[0].ask("whisper", whisper).await.unwrap()["ok"], true);
    let heard = people[2].event().await;
    assert_eq!(heard.args[0], json!({ "from": "Ada", "text": "psst" }));

    serving.kill().await.unwrap();
    let (first, second) = (people[0].say("is anybody there?"), async {
        sleep(Duration::from_millis(500)).await;
        backend(&cluster, 1).await
    });
    let ((), _serving) = tokio::join!(first, second);
    people[2].say("yes").await;
    for person in &mut people {
        for expected in ["is anybody there?", "yes"] {
            assert_eq!(person.event().await.args[0]["text"], expected);
        }
    }
}
