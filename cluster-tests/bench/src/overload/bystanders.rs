//! Connects a client at each node to a quiet namespace in each Raft group. The clients at the
//! loaded node take turns to publish, on a fixed schedule.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::ledger::Ledger;
use roomcast_cluster_tests::reference::{NODES, Reference, namespace};
use roomcast_load::latencies::Latencies;
use roomcast_load::packet::{Kind, Packet};
use roomcast_load::socket::LeanSocket;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::NORMAL_MARGIN;
use crate::load::users::Users;

/// Publish number n is due n intervals after the start. Its latency counts from that time.
const INTERVAL: Duration = Duration::from_millis(25);
const RECONNECT_AFTER: Duration = Duration::from_millis(250);

/// What the bystanders saw during a load.
pub(super) struct Quiet {
    pub(super) disconnects: u64,
    /// Publishes that were rejected or not acknowledged.
    pub(super) failed: usize,
    /// The p99 of the other publishes.
    pub(super) p99_ms: f64,
}

#[derive(Default)]
struct Record {
    /// The latencies of successful publishes, by number.
    latencies: BTreeMap<u32, Duration>,
    disconnects: u64,
}

pub(super) struct Bystanders {
    start: Instant,
    record: Arc<Mutex<Record>>,
    _clients: JoinSet<()>,
}

impl Bystanders {
    pub(super) async fn connect(
        cluster: &Cluster,
        reference: &Reference,
        target: usize,
    ) -> io::Result<Self> {
        let namespaces = Ledger::with_prefix(cluster, 0, &namespace("quiet-"))
            .await
            .namespaces();
        let orgs = namespaces
            .iter()
            .filter_map(|name| name.strip_prefix(&namespace("")));
        let customers = Vec::from_iter(orgs.map(|org| Users::new(reference, org, NODES)));
        let (start, record, mut clients) = (Instant::now(), Arc::default(), JoinSet::new());
        for (index, addr) in cluster.clients().into_iter().enumerate() {
            for (first, users) in (0..).zip(&customers) {
                let socket = users.connect(addr).await?;
                let client = Client {
                    users: Arc::clone(users),
                    publishes: index == target,
                    next: first,
                    stride: namespaces.len() as u32,
                    start,
                    record: Arc::clone(&record),
                };
                clients.spawn(client.run(addr, socket));
            }
        }
        Ok(Self {
            start,
            record,
            _clients: clients,
        })
    }

    fn due_between(&self, from: Instant, to: Instant) -> Range<u32> {
        let number = |at: Instant| (at - self.start).div_duration_f64(INTERVAL).ceil() as u32;
        number(from)..number(to)
    }

    /// The earliest time, not before `from`, after which all publishes had a normal latency.
    pub(super) fn normal_since(&self, from: Instant) -> Instant {
        let latencies = &self.record.lock().latencies;
        let idle = latencies.values().min().copied().unwrap_or_default();
        let normal = 2 * idle + NORMAL_MARGIN;
        let mut due = self.due_between(from, Instant::now() - normal);
        let slow = due.rfind(|number| latencies.get(number).is_none_or(|taken| *taken > normal));
        slow.map_or(from, |number| self.start + INTERVAL * (number + 1))
    }

    /// Returns the publishes that were due in a period, and the disconnects since the last call.
    pub(super) fn take_result(&self, from: Instant, to: Instant) -> Quiet {
        let (mut record, due) = (self.record.lock(), self.due_between(from, to));
        let times = record.latencies.range(due.clone());
        let times: Vec<u32> = times.map(|(_, taken)| taken.as_micros() as u32).collect();
        Quiet {
            disconnects: std::mem::take(&mut record.disconnects),
            failed: due.len() - times.len(),
            p99_ms: Latencies::new(times).ms(99),
        }
    }
}

struct Client {
    users: Arc<Users>,
    publishes: bool,
    /// The number of this client's next publish.
    next: u32,
    stride: u32,
    start: Instant,
    record: Arc<Mutex<Record>>,
}

impl Client {
    async fn run(mut self, addr: SocketAddr, socket: LeanSocket) {
        let mut connected = Ok(socket);
        loop {
            if let Ok(mut socket) = connected {
                while self.step(&mut socket).await.is_ok() {}
                self.record.lock().disconnects += 1;
            }
            sleep(RECONNECT_AFTER).await;
            connected = self.users.connect(addr).await;
        }
    }

    /// Sends the next publish or handles the next message.
    async fn step(&mut self, socket: &mut LeanSocket) -> io::Result<()> {
        let number = self.next;
        let message = tokio::select! {
            message = socket.next() => message?,
            () = sleep_until(self.start + INTERVAL * number), if self.publishes => {
                self.next += self.stride;
                return socket.emit_as(number.into(), r#"["publish","chat:quiet","m",1]"#).await;
            }
        };
        if Packet::parse(&message).is_some_and(|packet| packet.kind == Kind::Disconnect) {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        if let Some((id, packet)) = Packet::acknowledgement(&message)
            && packet.is_ok()
        {
            let number = u32::try_from(id).map_err(io::Error::other)?;
            let latency = (self.start + INTERVAL * number).elapsed();
            self.record.lock().latencies.insert(number, latency);
        }
        Ok(())
    }
}
