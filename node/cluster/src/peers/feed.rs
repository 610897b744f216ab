//! Streams one group's updates from a replica to a gateway.
//!
//! An entry that concerns the gateway is sent at once. All other entries are covered by marks, so
//! they cost the gateway and this feed at most ten messages a second.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ::metrics::Counter;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use roomcast_platform::edge::{self, is_planted};
use roomcast_platform::{metrics, probe};
use roomcast_proto::peer::follow_effects_response::Step;
use roomcast_proto::peer::{FollowEffectsRequest, FollowEffectsResponse, Piece};
use roomcast_raft::StatusReports;
use roomcast_raft::peers::EffectsStream;
use roomcast_state::thin::{Header, Page, Update};
use roomcast_types::ids::NodeId;
use roomcast_types::limits;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

use crate::group::Group;
use crate::replica::remote::pieces;
use crate::replica::whole::WholeReplica;

/// The interval of marks while only entries for other nodes are applied.
const MARK_EVERY: Duration = Duration::from_millis(100);
/// The interval of marks after the gateway has reported that it waits for entries.
const HASTENED_MARK_EVERY: Duration = Duration::from_millis(2);
/// How long that interval applies.
const HASTENED_FOR: Duration = Duration::from_millis(250);

type Requests = BoxStream<'static, Result<FollowEffectsRequest, Status>>;

/// The stream of one group to one gateway.
struct Feed {
    gateway: NodeId,
    group: Arc<Group>,
    replica: WholeReplica,
    requests: Requests,
    reports: StatusReports,
    /// This node's last applied index.
    applied: watch::Receiver<u64>,
    /// The last entry that must be sent at once.
    urgent: watch::Receiver<u64>,
    /// The gateway has its updates through this entry.
    sent: u64,
    /// The last header that was sent.
    header: Header,
    /// The rest of the current page.
    pieces: VecDeque<Piece>,
    /// When the gateway last got everything; `None` if more is due.
    marked: Option<Instant>,
    hastened_until: Instant,
    sent_bytes: Counter,
}

/// Starts the stream that a gateway's first request asks for.
pub(crate) async fn begin(
    group: &Arc<Group>,
    gateway: NodeId,
    first: &FollowEffectsRequest,
    requests: Requests,
) -> Result<EffectsStream, Status> {
    let (consensus, has) = (&group.history.consensus, first.applied);
    let reports = consensus
        .status_reports(group.id, has, first.has_fallback)
        .await?;
    group.replica.check_served()?;
    let no_replica = || Status::unavailable("this node has no replica of that log");
    let mut feed = Feed {
        replica: group.replica.whole().ok_or_else(no_replica)?,
        gateway,
        group: Arc::clone(group),
        requests,
        applied: reports.applied(),
        reports,
        urgent: group.replica.updates.subscribe(gateway),
        sent: has,
        header: Header::default(),
        pieces: VecDeque::new(),
        marked: None,
        hastened_until: Instant::now(),
        sent_bytes: metrics::follow_sent_bytes(group.id.to_string()),
    };
    match has {
        0 => feed.queue_start().await?,
        _ => drop(feed.updates()?),
    }
    let steps = stream::unfold(Some(feed), |feed| async {
        let mut feed = feed?;
        let step = feed.next().await;
        let rest = step.is_ok().then_some(feed);
        let response = step.map(|step| FollowEffectsResponse { step: Some(step) });
        Some((response, rest))
    });
    Ok(steps.boxed())
}

impl Feed {
    async fn queue_start(&mut self) -> Result<(), Status> {
        let view = self.replica.view();
        self.sent = view.position().index;
        let page = edge::spawn_blocking(move || Page::encode_start(&view)).await;
        let page = page.map_err(|_| stopping())?;
        metrics::transfer_sent_bytes("state").increment(page.len() as u64);
        self.pieces.extend(pieces(page, page_bytes(&self.group)));
        Ok(())
    }

