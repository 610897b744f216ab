//! Sends entries and snapshots to a damaged member. This node may be waiting for its own repair.

use std::sync::Weak;

use futures_util::{StreamExt, stream};
use roomcast_platform::metrics;
use roomcast_proto::peer as pb;
use roomcast_types::ids::GroupId;
use roomcast_wal::EntryId;
use tonic::Status;

use crate::convert::{check_counter, entry_to_wire, snapshot_meta_to_wire};
use crate::local::LocalNode;
use crate::peers::CopyStream;
use crate::settings::SNAPSHOT_CHUNK_BYTES;
use crate::storage::blocking::blocking;
use crate::storage::group_files::GroupFiles;
use crate::storage::log_store::from_log_id;

fn files(local: &LocalNode, id: GroupId) -> Result<&GroupFiles, Status> {
    let files = local.group_files.get();
    let files = files.ok_or_else(|| Status::unavailable("starting"))?;
    let unknown = || Status::invalid_argument(format!("there is no group {id}"));
    files.get(id as usize).ok_or_else(unknown)
}

/// Returns one page of the entries that are certainly those of the sender's log.
pub(crate) async fn entries(
    local: &LocalNode,
    request: pb::CopyEntriesRequest,
) -> Result<pb::CopyEntriesResponse, Status> {
    let store = &files(local, request.group)?.log;
    let pb::LogId { term, index, .. } = request.anchor.unwrap_or_default();
    let anchor = EntryId {
        term,
        index: check_counter(index)?,
    };
    // A new leader can replace entries during the read. It cannot replace settled ones.
    let settled_next = store.log.marks().settled_next().min(request.settled_next);
    let hole = store.log.first_hole(request.from).unwrap_or(u64::MAX);
    let page = store
        .read_intact(request.from, hole.min(anchor.index + 1))
        .await;
    let page = page.map_err(|error| Status::internal(error.to_string()))?;
    let certain = page.iter().take_while(|entry| {
        let id = from_log_id(&entry.log_id);
        id.index < settled_next || id.term == anchor.term || store.log.leads_to(id, anchor)
    });
    let group = local.group(request.group);
    Ok(pb::CopyEntriesResponse {
        entries: certain.map(entry_to_wire).collect(),
        leads: group.is_ok_and(|group| group.status().leading && group.has_quorum()),
    })
}

/// Streams a snapshot that includes the requested entry. A running group creates one if necessary.
pub(crate) async fn snapshot(
    local: &LocalNode,
    request: pb::CopySnapshotRequest,
) -> Result<CopyStream, Status> {
    let files = files(local, request.group)?;
    let is_recent = || {
        files
            .snapshot_end()
            .is_some_and(|id| id.index >= request.index)
    };
    if !is_recent() && files.log.log.marks().settled_next() > request.index {
        let group = local
            .loaded
            .lock()
            .get(&request.group)
            .and_then(Weak::upgrade);
        match group {
            Some(group) => {
                let made = group.snapshot().await;
                if made.map_err(|e| Status::unavailable(e.to_string()))? < request.index {
                    return Err(Status::unavailable("the entry is not applied yet"));
                }
            }
            None if super::startup::first_missing(files).is_none() => {
                return Err(Status::unavailable("starting"));
            }
            None => {}
        }
    }
    let Some(file) = is_recent().then(|| files.snapshots.current()).flatten() else {
        return Ok(stream::empty().boxed());
    };
    file.verify_for_peer().await?;
    let peers = local.peers.clone();
    let offsets = (0..file.state_len.max(1)).step_by(SNAPSHOT_CHUNK_BYTES);
    let chunks = stream::iter(offsets).then(move |offset| {
        let (file, peers) = (file.clone(), peers.clone());
        async move {
            let (meta, checksum) = (Some(snapshot_meta_to_wire(&file.meta)), file.state_checksum);
            let data = blocking(move || file.read(offset, SNAPSHOT_CHUNK_BYTES)).await?;
            peers.bulk.take(data.len()).await;
            metrics::transfer_sent_bytes("snapshot").increment(data.len() as u64);
            Ok(pb::CopySnapshotResponse {
                meta,
                checksum,
                data,
            })
        }
    });
    Ok(chunks.boxed())
}
