//! Requests entries and snapshots from another member, in place of this node's damaged ones.

use std::time::Duration;

use roomcast_proto::peer as pb;
use roomcast_proto::peer::peer_client::PeerClient;
use roomcast_types::ids::NodeId;
use tonic::Status;
use tonic::transport::Channel;

use crate::convert::{entry_from_wire, log_id_to_wire, snapshot_meta_from_wire};
use crate::local::LocalNode;
use crate::peers::{connect_lazily, peer_client};
use crate::settings::{BACKFILL_TIMEOUT, READ_TIMEOUT};
use crate::storage::group_files::GroupFiles;
use crate::storage::log_store::{to_log_id, to_record};
use crate::storage::snapshot::SnapshotFile;

/// A member that may have intact copies.
pub(super) struct Source<'a> {
    local: &'a LocalNode,
    pub(super) node: NodeId,
    client: PeerClient<Channel>,
}

/// The result of [`Source::copy_entries`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Copied {
    /// At least the first entry has a substitute now.
    Some,
    /// The member has no copy of the first entry.
    None { leads: bool },
}

impl<'a> Source<'a> {
    /// Returns `None` if the address is invalid.
    pub(super) fn new(local: &'a LocalNode, node: NodeId, address: &str) -> Option<Self> {
        let client = peer_client(connect_lazily(address, &local.peers.tls)?);
        Some(Self {
            local,
            node,
            client,
        })
    }

    /// Fetches one page of substitutes, starting with a damaged entry.
    pub(super) async fn copy_entries(
        &self,
        files: &GroupFiles,
        from: u64,
    ) -> Result<Copied, Status> {
        let (log, peers) = (&files.log.log, &self.local.peers);
        let all = self.local.group_files.get().into_iter().flatten();
        let used: usize = all.map(|files| files.log.log.substitute_bytes()).sum();
        if used > peers.memory.reads.capacity() / 2 {
            return Err(Status::resource_exhausted(
                "the damaged entries do not fit in memory, so a snapshot must replace them",
            ));
        }
        let anchor = log.next_known(from);
        let anchor = anchor.ok_or_else(|| Status::aborted("the entry was truncated"))?;
        let request = pb::CopyEntriesRequest {
            header: Some(peers.header(self.node)),
            group: files.id,
            from,
            anchor: Some(log_id_to_wire(&to_log_id(anchor))),
            settled_next: log.marks().settled_next(),
        };
        let response = within(READ_TIMEOUT, self.client.clone().copy_entries(request)).await?;
        let pb::CopyEntriesResponse { entries, leads } = response.into_inner();
        let mut records = Vec::new();
        for (index, entry) in (from..=anchor.index).zip(entries) {
            let record = to_record(entry_from_wire(entry)?);
            let is_other = index == anchor.index && record.id != anchor;
            if is_other || record.id.index != index || record.id.term > anchor.term {
                return Err(Status::data_loss("the entries contradict this node's log"));
            }
            records.push(record);
        }
        if records.is_empty() {
            return Ok(Copied::None { leads });
        }
        log.substitute(anchor, records);
        Ok(Copied::Some)
    }

    /// Fetches a snapshot that includes an entry into a temporary file, if the member has one.
    pub(super) async fn copy_snapshot(
        &self,
        files: &GroupFiles,
        index: u64,
    ) -> Result<Option<SnapshotFile>, Status> {
        let request = pb::CopySnapshotRequest {
            header: Some(self.local.peers.header(self.node)),
            group: files.id,
            index,
        };
        let chunks = within(BACKFILL_TIMEOUT, self.client.clone().copy_snapshot(request)).await?;
        let mut chunks = chunks.into_inner();
        let Some(first) = within(BACKFILL_TIMEOUT, chunks.message()).await? else {
            return Ok(None);
        };
        let meta = snapshot_meta_from_wire(first.meta.unwrap_or_default())?;
        if meta.last_log_id.is_none_or(|id| id.index < index) {
            return Err(Status::data_loss("the snapshot is older than requested"));
        }
        let (writes, snapshots) = (&self.local.writes, files.snapshots.clone());
        let mut writer = writes
            .run(move || {
                snapshots
                    .empty_damaged()
                    .and_then(|()| snapshots.begin(meta))
            })
            .await?;
        let mut next = Some(first.data);
        while let Some(data) = next {
            writer = writes
                .run(move || writer.write(&data).map(|()| writer))
                .await?;
            next = within(BACKFILL_TIMEOUT, chunks.message())
                .await?
                .map(|chunk| chunk.data);
        }
        let file = writes.run(move || writer.finish()).await?;
        match file.state_checksum == first.checksum {
            true => Ok(Some(file)),
            false => Err(Status::data_loss("the snapshot has a wrong checksum")),
        }
    }
}

async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let late = |_| Status::deadline_exceeded("the request timed out");
    tokio::time::timeout(limit, call).await.map_err(late)?
}
