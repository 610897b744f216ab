//! Runs many sessions over ten gateways through a killed gateway and a killed leader, and checks
//! that every session is recovered and receives every event once and in order.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::http;
use roomcast_load::packet::{Kind, Packet};
use roomcast_load::session::Session;
use roomcast_load::socket::LeanSocket;
use serde_json::json;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::Settings;
use super::gateway_loss::NAMESPACES;
use crate::report::Report;
use crate::{Meter, spec_of};

const MEMBERS: usize = 3;
const GATEWAYS: usize = 10;
/// Connections that may be connecting or resuming their sessions at the same time.
const ARRIVING_MAX: usize = 20;
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The time limit of each phase.
const DEADLINE: Duration = Duration::from_secs(600);

/// What all connections share.
struct Fleet {
    gateways: Vec<SocketAddr>,
    arriving: Semaphore,
    joined: AtomicUsize,
    deliveries: AtomicUsize,
    resumes: AtomicUsize,
    /// Sessions that were not recovered, and events that were skipped or repeated.
    faults: AtomicUsize,
}

/// A connection's socket in one namespace.
#[derive(Default, Clone)]
struct Member {
    session: Session,
    is_joined: bool,
    received: u64,
}

pub(super) async fn fleet(settings: &Settings, report: &mut Report) -> io::Result<()> {
    let spec = spec_of(MEMBERS).gateways(GATEWAYS);
    let mut cluster = Cluster::start(&spec.setting("resume_window", "10m")).await?;
    let fleet = Arc::new(Fleet {
        gateways: cluster.clients().split_off(MEMBERS),
        arriving: Semaphore::new(ARRIVING_MAX),
        joined: AtomicUsize::new(0),
        deliveries: AtomicUsize::new(0),
        resumes: AtomicUsize::new(0),
        faults: AtomicUsize::new(0),
    });
    let connections = settings.sessions / NAMESPACES;
    let count = connections * NAMESPACES;
    let mut add = |what: &str, value| {
        let row = format!("{count} sessions on {GATEWAYS} gateways: {what}");
        report.add_figure(&row, MEMBERS, value);
    };
    let clients = (0..connections).map(|number| client(Arc::clone(&fleet), number));
    let _clients: JoinSet<()> = clients.collect();
    let joined = reach(&fleet.joined, count, Instant::now());
    add("seconds to connect", joined.await?);
    for (node, what) in [(0, "a member"), (MEMBERS, "a gateway")] {
        let resident = Meter::of(Vec::from_iter(cluster.nodes[node].pid())).resident();
        add(&format!("memory of {what}, MB"), resident as f64 / 1e6);
    }
    for (round, phase) in (1..).zip(["no fault", "a gateway killed", "a leader killed"]) {
        match round {
            2 => cluster.nodes[MEMBERS].kill9()?,
            3 => {
                let leader = cluster.leader(0).await?;
                cluster.nodes[leader].kill9()?;
            }
            _ => {}
        }
        let began = Instant::now();
        publish(&cluster, round).await?;
        let seconds = reach(&fleet.deliveries, round * count, began).await?;
        add(
            &format!("{phase}, seconds until all have an event"),
            seconds,
        );
    }
    add("resumes", fleet.resumes.load(Relaxed) as f64);
    match fleet.faults.load(Relaxed) {
        0 => Ok(()),
        faults => Err(io::Error::other(format!(
            "{faults} sessions or events were lost"
        ))),
    }
}

/// Waits until a counter has reached a value, and returns the seconds since `began`.
async fn reach(counter: &AtomicUsize, wanted: usize, began: Instant) -> io::Result<f64> {
    while counter.load(Relaxed) < wanted {
        if began.elapsed() > DEADLINE {
            return Err(io::Error::other(format!("{counter:?} of {wanted} in time")));
        }
        sleep(Duration::from_millis(50)).await;
    }
    Ok(began.elapsed().as_secs_f64())
}

/// Publishes one event in every namespace.
async fn publish(cluster: &Cluster, round: usize) -> io::Result<()> {
    let (api, began) = (cluster.addrs[cluster.running()[0]].api, Instant::now());
    for namespace in 0..NAMESPACES {
        let body = json!({
            "namespace": format!("/n{namespace}"), "rooms": ["hall"], "event": "e",
            "args": [round], "key": round.to_string(),
        });
        let body = body.to_string();
        while !(http::post(api, "/v1/publish", &body).await).is_ok_and(|it| it.status == 200) {
            if began.elapsed() > DEADLINE {
                return Err(io::Error::other("the cluster accepts no publishes"));
            }
            sleep(RETRY_PAUSE).await;
        }
    }
    Ok(())
}

/// Keeps one connection with a session in each namespace, until the task is dropped.
async fn client(fleet: Arc<Fleet>, number: usize) {
    let mut members = vec![Member::default(); NAMESPACES];
    // After a failure, the clients of one gateway spread over the others.
    let step = 1 + number / GATEWAYS % (GATEWAYS - 1);
    for attempt in 0.. {
        let gateway = fleet.gateways[(number + attempt * step) % GATEWAYS];
        serve(&fleet, gateway, &mut members).await.ok();
        sleep(RETRY_PAUSE).await;
    }
}

async fn serve(fleet: &Fleet, gateway: SocketAddr, members: &mut [Member]) -> io::Result<()> {
    let mut turn = fleet.arriving.acquire().await.ok();
    let mut socket = LeanSocket::connect(gateway).await?;
    for (number, member) in members.iter().enumerate() {
        let auth = member.session.auth(json!({ "recovery": true }));
        socket.request_entry(&format!("/n{number}"), &auth).await?;
    }
    let mut arriving = members.len();
    loop {
        let message = socket.next().await?;
        let unexpected = || io::Error::other(String::from_utf8_lossy(&message));
        let packet = Packet::parse(&message).ok_or_else(unexpected)?;
        let number = packet.namespace.trim_start_matches("/n").parse::<usize>();
        let member = &mut members[number.map_err(|_| unexpected())?];
        match packet.kind {
            Kind::Connect if member.is_joined => {
                fleet.resumes.fetch_add(1, Relaxed);
                let is_lost = !member.session.connected(&packet.text());
                fleet.faults.fetch_add(is_lost.into(), Relaxed);
                arriving -= 1;
            }
            Kind::Connect => {
                member.session.connected(&packet.text());
                socket.select(packet.namespace);
                socket.emit(r#"["join","hall"]"#).await?;
            }
            Kind::Ack if packet.is_ok() => {
                member.is_joined = true;
                fleet.joined.fetch_add(1, Relaxed);
                arriving -= 1;
            }
            Kind::Event => {
                member.session.received(&message);
                member.received += 1;
                let is_wrong = packet.json()[1] != member.received;
                fleet.faults.fetch_add(is_wrong.into(), Relaxed);
                fleet.deliveries.fetch_add(1, Relaxed);
            }
            _ => return Err(unexpected()),
        }
        turn.take_if(|_| arriving == 0);
    }
}
