//! Measures how abusive clients affect normal clients on three nodes. 100 normal clients publish
//! once per second, and 100 abusive clients flood in five ways. Prints the publish latency of the
//! normal clients without and with the flood.
//!
//! The limits are the production defaults, and the flood comes from one address. All clients and
//! nodes share this machine's cores, so the result includes the flood's own CPU use.
//!
//! Environment: `PERIOD_S` (10), `LIMITS=off`, `ROOMCAST_BIN`.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http::metric;
use roomcast_cluster_tests::process::NodeProcess;
use roomcast_cluster_tests::procfs::cpu_times;
use roomcast_load::frame::put_frame;
use roomcast_load::socket::LeanSocket;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout_at};

const HONEST: usize = 100;
/// Normal clients per room.
const ROOM_MEMBERS: usize = 10;
const FLOODING: usize = 100;
/// The source address of the flood. The normal clients use another address.
const FLOOD_FROM: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
const WARM_UP: Duration = Duration::from_secs(3);

/// The production defaults, applied to the private addresses that are used here.
const LIMITS: [(&str, &str); 8] = [
    ("--counted-addresses", "all"),
    ("--sessions-per-address", "10000"),
    ("--handshakes-per-address", "500"),
    ("--connects-per-connection", "100"),
    ("--events-per-connection", "200"),
    ("--bytes-per-connection", "1MiB"),
    ("--publishes-per-identity", "1000"),
    ("--rooms-per-namespace", "1000000"),
];

/// What a flooding client does.
#[derive(Debug, Clone, Copy)]
enum FloodKind {
    /// Connects and disconnects.
    Connects,
    /// Sends unknown events.
    Events,
    /// Sends large events.
    Bytes,
    /// Publishes to a room with other flooding clients.
    Publishes,
    /// Joins ever new rooms.
    Joins,
}

const WAYS: [FloodKind; 5] = [
    FloodKind::Connects,
    FloodKind::Events,
    FloodKind::Bytes,
    FloodKind::Publishes,
    FloodKind::Joins,
];

/// How long publishes took, in microseconds.
type Times = Arc<Mutex<Vec<u64>>>;

#[tokio::main]
async fn main() -> io::Result<()> {
    let seconds = std::env::var("PERIOD_S").ok();
    let seconds = seconds.and_then(|text| text.parse().ok()).unwrap_or(10);
    let period = Duration::from_secs(seconds);
    let is_limited = std::env::var("LIMITS").as_deref() != Ok("off");
    let mut spec = ClusterSpec::new(3);
    for (flag, value) in LIMITS.iter().filter(|_| is_limited) {
        spec = spec.flag(flag, value);
    }
    let cluster = Cluster::start(&spec).await?;
    let (nodes, times) = (cluster.clients(), Times::default());
    let mut honest = JoinSet::new();
    for number in 0..HONEST {
        let mut socket = LeanSocket::connect(nodes[number % nodes.len()]).await?;
        let room = format!("honest-{}", number / ROOM_MEMBERS);
        socket.join(&room).await?;
        honest.spawn(publish(socket, room, Arc::clone(&times)));
    }
    sleep(WARM_UP).await;
    let quiet = measure("without", &cluster, &times, period).await;

    let sent = Arc::new(AtomicU64::new(0));
    let flood = flood(nodes, Arc::clone(&sent));
    let flooded = measure("with", &cluster, &times, period).await;
    flood.shutdown_background();
    let lost = std::iter::from_fn(|| honest.try_join_next()).count();
    println!(
        "\np99 with the flood by p99 without: {:.2}; honest clients lost: {lost}; limits: {}",
        flooded as f64 / quiet as f64,
        if is_limited {
            "as in production"
        } else {
            "off"
        }
    );
    println!(
        "the flood sent {} packets; clients, flood and nodes shared {} cores",
        sent.load(Ordering::Relaxed),
        std::thread::available_parallelism()?
    );
    for limit in LIMITS.map(|(flag, _)| flag.trim_start_matches("--").replace('-', "_")) {
        let label = format!("limit=\"{limit}\"");
        let mut reached = 0.0;
        for node in 0..cluster.nodes.len() {
            let metrics = cluster.metrics(node).await;
            reached += metric(&metrics, "roomcast_limits_reached_total", &[&label]);
        }
        if reached > 0.0 {
            println!("  {limit}: reached {reached} times");
        }
    }
    Ok(())
}

