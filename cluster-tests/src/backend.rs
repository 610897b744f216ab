//! A gRPC backend for `/app`. It admits every client that does not ask to be rejected, records the
//! numbers that it receives, and connects to the next node when its stream ends.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_proto::api::admission::{Accept, Decision, Reject};
use roomcast_proto::api::backend_client::BackendClient;
use roomcast_proto::api::operation::{Join, What};
use roomcast_proto::api::{
    Admission, Done, Event, FromBackend, Hello, Operation, Registration, ToBackend, done,
    from_backend, result, to_backend,
};
use serde_json::Value;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status, Streaming};

/// The namespace that the backend serves.
pub const NAMESPACE: &str = "/app";
/// An event whose first argument is a number. The backend records the number, then echoes it.
pub const TAKE: &str = "take";
/// An event that the backend never acknowledges.
pub const KEEP: &str = "keep";
/// An `auth` key that asks for a rejection with the `message` and `data` in its value.
pub const REFUSE: &str = "refuse";

/// The pause before connecting to the next node.
const DIAL_PAUSE: Duration = Duration::from_millis(100);
/// The timeout for connecting to a node.
const DIAL_WITHIN: Duration = Duration::from_secs(5);
/// The capacity of the send queue.
const QUEUE: usize = 256;

/// What a backend has done.
#[derive(Debug, Default)]
pub struct Record {
    /// The numbers received.
    pub taken: BTreeSet<u64>,
    /// The sockets reported as connected, each with its `known` flag.
    pub connected: Vec<(String, bool)>,
    /// The id of the node that sent each welcome.
    pub welcomes: Vec<u64>,
    /// The offsets in the results of the backend's operations.
    pub offsets: Vec<String>,
}

/// How a backend registers.
struct Options {
    window: u32,
    /// The value of the `authorization` header.
    bearer: Option<String>,
}

/// A running backend. Dropping it stops the backend.
#[derive(Debug)]
pub struct TestBackend {
    record: Arc<Mutex<Record>>,
    task: JoinHandle<()>,
}

impl TestBackend {
    /// Starts a backend that connects to the API ports in turn.
    #[must_use]
    pub fn start(nodes: Vec<SocketAddr>) -> Self {
        Self::with_window(nodes, 0)
    }

    /// Starts a backend that accepts `window` concurrent calls.
    #[must_use]
    pub fn with_window(nodes: Vec<SocketAddr>, window: u32) -> Self {
        let bearer = None;
        Self::spawn(nodes, Options { window, bearer })
    }

    /// Starts a backend that presents an API token.
    #[must_use]
    pub fn with_token(nodes: Vec<SocketAddr>, token: &str) -> Self {
        let (window, bearer) = (0, Some(format!("Bearer {token}")));
        Self::spawn(nodes, Options { window, bearer })
    }

    fn spawn(nodes: Vec<SocketAddr>, options: Options) -> Self {
        let record = Arc::new(Mutex::new(Record::default()));
        let task = tokio::spawn(run(nodes, options, Arc::clone(&record)));
        Self { record, task }
    }

    /// Inspects the backend's record.
    pub fn with<T>(&self, look: impl FnOnce(&Record) -> T) -> T {
        look(&self.record.lock())
    }

    /// Stops the backend abruptly, so that its stream breaks.
    pub fn kill(&self) {
        self.task.abort();
    }
}

impl Drop for TestBackend {
    fn drop(&mut self) {
        self.kill();
    }
}

async fn run(nodes: Vec<SocketAddr>, options: Options, record: Arc<Mutex<Record>>) {
    for node in nodes.iter().cycle() {
        if let Err(status) = serve(*node, &options, &record).await {
            println!("a backend's stream to {node} ended: {status}");
        }
        sleep(DIAL_PAUSE).await;
    }
}

