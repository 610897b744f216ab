//! Streams a backup of a running cluster from any of its nodes.
//!
//! The stream is paced by its reader and by the node's bulk rate limit. The sender holds one page
//! of events at a time, and the encoded state of one group, as a snapshot does.
//!
//! The state is never older than the backup command, because the node first sends an entry through
//! each group's log.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::Stream;
use roomcast_cluster::{Cluster, PinnedEvents};
use roomcast_platform::edge;
use roomcast_proto::backup as pb;
use roomcast_state::StateView;
use roomcast_types::ids::GroupId;
use roomcast_types::limits;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;

use super::events;
use super::file::{Encoder, Part, new_header};

/// Starts a backup of everything that was acknowledged before this call.
///
/// # Errors
/// A human-readable reason why a backup is not possible now.
pub(crate) async fn stream(
    cluster: &Arc<Cluster>,
) -> Result<impl Stream<Item = io::Result<Bytes>> + Send + use<>, String> {
    let held = cluster.pin_events().await?;
    let (parts, receiver) = mpsc::channel(limits::BACKUP_PARTS_QUEUED_MAX);
    let sender = Sender {
        cluster: Arc::clone(cluster),
        encoder: Encoder::default(),
        parts,
    };
    edge::spawn(sender.run(held));
    Ok(ReceiverStream::new(receiver).map(Ok))
}

struct Sender {
    cluster: Arc<Cluster>,
    encoder: Encoder,
    parts: mpsc::Sender<Bytes>,
}

/// The reason why a backup was aborted.
enum Aborted {
    /// The client disconnected or stopped reading.
    Reader,
    /// This node failed, for the given human-readable reason.
    Node(String),
}

impl Sender {
    async fn run(mut self, held: PinnedEvents) {
        let node = self.cluster.consensus().node_id();
        tracing::info!(node, "backup started");
        match self.send_all(&held).await {
            Ok(()) => tracing::info!(node, "backup complete"),
            Err(Aborted::Reader) => {
                tracing::warn!(node, "backup aborted: the client stopped reading")
            }
            Err(Aborted::Node(reason)) => {
                tracing::warn!(node, reason, "backup failed");
                // If the client has disconnected, it does not need the reason.
                self.send(&Part::Failed(reason)).await.ok();
            }
        }
    }

    async fn send_all(&mut self, held: &PinnedEvents) -> Result<(), Aborted> {
        self.send(&Part::Header(self.header(&held.views))).await?;
        for (group, view) in (0..).zip(&held.views) {
            self.send_state(view).await?;
            self.send_events(group, view).await?;
            let end = pb::GroupEnd { lacking: 0 };
            self.send(&Part::GroupEnd(end)).await?;
        }
        self.send(&Part::End).await
    }

    fn header(&self, views: &[StateView]) -> pb::Header {
        let consensus = self.cluster.consensus();
        let (cluster_id, node_id) = (consensus.cluster_id(), consensus.node_id());
        pb::Header {
            groups: views.iter().map(events::summary).collect(),
            ..new_header(self.cluster.entropy(), cluster_id, node_id)
        }
    }

    async fn send_state(&mut self, view: &StateView) -> Result<(), Aborted> {
        let view = view.clone();
        let mut state = blocking(move || view.without_document().encode()).await?;
        while !state.is_empty() {
            let piece = state.split_to(state.len().min(limits::BACKUP_PAGE_BYTES));
            self.send(&Part::State(piece)).await?;
        }
        Ok(())
    }

    async fn send_events(&mut self, group: GroupId, view: &StateView) -> Result<(), Aborted> {
        let needed = view.clone();
        let needed = blocking(move || needed.needed_entries()).await?;
        let mut rest = needed.as_slice();
        if let Some(last) = rest.last()
            && !self.cluster.groups()[group as usize]
                .history
                .reaches(*last)
                .await
        {
            return Err(Aborted::Node(format!("group {group} has stopped")));
        }
        while !rest.is_empty() {
            let consensus = self.cluster.consensus();
            let page = consensus.read_first(group, rest, limits::BACKUP_PAGE_BYTES);
            let page = page.await.map_err(|error| unreadable(group, &error))?;
            rest = &rest[page.len()..];
            let view = view.clone();
            let entries = blocking(move || events::replayable(&view, page)).await?;
            let entries = entries.map_err(|error| unreadable(group, &error))?;
            for page in events::pages(entries) {
                self.send(&Part::Entries(page)).await?;
            }
        }
        Ok(())
    }

    async fn send(&mut self, part: &Part) -> Result<(), Aborted> {
        let bytes = self.encoder.encode(part);
        let len = bytes.len();
        self.cluster.consensus().peers().bulk.take(len).await;
        let sent = timeout(limits::BACKUP_STALL_TIMEOUT, self.parts.send(bytes));
        match sent.await {
            Ok(Ok(())) => {
                roomcast_platform::metrics::transfer_sent_bytes("backup").increment(len as u64);
                Ok(())
            }
            Ok(Err(_)) | Err(_) => Err(Aborted::Reader),
        }
    }
}

fn unreadable(group: GroupId, error: &dyn std::error::Error) -> Aborted {
    Aborted::Node(format!(
        "cannot read an event of group {group} from this or any other node: {error}"
    ))
}

/// Runs slow work on the blocking thread pool.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Aborted> {
    let done = edge::spawn_blocking(work).await;
    done.map_err(|error| Aborted::Node(error.to_string()))
}