/// Prints a line, and returns the p99 in microseconds.
async fn measure(flood: &str, cluster: &Cluster, times: &Times, period: Duration) -> u64 {
    let pids: Vec<u32> = cluster.nodes.iter().filter_map(NodeProcess::pid).collect();
    let (cpu, own) = (cpu_times(&pids), cpu_times(&[std::process::id()]));
    times.lock().clear();
    sleep(period).await;
    let mut taken = std::mem::take(&mut *times.lock());
    taken.sort_unstable();
    let at = |share: f64| {
        let place = (taken.len() as f64 * share) as usize;
        taken.get(place).copied().unwrap_or(u64::MAX)
    };
    let cores = |now: Duration, then: Duration| (now - then).as_secs_f64() / period.as_secs_f64();
    println!(
        "{flood} the flood: {} publishes, p50 {:.1} ms, p99 {:.1} ms; cores: nodes {:.2}, \
         clients {:.2}",
        taken.len(),
        at(0.5) as f64 / 1e3,
        at(0.99) as f64 / 1e3,
        cores(cpu_times(&pids), cpu),
        cores(cpu_times(&[std::process::id()]), own),
    );
    at(0.99)
}

/// Publishes once per second and records the latency, until the connection ends.
async fn publish(mut socket: LeanSocket, room: String, times: Times) -> io::Result<()> {
    let event = format!(r#"421["publish","{room}","line","hello"]"#);
    // Spread the clients over the second.
    sleep(Duration::from_millis(rand::random_range(0..1000))).await;
    loop {
        let (started, mut is_done) = (Instant::now(), false);
        socket.send(event.as_bytes()).await?;
        while !is_done {
            let heed = |payload: &[u8]| is_done |= payload.starts_with(b"431[{\"ok\":true");
            socket.read(heed).await?;
        }
        let taken = u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX);
        times.lock().push(taken);
        let next = (started + Duration::from_secs(1)).into();
        while let Ok(read) = timeout_at(next, socket.read(|_| ())).await {
            read?;
        }
    }
}

/// Starts the flood on its own thread.
fn flood(nodes: Vec<SocketAddr>, sent: Arc<AtomicU64>) -> tokio::runtime::Runtime {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .expect("a thread can be started");
    for number in 0..FLOODING {
        let (way, node) = (WAYS[number % WAYS.len()], nodes[number % nodes.len()]);
        let sent = Arc::clone(&sent);
        runtime.spawn(async move {
            loop {
                // Reconnect immediately after any failure.
                let _ended = once(way, node, number, &sent).await.is_err();
            }
        });
    }
    runtime
}

/// One connection's part of the flood.
async fn once(way: FloodKind, node: SocketAddr, number: usize, sent: &AtomicU64) -> io::Result<()> {
    let mut socket = LeanSocket::connect_from(FLOOD_FROM, node).await?;
    sent.fetch_add(1, Ordering::Relaxed);
    if matches!(way, FloodKind::Connects) {
        return Ok(());
    }
    if matches!(way, FloodKind::Publishes) {
        socket.join("flood").await?;
    }
    let (mut read, mut write) = socket.into_stream().into_split();
    let reading = async {
        let mut answers = [0; 16 * 1024];
        while read.read(&mut answers).await? > 0 {}
        io::Result::Ok(())
    };
    let large = "x".repeat(100_000);
    let writing = async {
        for id in 0_u64.. {
            let text = match way {
                FloodKind::Connects => return Ok(()),
                FloodKind::Events => format!(r#"42{id}["nothing"]"#),
                FloodKind::Bytes => format!(r#"42{id}["nothing","{large}"]"#),
                FloodKind::Publishes => format!(r#"42{id}["publish","flood","m",{id}]"#),
                FloodKind::Joins => format!(r#"42{id}["join","{number}-{id}"]"#),
            };
            let mut frame = Vec::with_capacity(text.len() + 14);
            put_frame(&mut frame, text.as_bytes());
            write.write_all(&frame).await?;
            sent.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    };
    tokio::select! {
        ended = reading => ended,
        ended = writing => ended,
    }
}
