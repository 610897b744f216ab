//! The requests of the workloads. Each costs a node much more than it costs the generator.
//!
//! - `publishes`: publishes a batch over HTTP.
//! - `emits`: publishes the same events on a connected socket, and waits for the acknowledgements.
//! - `connects`: connects, joins many rooms and disconnects.
//! - `resumes`: recovers a session and receives its missed events.
//! - `history`: reads a page of such events over HTTP.
//! - `slow_readers`: joins a busy room, reads nothing for a while, and then catches up.
//!
//! The aim for throughput leaves a fifth of the CPU time for nine rejections per success. With a
//! connection per request, the kernel alone needs more to accept, read, respond and close.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::credentials::Endpoint;
use roomcast_cluster_tests::http;
use roomcast_load::rejection::Rejection;
use roomcast_load::socket::LeanSocket;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};

use super::nodes::MEMBERS;
use crate::load::api::Api;
use crate::load::failure::code_of;
use crate::load::session::{SavedSession, read_events};
use crate::load::users::Users;

const PUBLISH: &str = "/v1/publish-batch";
/// A batch has one event for each room, and a connect joins all rooms.
const ROOMS: usize = 200;
const EVENT_BYTES: usize = 256;
/// The events of a resume and of a history page. Each is in another batch.
const STORED_BATCHES: u64 = 150;
/// The sessions that resume in turn. Each has its own user.
pub(super) const SESSIONS: usize = 4_000;
/// The sockets that are connected before they emit. A failed request closes its socket.
const EMITTERS: usize = 2_000;
/// Fits the ephemeral ports of one address.
const CONNECTIONS_MAX: usize = 14_000;
/// How long a slow reader does not read.
const STALL: Duration = Duration::from_secs(1);
/// The events that a slow reader's room gets during one stall. They exceed the kernel's buffers.
const FEED_BATCHES: u32 = 20;
const FEED_BATCH_EVENTS: usize = 50;
const FEED_EVENT_BYTES: usize = 1_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Publishes,
    Emits,
    Connects,
    Resumes,
    History,
    SlowReaders,
}

pub(super) const WORKLOADS: [(&str, Kind); 6] = [
    ("publishes", Kind::Publishes),
    ("emits", Kind::Emits),
    ("connects", Kind::Connects),
    ("resumes", Kind::Resumes),
    ("history", Kind::History),
    ("slow_readers", Kind::SlowReaders),
];

/// How a request ended.
pub(super) struct Outcome {
    /// The part that succeeded, from 0 to 1. Only a batch can succeed in part.
    pub(super) useful: f64,
    pub(super) error: Option<String>,
    /// Does not include the stall.
    pub(super) latency: Duration,
    pub(super) ended: Instant,
}

pub(super) struct Workload {
    kind: Kind,
    client_addr: SocketAddr,
    api: Api,
    users: Arc<Users>,
    timeout: Duration,
    batch: Bytes,
    /// The event that joins all rooms.
    join: String,
    sessions: Vec<SavedSession>,
    emitters: Mutex<Vec<LeanSocket>>,
    started: AtomicUsize,
}

impl Workload {
    /// Creates what the requests read. The returned set publishes to the slow readers.
    pub(super) async fn prepare(
        kind: Kind,
        cluster: &Cluster,
        users: &Arc<Users>,
        target: usize,
        timeout: Duration,
    ) -> io::Result<(Arc<Self>, JoinSet<()>)> {
        let (node, mut feed) = (cluster.addrs[target], JoinSet::new());
        let sessions = (0..if kind == Kind::Resumes { SESSIONS } else { 0 }).map(async |number| {
            let users = Some(Arc::clone(users));
            let joined =
                SavedSession::join_as(users, node.client, &room(number), STORED_BATCHES).await;
            joined.map(|(_, session)| session)
        });
        let emitters =
            (0..if kind == Kind::Emits { EMITTERS } else { 0 }).map(|_| users.connect(node.client));
        let emitters = stream::iter(emitters).buffered(64).try_collect().await?;
        let workload = Self {
            kind,
            client_addr: node.client,
            api: Api::new(cluster.api(target)),
            users: Arc::clone(users),
            timeout,
            batch: batch(&users.namespace, (0..ROOMS).map(room), EVENT_BYTES).into(),
            join: json!(["join", Vec::from_iter((0..ROOMS).map(room))]).to_string(),
            sessions: stream::iter(sessions).buffered(64).try_collect().await?,
            emitters: Mutex::new(emitters),
            started: AtomicUsize::new(0),
        };
        if !matches!(kind, Kind::Connects | Kind::SlowReaders) {
            for _ in 0..STORED_BATCHES {
                workload.publish(&mut 0.0).await?;
            }
        }
        if kind == Kind::SlowReaders {
            let api = cluster.api((target + 1) % MEMBERS);
            feed.spawn(feed_readers(api, users.namespace.clone()));
        }
        Ok((Arc::new(workload), feed))
    }

