//! Deletes published events (see `node/state/src/group/moderation.rs`).

use std::sync::Arc;

use roomcast_proto::command::DeleteEvent;
use roomcast_proto::command::op::Kind;
use roomcast_proto::offset::Offset;
use roomcast_state::Feature;

use crate::socketio::io::Io;
use crate::socketio::operation::{Operation, OperationError};
use crate::socketio::rooms::join_replay::command_offset;

impl Io {
    /// Removes an event of this namespace from history and from all replays. Clients that have
    /// already received the event are not notified.
    ///
    /// Returns false if the namespace retains no event at this offset. A repeated call returns true
    /// until the event would have left retention.
    ///
    /// # Errors
    /// The usual errors of an operation. `Unavailable` while the cluster is below feature level 6.
    pub async fn delete_event(&self, offset: Offset) -> Result<bool, OperationError> {
        self.require_feature(Feature::UntrustedUsers)?;
        // An operator needs these lines to repeat deletions after a restore.
        tracing::info!(namespace = ?self.namespace, %offset, "deleting an event");
        let delete = Kind::DeleteEvent(DeleteEvent {
            namespace: self.namespace.to_string(),
            offset: Some(command_offset(offset)),
        });
        let group = Arc::clone(self.cluster.group_of(&self.namespace));
        match Operation::new(group, None, delete).await {
            Ok(_) => Ok(true),
            Err(OperationError::Gone) => Ok(false),
            Err(error) => Err(error),
        }
    }
}
