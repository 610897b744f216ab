//! A stream consumer that follows a namespace's lifecycle over gRPC and reports it to the oracle.
//!
//! The consumer moves to the next node when its stream ends or goes silent, and also periodically.
//! It resumes after the last offset whose messages it has received completely.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use roomcast_proto::api::api_client::ApiClient;
use roomcast_proto::api::followed::What;
use roomcast_proto::api::lifecycle::Kind;
use roomcast_proto::api::{self, FollowRequest};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::{Request, Status, Streaming};

use crate::credentials::Credentials;
use crate::offset::Offset;
use crate::oracle::lifecycle::{Content, Lifecycle, SessionEvent};
use crate::tunnel::Tunnel;

/// A node sends a mark every 3 s, so a stream that is silent for this long counts as dead.
const SILENCE_MAX: Duration = Duration::from_secs(7);
/// The timeout for opening a stream.
const DIAL_WITHIN: Duration = Duration::from_secs(3);
/// The pause before trying the next node.
const DIAL_PAUSE: Duration = Duration::from_millis(100);
/// The deadline for the first stream to start.
const STARTED_WITHIN: Duration = Duration::from_secs(20);

/// What to follow, and where.
#[derive(Debug, Clone)]
pub struct ConsumerSpec {
    /// API addresses, in the order in which they are tried.
    pub nodes: Vec<SocketAddr>,
    /// Set if the API ports require TLS and a token.
    pub credentials: Option<Arc<Credentials>>,
    /// The namespace, with its leading slash.
    pub namespace: String,
    /// How long the consumer stays with a healthy node.
    pub stay: Duration,
}

/// A running stream consumer. Dropping it stops the consumer.
#[derive(Debug)]
pub struct StreamConsumer {
    /// Index of the node that serves the stream.
    serving: watch::Receiver<Option<usize>>,
    task: JoinHandle<()>,
}

impl StreamConsumer {
    /// Starts following, and returns once the stream is open. Every later event must be reported.
    ///
    /// # Panics
    /// When no node opens a stream.
    pub async fn start(spec: ConsumerSpec, lifecycle: &Lifecycle) -> Self {
        let (report, mut serving) = watch::channel(None);
        let task = Task {
            spec,
            lifecycle: lifecycle.clone(),
            after: String::new(),
            open: Vec::new(),
            report,
        };
        let task = tokio::spawn(task.run());
        let begun = serving.wait_for(Option::is_some);
        let begun = matches!(timeout(STARTED_WITHIN, begun).await, Ok(Ok(_)));
        assert!(begun, "no node can be followed");
        Self { serving, task }
    }

    /// Index of the node that serves the stream, or served it last.
    #[must_use]
    pub fn node(&self) -> Option<usize> {
        *self.serving.borrow()
    }
}

impl Drop for StreamConsumer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct Task {
    spec: ConsumerSpec,
    lifecycle: Lifecycle,
    /// The last offset that was received completely.
    after: String,
    /// Messages of the next offset. They are sent again if the stream ends before the last one.
    open: Vec<(Offset, bool, Content)>,
    report: watch::Sender<Option<usize>>,
}

impl Task {
    async fn run(mut self) {
        let nodes = self.spec.nodes.clone();
        for (index, node) in nodes.iter().enumerate().cycle() {
            // Why a stream ended does not matter, as long as another node continues it.
            let _ended = self.follow(index, *node).await.is_err();
            self.open.clear();
            sleep(DIAL_PAUSE).await;
        }
    }

