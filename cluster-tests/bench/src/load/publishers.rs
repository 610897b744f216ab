//! Measures the throughput and latency of durable publishes over many connections, each of which
//! waits for its acknowledgement. Works for Roomcast and for other servers.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use roomcast_load::latencies::Latencies;
use roomcast_load::socket::LeanSocket;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// Bytes of each payload.
pub(crate) const PAYLOAD_BYTES: usize = 128;

/// A connection that publishes.
pub(crate) trait Publishing: Send + 'static {
    /// Publishes one payload, and waits until it is acknowledged.
    fn publish(&mut self) -> impl Future<Output = io::Result<()>> + Send;
}

/// The result of a measurement.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rate {
    /// Acknowledged publishes per second.
    pub(crate) per_second: f64,
    /// The median latency in milliseconds.
    pub(crate) p50_ms: f64,
    /// The 99th percentile of the latency in milliseconds.
    pub(crate) p99_ms: f64,
    /// All acknowledged publishes, including those of the warm-up.
    pub(crate) total: u64,
}

/// What the connections share.
#[derive(Debug, Default)]
struct Shared {
    sampling: AtomicBool,
    stopped: AtomicBool,
    count: AtomicU64,
    total: AtomicU64,
    latencies_us: Mutex<Vec<u32>>,
}

/// Publishes on all connections concurrently: first as a warm-up, then for `period`.
///
/// # Errors
/// When a connection ends, or a publish is rejected.
pub(crate) async fn measure<P: Publishing>(
    connections: Vec<P>,
    warm_up: Duration,
    period: Duration,
) -> io::Result<Rate> {
    let shared = Arc::new(Shared::default());
    let mut tasks = JoinSet::new();
    for connection in connections {
        tasks.spawn(publish_on(connection, Arc::clone(&shared)));
    }
    sleep(warm_up).await;
    shared.sampling.store(true, Ordering::Relaxed);
    let started = Instant::now();
    sleep(period).await;
    shared.sampling.store(false, Ordering::Relaxed);
    let elapsed = started.elapsed().as_secs_f64();
    shared.stopped.store(true, Ordering::Relaxed);
    while let Some(ended) = tasks.join_next().await {
        ended.map_err(io::Error::other)??;
    }
    let latencies = Latencies::new(std::mem::take(&mut *shared.latencies_us.lock()));
    Ok(Rate {
        per_second: shared.count.load(Ordering::Relaxed) as f64 / elapsed,
        p50_ms: latencies.ms(50),
        p99_ms: latencies.ms(99),
        total: shared.total.load(Ordering::Relaxed),
    })
}

/// Publishes `count` events on each connection, on all connections concurrently.
///
/// # Errors
/// When a connection ends, or a publish is rejected.
pub(crate) async fn publish_each<P: Publishing>(connections: Vec<P>, count: u64) -> io::Result<()> {
    let mut tasks = JoinSet::new();
    for mut connection in connections {
        tasks.spawn(async move {
            for _ in 0..count {
                connection.publish().await?;
            }
            Ok::<_, io::Error>(())
        });
    }
    while let Some(ended) = tasks.join_next().await {
        ended.map_err(io::Error::other)??;
    }
    Ok(())
}

async fn publish_on<P: Publishing>(mut connection: P, shared: Arc<Shared>) -> io::Result<()> {
    let mut latencies_us = Vec::new();
    while !shared.stopped.load(Ordering::Relaxed) {
        let sent = Instant::now();
        connection.publish().await?;
        shared.total.fetch_add(1, Ordering::Relaxed);
        if shared.sampling.load(Ordering::Relaxed) {
            shared.count.fetch_add(1, Ordering::Relaxed);
            latencies_us.push(u32::try_from(sent.elapsed().as_micros()).unwrap_or(u32::MAX));
        }
    }
    shared.latencies_us.lock().append(&mut latencies_us);
    Ok(())
}

/// Maps event numbers to rooms: always `chat:nobody`, or one of many rooms in turn.
#[derive(Debug, Clone, Copy)]
struct Spread {
    /// The next event's number.
    next: u64,
    /// The increment per event.
    step: u64,
    /// The number of rooms. With 0, all events go to the room without members.
    rooms: u64,
}

/// A socket that publishes to Roomcast, by default to a room without members.
#[derive(Debug)]
pub(crate) struct Publisher {
    socket: LeanSocket,
    body: String,
    spread: Spread,
}

impl Publisher {
    /// Wraps a connected socket, with payloads of [`PAYLOAD_BYTES`].
    #[must_use]
    pub(crate) fn new(socket: LeanSocket) -> Self {
        Self::with_bytes(socket, PAYLOAD_BYTES)
    }

    /// Wraps a connected socket, with payloads of `bytes` bytes.
    #[must_use]
    pub(crate) fn with_bytes(socket: LeanSocket, bytes: usize) -> Self {
        Self {
            socket,
            body: "x".repeat(bytes),
            spread: Spread {
                next: 0,
                step: 1,
                rooms: 0,
            },
        }
    }

    /// Publishes to the rooms `r0`, `r1`, … in turn, as publisher `number` of `count`. The event
    /// numbers of the publishers interleave.
    #[must_use]
    pub(crate) fn over_rooms(mut self, rooms: u64, number: u64, count: u64) -> Self {
        self.spread = Spread {
            next: number,
            step: count,
            rooms,
        };
        self
    }

    fn room(&mut self) -> String {
        let Spread { next, step, rooms } = self.spread;
        self.spread.next += step;
        match next.checked_rem(rooms) {
            Some(room) => format!("r{room}"),
            None => "chat:nobody".to_owned(),
        }
    }
}

impl Publishing for Publisher {
    async fn publish(&mut self) -> io::Result<()> {
        let room = self.room();
        let event = format!(r#"["publish","{room}","m","{}"]"#, self.body);
        self.socket.ask(&event).await
    }
}

/// A socket that sends requests with a small acknowledgement: it asks for zero members of an empty
/// room.
#[derive(Debug)]
pub(crate) struct Requester(pub(crate) LeanSocket);

impl Publishing for Requester {
    async fn publish(&mut self) -> io::Result<()> {
        self.0.ask(r#"["members","nobody",{"limit":0}]"#).await
    }
}
