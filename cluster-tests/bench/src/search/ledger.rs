//! Remembers a sample of the acknowledged events, and looks for them after the restart.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_cluster_tests::offset::Offset;
use roomcast_load::packet::field;
use tokio::time::sleep;

use super::client::{Http, Payload, START_BYTES};
use super::site::{Check, Site};

/// The size of the sample, and the number of the newest events that are kept in addition.
const SAMPLED_MAX: usize = 40;
const NEWEST_MAX: usize = 20;
/// The reference deployment keeps all events of a customer up to a quarter of `retention_bytes`.
const RETAINED_BYTES: u64 = 16 << 20;
/// Above the number of operations in an entry of the Raft log.
const LAST_OP: u32 = 1 << 20;
const READ_WITHIN: Duration = Duration::from_secs(20);
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// A stored event. Its name is unique.
#[derive(Clone)]
pub(super) struct Published {
    pub(super) namespace: String,
    pub(super) room: String,
    pub(super) event: String,
    pub(super) payload: Arc<Payload>,
}

#[derive(Default)]
struct Entries {
    count: usize,
    sampled: Vec<(Published, Offset)>,
    newest: VecDeque<(Published, Offset)>,
    /// At least the bytes that were published in each namespace.
    offered: HashMap<String, u64>,
}

#[derive(Default)]
pub(super) struct Ledger(Mutex<Entries>);

/// What a page of history says about an event.
#[derive(Debug, PartialEq)]
pub(super) enum Fate {
    Intact,
    Changed,
    /// The event is missing, and the page reports a gap.
    Dropped,
    Lost,
}

impl Published {
    /// `page` starts at the event's offset.
    pub(super) fn fate(&self, page: &str) -> Fate {
        if field(page, "event") != Some(self.event.as_str()) {
            let has_gap = page.contains("\"complete\":false");
            return if has_gap { Fate::Dropped } else { Fate::Lost };
        }
        let follows = |name: &str, value: &str| {
            let rest = page.split_once(name).map(|(_, rest)| rest);
            rest.is_some_and(|rest| rest.starts_with(value))
        };
        let has_args = follows("\"args\":", &format!("[{}]", self.payload.json));
        match has_args && follows("\"attachments\":", &self.payload.attachments()) {
            true => Fate::Intact,
            false => Fate::Changed,
        }
    }
}

impl Ledger {
    /// Counts a request against a namespace's retention.
    pub(super) fn offer(&self, namespace: String, bytes: u64) {
        *self.0.lock().offered.entry(namespace).or_default() += bytes;
    }

    pub(super) fn add(&self, published: Published, offset: Offset) {
        let mut entries = self.0.lock();
        entries.newest.push_back((published, offset));
        if entries.newest.len() > NEWEST_MAX
            && let Some(older) = entries.newest.pop_front()
        {
            // Reservoir sampling gives each older event the same chance.
            entries.count += 1;
            match rand::random_range(0..entries.count) {
                _ if entries.count <= SAMPLED_MAX => entries.sampled.push(older),
                place @ ..SAMPLED_MAX => entries.sampled[place] = older,
                _ => {}
            }
        }
    }

    /// Reads each event at one of the nodes. Returns the number of intact ones. `may_evict` says
    /// that the plan has lowered a retention limit.
    pub(super) async fn verify(&self, site: &Site, may_evict: bool) -> usize {
        let entries = std::mem::take(&mut *self.0.lock());
        let mut connections = Vec::from_iter(site.apis.iter().map(|_| None));
        let mut intact = 0;
        for (number, (event, offset)) in entries.sampled.iter().chain(&entries.newest).enumerate() {
            let node = number % connections.len();
            let mut error = "no response".to_owned();
            let reading = async {
                loop {
                    match read(site, (node, &mut connections[node]), event, *offset).await {
                        Ok(page) => return page,
                        Err(failure) => error = failure.to_string(),
                    }
                    sleep(RETRY_AFTER).await;
                }
            };
            let offered = entries.offered.get(&event.namespace).copied();
            let may_drop = may_evict || offered > Some(RETAINED_BYTES);
            let page = site.clock.within(READ_WITHIN, reading).await;
            let problem = match page.as_ref().map(|page| event.fate(page)) {
                Some(Fate::Intact) => {
                    intact += 1;
                    continue;
                }
                Some(Fate::Dropped) if may_drop => continue,
                Some(Fate::Dropped) => "was dropped although retention covers it",
                Some(Fate::Changed) => "has changed",
                Some(Fate::Lost) => "is missing without a gap",
                None => "cannot be read",
            };
            let shown = String::from_iter(page.unwrap_or(error).chars().take(START_BYTES));
            let (name, namespace, node) = (&event.event, &event.namespace, node + 1);
            let text = format!("event {name} at {offset} in {namespace} {problem} on node {node}");
            site.report(Check::Durability, false, &format!("{text} ({shown})"));
            break;
        }
        intact
    }
}

/// Reads the first event of the room from `offset` on.
async fn read(
    site: &Site,
    (node, connection): (usize, &mut Option<Http>),
    event: &Published,
    offset: Offset,
) -> io::Result<String> {
    let (index, op) = match offset.op.checked_sub(1) {
        Some(op) => (offset.index, op),
        None => (offset.index - 1, LAST_OP),
    };
    let after = Offset {
        index,
        op,
        ..offset
    };
    let (namespace, room) = (&event.namespace, &event.room);
    let target = format!("/v1/history?namespace={namespace}&room={room}&after={after}&limit=1");
    let mut http = match connection.take() {
        Some(http) => http,
        None => Http::to_api(&site.dialer(), site.apis[node]).await?,
    };
    let (status, page) = http.fetch(&target, None, usize::MAX).await?;
    *connection = Some(http);
    match status {
        200 => Ok(page),
        _ => Err(io::Error::other(page)),
    }
}
