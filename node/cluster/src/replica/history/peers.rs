//! Reads events from other nodes, and for them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt};
use prost::Message;
use roomcast_platform::{edge, metrics};
use roomcast_proto::peer::{EventPage, ReadEventsRequest};
use roomcast_raft::peers::Class;
use roomcast_types::ids::{NodeId, Position};
use roomcast_types::limits::{NODE_ID_MAX, PAGE_BYTES_MAX, PEER_MESSAGE_BYTES_MAX};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::{Code, Status};

use super::{Found, History, Read, UNSIZED_EVENTS, missing};
use crate::replica::remote::{ReadFailure, SILENCE_MAX, Wait};

/// How long a page stays reserved while its reader does not confirm it.
const RECEIPT_MAX: Duration = Duration::from_secs(5);
/// How long one page of whole entries may take, at all members together.
const ENTRIES_MAX: Duration = Duration::from_secs(30);

impl History {
    /// Adds missing events from other nodes. If the page exceeds `bytes_max`, returns its size.
    pub(super) async fn fetch(
        &self,
        read: &Read,
        bytes_max: usize,
        found: &mut Found,
    ) -> Result<Option<usize>, ReadFailure> {
        let mut rest = read.positions.clone();
        rest.retain(|at| !found.contains_key(at));
        let (nodes, mut needs_entries) = (self.consensus.replicas_to_read(self.group), false);
        // A sole replica is asked twice, because the connection to it may just have broken.
        for &node in nodes.iter().cycle().take(nodes.len().max(2)) {
            let status = match self.fetch_from(node, read, &rest, bytes_max).await {
                Ok(page) => {
                    let needed = page.bytes.min(PEER_MESSAGE_BYTES_MAX as u64) as usize;
                    found.extend(rest.into_iter().zip(page.events));
                    return Ok(Some(needed).filter(|needed| *needed > bytes_max));
                }
                Err(status) => status,
            };
            tracing::debug!(group = self.group, node, %status, "a read of events has failed");
            match status.code() {
                Code::ResourceExhausted => return Err(ReadFailure::Overloaded),
                Code::NotFound => needs_entries = true,
                _ => {}
            }
        }
        if needs_entries {
            self.fetch_entries(read, found).await;
        }
        Ok(None)
    }

    async fn fetch_from(
        &self,
        node: NodeId,
        read: &Read,
        positions: &[Position],
        bytes_max: usize,
    ) -> Result<EventPage, Status> {
        let peers = self.consensus.peers();
        let mut client = peers.try_client(node, Class::Read)?;
        let request = ReadEventsRequest {
            header: Some(peers.header(node)),
            group: self.group,
            log_id: read.log_id,
            namespace: read.namespace.to_string(),
            indexes: positions.iter().map(|at| at.index).collect(),
            ops: positions.iter().map(|at| at.op).collect(),
            bytes_max: bytes_max as u64,
            has_deadline: read.wait == Wait::Limited,
        };
        // Dropping the sender ends the stream, which confirms the page.
        let (requests, mut queued) = mpsc::channel(1);
        requests.try_send(request).expect("the channel is new");
        let call = client.read_events(stream::poll_fn(move |context| queued.poll_recv(context)));
        let page = self.receiver.receive(node, SILENCE_MAX, call).await?;
        metrics::read_bytes("peer").increment(page.len() as u64);
        EventPage::decode(page).map_err(|error| Status::data_loss(error.to_string()))
    }

    /// Adds missing events from whole entries. This works even if no single member has all events
    /// of the page, or if the members are still starting.
    async fn fetch_entries(&self, read: &Read, found: &mut Found) {
        let source = |indexes: Vec<u64>| {
            let (consensus, group) = (self.consensus.clone(), self.group);
            let load = async move {
                // A member has already tried its disk. A gateway may have cached the entries.
                let commands = match consensus.is_gateway() {
                    true => consensus
                        .read_first(group, &indexes, PAGE_BYTES_MAX)
                        .await
                        .ok()?,
                    false => consensus.fetch_first(group, &indexes).await,
                };
                let count = Some(commands.len()).filter(|count| *count > 0)?;
                Some((commands.into_iter().collect(), count))
            };
            load.boxed()
        };
        let mut bytes = 0;
        for some in read.positions.chunks(UNSIZED_EVENTS) {
            let (mut rest, left) = (some.to_vec(), PAGE_BYTES_MAX - bytes);
            rest.retain(|at| !found.contains_key(at));
            let loaded = self
                .network
                .load(read, &rest, left, ENTRIES_MAX, &source)
                .await;
            bytes += loaded.values().map(|event| event.op.len()).sum::<usize>();
            found.extend(loaded);
            if bytes > PAGE_BYTES_MAX || !missing(some, found).is_empty() {
                return;
            }
        }
    }

    /// Reads an [`EventPage`] from this node's log. `receipt` ends when the reader has the page.
    pub(crate) async fn respond(
        self: Arc<Self>,
        from: NodeId,
        request: ReadEventsRequest,
        mut receipt: BoxStream<'static, Result<ReadEventsRequest, Status>>,
    ) -> Result<Bytes, Status> {
        let positions = request.indexes.into_iter().zip(request.ops);
        let mut read = Read {
            positions: positions
                .map(|(index, op)| Position::new(index, op))
                .collect(),
            namespace: request.namespace.into(),
            log_id: request.log_id,
            wait: match request.has_deadline {
                true => Wait::Limited,
                false => Wait::Unlimited,
            },
        };
        self.reaches_for_peer(read.last_index()).await?;
        let size = read.cut(&self.replica);
        let size = size.filter(|_| self.replica.numbering().log_id() == read.log_id);
        let size =
            size.ok_or_else(|| Status::unavailable("this node has no replica of that log"))?;
        let (mut page, mut reserved) = (EventPage::default(), None);
        page.bytes = size as u64;
        if page.bytes <= request.bytes_max {
            let pool = &self.consensus.peers().memory.reads;
            let overloaded = |failure: ReadFailure| Status::resource_exhausted(failure.to_string());
            // A stalled gateway must not use up the share of its namespace's other readers.
            let owner = format!("{} for node {from}", read.namespace);
            // Two members would deadlock if each held its own pool and waited for the other's.
            let reserved = reserved.insert(match from <= NODE_ID_MAX {
                true => pool.charge(&owner, read.memory(size)),
                false => self
                    .reserve(&owner, &read, size)
                    .await
                    .map_err(overloaded)?,
            });
            page.events = read.prefix(self.read_local(&read).boxed().await);
            reserved.resize(read.memory(page.encoded_len()));
            if page.events.len() < read.positions.len() {
                return Err(Status::not_found("this node's log lacks an event"));
            }
        }
        // The connection buffers the page until then.
        edge::spawn(async move {
            timeout(RECEIPT_MAX, receipt.next()).await.ok();
            drop(reserved);
        });
        Ok(page.encode_to_vec().into())
    }
}