/// Serves until the stream ends.
async fn serve(node: SocketAddr, options: &Options, record: &Mutex<Record>) -> Result<(), Status> {
    let dialling = BackendClient::connect(format!("http://{node}"));
    let dialled = tokio::time::timeout(DIAL_WITHIN, dialling).await;
    let dialled = dialled.map_err(|_| Status::deadline_exceeded("the dial"))?;
    let mut client = dialled.map_err(|error| Status::unavailable(error.to_string()))?;
    let (said, saying) = mpsc::channel(QUEUE);
    let hello = Hello {
        name: "test".to_owned(),
        namespaces: vec![Registration {
            namespace: NAMESPACE.to_owned(),
            admits: true,
            ..Registration::default()
        }],
        window: options.window,
        ..Hello::default()
    };
    say(&said, from_backend::Message::Hello(hello)).await?;
    let mut request = Request::new(ReceiverStream::new(saying));
    if let Some(bearer) = &options.bearer {
        let value = bearer.parse().expect("the token is a valid header");
        request.metadata_mut().insert("authorization", value);
    }
    let mut heard: Streaming<ToBackend> = client.serve(request).await?.into_inner();
    while let Some(message) = heard.message().await? {
        let call = message.call;
        let Some(message) = message.message else {
            continue;
        };
        for answer in answers(call, message, record) {
            say(&said, answer).await?;
        }
    }
    Ok(())
}

async fn say(
    said: &mpsc::Sender<FromBackend>,
    message: from_backend::Message,
) -> Result<(), Status> {
    let message = FromBackend {
        message: Some(message),
    };
    let sent = said.send(message).await;
    sent.map_err(|_| Status::unavailable("the stream is gone"))
}

/// The responses to a message. A number is recorded before it is acknowledged.
fn answers(
    call: u64,
    message: to_backend::Message,
    record: &Mutex<Record>,
) -> Vec<from_backend::Message> {
    let done = |outcome| from_backend::Message::Done(Done { call, outcome });
    match message {
        to_backend::Message::Route(_)
        | to_backend::Message::Reports(_)
        | to_backend::Message::Limits(_)
        | to_backend::Message::Abandoned(_) => unreachable!("this backend uses no channels"),
        to_backend::Message::Welcome(welcome) => {
            record.lock().welcomes.push(welcome.node_id);
            Vec::new()
        }
        to_backend::Message::Admit(admit) => {
            let decision = Some(decision(&admit.auth));
            vec![from_backend::Message::Admission(Admission {
                call,
                decision,
            })]
        }
        to_backend::Message::Connected(connected) => {
            let socket = connected.socket.unwrap_or_default().id;
            record.lock().connected.push((socket, connected.known));
            let join = Operation {
                call,
                number: call,
                what: Some(What::Join(Join {
                    rooms: vec!["all".to_owned()],
                    after: None,
                })),
                ..Operation::default()
            };
            vec![from_backend::Message::Operation(join), done(None)]
        }
        to_backend::Message::Event(event) => {
            let Event { name, args, .. } = event.event.unwrap_or_default();
            if name == KEEP {
                return Vec::new();
            }
            let number: Result<[u64; 1], _> = serde_json::from_str(&args);
            if let Ok([number]) = number {
                record.lock().taken.insert(number);
            }
            let answer = done::Answer {
                args,
                ..done::Answer::default()
            };
            vec![done(Some(done::Outcome::Answer(answer)))]
        }
        to_backend::Message::Disconnected(_)
        | to_backend::Message::Expired(_)
        | to_backend::Message::BackendEvent(_) => vec![done(None)],
        to_backend::Message::Result(result) => {
            if let Some(result::Outcome::Done(published)) = result.outcome {
                record.lock().offsets.push(published.offset);
            }
            Vec::new()
        }
    }
}

/// Admits every client that does not ask to be rejected.
fn decision(auth: &str) -> Decision {
    let auth: Value = serde_json::from_str(auth).unwrap_or_default();
    match &auth[REFUSE] {
        Value::Null => Decision::Accept(Accept::default()),
        refuse => Decision::Reject(Reject {
            message: refuse["message"].as_str().unwrap_or_default().to_owned(),
            data: refuse.get("data").map(Value::to_string).unwrap_or_default(),
        }),
    }
}