    /// Follows one node until its stream ends or the stay is over.
    async fn follow(&mut self, index: usize, node: SocketAddr) -> Result<(), Status> {
        let (tunnel, token) = match &self.spec.credentials {
            Some(credentials) => (
                Some(Tunnel::open(node, credentials).await?),
                Some(&*credentials.api_token),
            ),
            None => (None, None),
        };
        let node = tunnel.as_ref().map_or(node, |tunnel| tunnel.addr);
        let dialled = dial(node, token, &self.spec.namespace, &self.after);
        let mut stream = timeout(DIAL_WITHIN, dialled).await.map_err(late)??;
        let leave_at = Instant::now() + self.spec.stay;
        let mut has_begun = false;
        loop {
            let silent_at = Instant::now() + SILENCE_MAX;
            let next = timeout_at(silent_at.min(leave_at), stream.message()).await;
            let Some(followed) = next.map_err(late)?? else {
                return Ok(());
            };
            if !std::mem::replace(&mut has_begun, true) {
                self.lifecycle.followed();
            }
            self.tell(followed);
            self.report
                .send_if_modified(|serving| serving.replace(index) != Some(index));
        }
    }

    /// Buffers the messages of an offset until its last message arrives.
    fn tell(&mut self, followed: api::Followed) {
        let api::Followed { offset, last, what } = followed;
        let at = Offset::parse(&offset).expect("an offset is told");
        let told = read(what.expect("something is told"));
        self.open.push((at, last, told));
        if last {
            for (at, last, told) in self.open.drain(..) {
                self.lifecycle.told(at, last, told);
            }
            self.after = offset;
        }
    }
}

/// Reads a number of messages after an offset from one node. Returns fewer on timeout.
///
/// # Errors
/// When the stream does not open, or breaks.
pub async fn read_behind(
    node: SocketAddr,
    namespace: &str,
    after: Offset,
    count: usize,
) -> Result<Vec<(Offset, Content)>, Status> {
    let mut stream = dial(node, None, namespace, &after.to_string()).await?;
    let mut all = Vec::new();
    let late_at = Instant::now() + SILENCE_MAX;
    while all.len() < count {
        let Ok(followed) = timeout_at(late_at, stream.message()).await else {
            break;
        };
        let Some(api::Followed { offset, what, .. }) = followed? else {
            break;
        };
        let at = Offset::parse(&offset).expect("an offset is told");
        match read(what.expect("something is told")) {
            Content::Mark => {}
            told => all.push((at, told)),
        }
    }
    Ok(all)
}

async fn dial(
    node: SocketAddr,
    token: Option<&str>,
    namespace: &str,
    after: &str,
) -> Result<Streaming<api::Followed>, Status> {
    let dialled = ApiClient::connect(format!("http://{node}")).await;
    let mut client = dialled.map_err(|error| Status::unavailable(error.to_string()))?;
    let mut request = Request::new(FollowRequest {
        namespace: namespace.to_owned(),
        after: after.to_owned(),
        lifecycle: true,
        all: true,
        ..FollowRequest::default()
    });
    if let Some(token) = token {
        let value = format!("Bearer {token}").parse().expect("a token is ASCII");
        request.metadata_mut().insert("authorization", value);
    }
    Ok(client.follow(request).await?.into_inner())
}

fn late(_: tokio::time::error::Elapsed) -> Status {
    Status::deadline_exceeded("nothing is told")
}

fn read(what: What) -> Content {
    let record = match what {
        What::Lifecycle(record) => record,
        What::Gap(_) => return Content::Gap,
        What::Mark(_) => return Content::Mark,
        What::Event(_) => panic!("nobody asked for events"),
    };
    let fate = match record.kind() {
        Kind::Connected => SessionEvent::Connected,
        Kind::Joined => SessionEvent::Joined(record.room),
        Kind::Left => SessionEvent::Left(record.room),
        Kind::Away => SessionEvent::Away,
        Kind::Back => SessionEvent::Back,
        Kind::Disconnected => SessionEvent::Disconnected,
        Kind::Expired => SessionEvent::Expired,
        Kind::Updated => SessionEvent::Updated,
        Kind::Unknown => panic!("an unknown kind is told: {}", record.socket),
    };
    Content::Session(record.socket, fate)
}