    pub(super) fn stall(&self) -> Duration {
        STALL * u32::from(self.kind == Kind::SlowReaders)
    }

    /// The time after which a caller closes its connection.
    pub(super) fn deadline(&self) -> Duration {
        self.stall() + self.timeout
    }

    pub(super) fn in_flight_max(&self) -> usize {
        match self.kind {
            Kind::Resumes => SESSIONS,
            _ => CONNECTIONS_MAX,
        }
    }

    /// Sends one request, without retries.
    pub(super) async fn request(&self) -> Outcome {
        let (start, mut part) = (Instant::now(), 0.0);
        let error = match timeout(self.deadline(), self.attempt(&mut part)).await {
            Ok(Ok(())) => None,
            Ok(Err(error)) => Some(code_of(&error).unwrap_or_else(|| "closed".to_owned())),
            Err(_) => Some("too late".to_owned()),
        };
        Outcome {
            useful: if error.is_none() { 1.0 } else { part },
            error,
            latency: start.elapsed().saturating_sub(self.stall()),
            ended: Instant::now(),
        }
    }

    async fn attempt(&self, part: &mut f64) -> io::Result<()> {
        let (number, addr) = (
            self.started.fetch_add(1, Ordering::Relaxed),
            self.client_addr,
        );
        match self.kind {
            Kind::Publishes => self.publish(part).await,
            Kind::Emits => self.emit(part).await,
            Kind::Connects => {
                let mut socket = self.users.connect(addr).await?;
                socket.ask(&self.join).await?;
                socket.disconnect().await
            }
            // A resume without an offset replays the same events each time.
            Kind::Resumes => self.sessions[number % SESSIONS]
                .resume(addr)
                .await
                .map(drop),
            Kind::History => {
                let (namespace, room) = (&self.users.namespace, room(number));
                let path = format!("/v1/history?namespace={namespace}&room={room}");
                let page = self.api.call(&path, None).await?;
                let is_whole = page.len() > STORED_BATCHES as usize * EVENT_BYTES;
                is_whole
                    .then_some(())
                    .ok_or_else(|| io::Error::other("short page"))
            }
            Kind::SlowReaders => {
                let mut socket = self.users.connect(addr).await?;
                socket.join(&room(0)).await?;
                sleep(STALL).await;
                let events = u64::from(FEED_BATCHES) * FEED_BATCH_EVENTS as u64;
                read_events(&mut socket, events).await?;
                socket.disconnect().await
            }
        }
    }

    /// Publishes the batch, and sets `part` to the accepted part.
    async fn publish(&self, part: &mut f64) -> io::Result<()> {
        let body = self.api.call(PUBLISH, Some(self.batch.clone())).await?;
        let body = std::str::from_utf8(&body).map_err(io::Error::other)?;
        let accepted = body.matches("\"offset\":\"").count();
        *part = accepted as f64 / ROOMS as f64;
        (accepted == ROOMS)
            .then_some(())
            .ok_or_else(|| Rejection::Request(body.to_owned()).into())
    }

    /// Like [`Self::publish`], on an idle socket or on a new one.
    async fn emit(&self, part: &mut f64) -> io::Result<()> {
        let idle = self.emitters.lock().pop();
        let mut socket = match idle {
            Some(socket) => socket,
            None => self.users.connect(self.client_addr).await?,
        };
        let (payload, mut result) = ("x".repeat(EVENT_BYTES), Ok(()));
        for number in 0..ROOMS {
            let publish = format!(r#"["publish","chat:{number}","m","{payload}"]"#);
            socket.emit_as(number as u64, &publish).await?;
        }
        for _ in 0..ROOMS {
            match socket.acknowledgement(|_| ()).await {
                Ok(()) => *part += 1.0 / ROOMS as f64,
                Err(error) if Rejection::of(&error).is_some() => result = Err(error),
                Err(error) => return Err(error),
            }
        }
        self.emitters.lock().push(socket);
        result
    }
}

fn room(number: usize) -> String {
    format!("chat:{}", number % ROOMS)
}

fn batch(namespace: &str, rooms: impl Iterator<Item = String>, bytes: usize) -> String {
    let args = ["x".repeat(bytes)];
    let publish =
        |room| json!({ "namespace": namespace, "rooms": [room], "event": "m", "args": args });
    json!({ "publishes": rooms.map(publish).collect::<Vec<_>>() }).to_string()
}

async fn feed_readers(api: Endpoint, namespace: String) {
    let body = batch(
        &namespace,
        (0..FEED_BATCH_EVENTS).map(|_| room(0)),
        FEED_EVENT_BYTES,
    );
    let mut ticks = interval(STALL / FEED_BATCHES);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut publishes = JoinSet::new();
    loop {
        ticks.tick().await;
        let (api, body) = (api.clone(), body.clone());
        publishes.spawn(async move { http::post(api, PUBLISH, &body).await });
        // A failed publish shows as readers that finish late.
        while publishes.try_join_next().is_some() {}
    }
}
