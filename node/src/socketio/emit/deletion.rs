//! Deletes published events (see `node/state/src/group/moderation.rs`).

use roomcast_proto::command;
use roomcast_proto::offset::Offset;
use serde_json::json;

use super::target::Target;
use crate::socketio::io::Io;
use crate::socketio::operation::OperationError;

/// The name of a deletion's notice. Clients cannot publish it, because its prefix is reserved.
const DELETED: &str = "roomcast:deleted";

/// A notice names at most so many former offsets. A page would have to outlast more restores and
/// splits to know an older one.
const FORMER_OFFSETS_MAX: usize = 16;

impl Io {
    /// Removes an event of this namespace from history and from all replays, and publishes the
    /// notice `roomcast:deleted` to its rooms. An event gets only one notice, so a retry is safe.
    ///
    /// The notice ignores the event's exclusions. A publisher who has excluded its own socket still
    /// shows the event, and the others learn only an offset.
    ///
    /// Returns false if the namespace retains no event at this offset.
    ///
    /// # Errors
    /// The usual errors of an operation.
    pub async fn delete_event(&self, offset: Offset) -> Result<bool, OperationError> {
        let Some((offset, event)) = self.find_event(offset).await? else {
            return Ok(false);
        };
        self.log_deletion(offset);
        if event.is_announced {
            return Ok(true);
        }
        let rooms: Vec<String> = event.rooms.iter().map(ToString::to_string).collect();
        // An event without rooms was published to the whole namespace.
        let target = match rooms.is_empty() {
            true => Target::everyone(),
            false => Target::to(rooms),
        };
        let notice = self.notice_of(offset);
        let publish = self.publish(target).emit_raw(notice, Vec::new());
        let deletion = publish.deleting(command::Offset::of(offset));
        match deletion.await {
            Ok(_) => Ok(true),
            Err(OperationError::Gone) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// A restore or a split changes an event's offset, and clients may know any of its offsets.
    fn notice_of(&self, offset: Offset) -> String {
        let former: Vec<String> = self.group().with_state(|state| {
            let position = state.position_of(offset).into_iter();
            let epochs = position.flat_map(|it| state.epochs_of(it.index));
            let epochs = epochs.filter(|epoch| *epoch != offset.epoch);
            let offsets = epochs.map(|epoch| Offset { epoch, ..offset }.to_string());
            offsets.take(FORMER_OFFSETS_MAX).collect()
        });
        let mut notice = json!({ "offset": offset.to_string() });
        if !former.is_empty() {
            notice["former_offsets"] = former.into();
        }
        json!([DELETED, notice]).to_string()
    }

    /// An operator needs these lines to repeat deletions after a restore.
    fn log_deletion(&self, offset: Offset) {
        tracing::info!(namespace = ?self.namespace, %offset, "deleting an event");
    }
}