    async fn next(&mut self) -> Result<Step, Status> {
        loop {
            if let Some(standing) = self.reports.due()? {
                return Ok(Step::Standing(standing));
            }
            if let Some(piece) = self.pieces.pop_front() {
                return Ok(Step::Page(piece));
            }
            let urgent = *self.urgent.borrow_and_update();
            let (applied, now) = (*self.applied.borrow_and_update(), Instant::now());
            let pause = match now < self.hastened_until {
                true => HASTENED_MARK_EVERY,
                false => MARK_EVERY,
            };
            let mark_at = self.marked.map(|at| at + pause).filter(|at| *at > now);
            let is_urgent = urgent > self.sent;
            if is_urgent && applied > self.sent || mark_at.is_none() {
                self.queue_page(applied.max(self.sent)).await?;
            }
            if self.pieces.is_empty() {
                self.wait(is_urgent, mark_at).await?;
            }
        }
    }

    fn updates(&self) -> Result<Vec<Arc<Update>>, Status> {
        let updates = self.replica.updates.after(self.gateway, self.sent);
        probe!("updates for a gateway evicted too early", updates.is_none());
        let updates =
            updates.or_else(|| is_planted("gateway-skips-evicted-updates").then(Vec::new));
        updates.ok_or_else(|| Status::data_loss("the gateway's next updates are not retained"))
    }

    /// Queues a page with updates up to the entry `through`, unless there is nothing new.
    async fn queue_page(&mut self, applied: u64) -> Result<(), Status> {
        let (mut updates, mut through) = (self.updates()?, applied);
        if let Some(last) = updates.get(limits::GATEWAY_PAGE_UPDATES_MAX - 1) {
            through = through.min(last.index);
        }
        updates.retain(|update| update.index <= through);
        let needed = updates.iter().filter(|update| update.has_events());
        let needed: Vec<u64> = needed.map(|update| update.index).collect();
        let mut entries = read(&self.group, &needed).await?;
        if let Some(unread) = needed.get(entries.len()) {
            through = unread - 1;
            updates.retain(|update| update.index <= through);
        }
        let replica = &self.replica;
        let header = replica.updates.header(|| replica.view().header());
        let header = header.changes_since(&mut self.header);
        if through == self.sent && header.is_none() {
            return Ok(());
        }
        let mark = replica.read(|state| state.mark(through));
        let page = Page::encode(mark, header, &updates, |index| entries.remove(&index));
        let page = page.ok_or_else(|| Status::data_loss("the Raft log lacks a gateway's event"))?;
        self.sent_bytes.increment(page.len() as u64);
        self.pieces.extend(pieces(page, page_bytes(&self.group)));
        self.sent = through;
        self.marked = (through == applied).then(Instant::now);
        Ok(())
    }

    /// Waits until there may be something to send. Until `mark_at`, an entry for other nodes must
    /// not wake this task.
    async fn wait(&mut self, is_urgent: bool, mark_at: Option<Instant>) -> Result<(), Status> {
        let is_resting = mark_at.is_some();
        let is_open = tokio::select! {
            biased;
            request = self.requests.next() => {
                self.hastened_until = Instant::now() + HASTENED_FOR;
                request.transpose()?.is_some()
            }
            changed = self.urgent.changed(), if !is_urgent => changed.is_ok(),
            changed = self.applied.changed(), if is_urgent || !is_resting => changed.is_ok(),
            () = sleep_until(mark_at.unwrap_or_else(Instant::now)), if is_resting => true,
            is_open = self.reports.wait() => is_open,
        };
        is_open.then_some(()).ok_or_else(stopping)
    }
}

/// Reads the first of these entries, up to the size of one message.
async fn read(group: &Group, indexes: &[u64]) -> Result<BTreeMap<u64, Bytes>, Status> {
    if indexes.is_empty() {
        return Ok(BTreeMap::new());
    }
    let consensus = &group.history.consensus;
    let read = consensus.read_first(group.id, indexes, page_bytes(group));
    let failed = |error| Status::data_loss(format!("cannot read the Raft log: {error}"));
    Ok(read.await.map_err(failed)?.into_iter().collect())
}

fn page_bytes(group: &Group) -> usize {
    group.history.consensus.peers().memory.stream_page_bytes()
}

fn stopping() -> Status {
    Status::unavailable("this node is shutting down, or the gateway has left")
}
