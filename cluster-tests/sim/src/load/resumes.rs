//! Clients miss batches of events for many users, and then all resume at one node.
//!
//! A gateway may receive three times the bytes that it replays, plus an allowance for other
//! traffic.

use std::collections::VecDeque;
use std::net::IpAddr;

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::ledger::{Ledger, WAIT_MAX};
use super::socket::Socket;
use crate::api::Failure;
use crate::checks::overload::needs_fault;
use crate::plan::{Retention, Traffic};
use crate::run::Run;
use crate::world::{bandwidth, clock, fail, note, one_in, pick, random_ms, reached};

const NAMESPACE: &str = "/crowd";
const SIMULTANEOUS_JOINS: usize = 50;
/// A node may receive this many times the bytes that its clients have missed.
const AMPLIFICATION_MAX: usize = 3;
/// What a node may receive in addition: for each resume, and for the other clients of the run.
const RESUME_BYTES: usize = 4 << 10;
const BACKGROUND_BYTES_PER_MS: usize = 200;

struct User {
    run: &'static Run,
    /// The number of restores before the session began.
    era: u32,
    auth: Value,
    /// The accepted events that have not arrived.
    pending: VecDeque<usize>,
}

pub(super) async fn run(run: &'static Run, traffic: Traffic) {
    let (ledger, era) = (&Ledger::new(run, traffic), run.clients.era.get());
    let joins = stream::iter(0..traffic.readers).map(async |number| {
        let socket = Socket::in_room(run, NAMESPACE, &ledger.room(number)).await;
        Some((number, socket.ok()?.pid))
    });
    let sessions: Vec<_> = joins.buffered(SIMULTANEOUS_JOINS).collect().await;
    let room_count = traffic.readers.max(traffic.batch_events);
    for _ in 0..traffic.batches {
        let rooms = |number| vec![ledger.room(number % room_count)];
        ledger.post(NAMESPACE, ledger.new_batch(), rooms).await;
    }
    let users = sessions.into_iter().flatten().map(|(number, pid)| {
        let events = (number..ledger.event_count()).step_by(room_count);
        User {
            run,
            era,
            auth: json!({ "pid": pid }),
            pending: events.filter(|it| ledger.is_accepted(*it)).collect(),
        }
    });
    resume_all(run, ledger, traffic, users.collect()).await;
    ledger.close();
}

async fn resume_all(run: &Run, ledger: &Ledger, traffic: Traffic, mut users: Vec<User>) {
    // The last node is a gateway, if there is one.
    let mut nodes = run.cluster.nodes();
    let Some(node) = (if one_in(3) { pick(&nodes) } else { nodes.pop() }) else {
        return;
    };
    let (host, name, count) = (node.host.get(), &node.name, users.len());
    let missed = users.iter().map(|it| it.pending.len()).sum::<usize>() * traffic.publish_bytes();
    note(format!(
        "{count} clients resume at {name}, and have missed {missed} bytes"
    ));
    let (began, before) = (clock::now(), bandwidth::received_bytes(host));
    let (steps, was_alone) = (run.steps_begun.get(), run.steps_under_way.get() == 1);
    let resumes = users.iter_mut().map(async |user| {
        while user.resume(ledger, host).await.is_err() {
            sleep(random_ms(500..1_500)).await;
        }
    });
    if timeout(WAIT_MAX, join_all(resumes)).await.is_err() {
        needs_fault(
            run,
            "resumes",
            format!("the resumes at {name} have not finished"),
        );
    }
    // A member also receives the entries that it lags by.
    let is_alone = was_alone && run.steps_begun.get() == steps && run.has_only_load.get();
    if is_alone && !node.is_member() {
        reached("traffic of resumes checked");
        let background = BACKGROUND_BYTES_PER_MS * (clock::now() - began).as_millis() as usize;
        let received = bandwidth::received_bytes(host) - before;
        if received > AMPLIFICATION_MAX * missed + RESUME_BYTES * count + background {
            needs_fault(
                run,
                "resumes",
                format!("{name} received {received} bytes to replay {missed}"),
            );
        }
    }
}

impl User {
    /// Reads the pending events. An error means that the client must try again.
    async fn resume(&mut self, ledger: &Ledger, host: IpAddr) -> Result<(), Failure> {
        let run = self.run;
        let is_balanced = run
            .cluster
            .running()
            .iter()
            .any(|it| it.host.get() == host && !it.is_hidden.get());
        let host = is_balanced.then_some(host);
        let mut socket = Socket::connect(run, host, NAMESPACE, self.auth.clone()).await?;
        if self.era != run.clients.era.get() {
            self.pending.clear();
        } else if socket.pid != self.auth["pid"] {
            self.pending.clear();
            if run.cluster.setup.retention != Retention::Short {
                fail(
                    "P5 or P6",
                    format!("a client of a load was not recovered with {}", self.auth),
                );
            }
        }
        while let Some(&due) = self.pending.front() {
            let packet = socket.next('2').await?;
            let Some(number) = ledger.received(&packet) else {
                continue;
            };
            self.auth["offset"] = packet.data[3].clone();
            if ledger.is_accepted(number) && self.pending.pop_front() != Some(number) {
                fail(
                    "P4",
                    format!("a client of a load received event {number} instead of {due}"),
                );
            }
        }
        socket.leave().await;
        Ok(())
    }
}
