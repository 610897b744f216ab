//! Whose event is being handled: a refusal, wherever it is made, is noted under its client's name.
//! Every event pays for this, so it costs no memory of its own.

use std::sync::Arc;

use crate::adapter::LocalSocket;
use roomcast_base::denials;

/// Bytes of an event's name that are kept.
const NAME_BYTES: usize = 47;

/// A socket, and the event that it has sent.
#[derive(Debug, Clone)]
pub(super) struct Asker {
    socket: Arc<LocalSocket>,
    name: [u8; NAME_BYTES],
    name_bytes: u8,
}

tokio::task_local! {
    static ASKER: Asker;
}

impl Asker {
    pub(super) fn new(socket: &Arc<LocalSocket>, event: &str) -> Self {
        let mut length = event.len().min(NAME_BYTES);
        while !event.is_char_boundary(length) {
            length -= 1;
        }
        let mut name = [0; NAME_BYTES];
        name[..length].copy_from_slice(&event.as_bytes()[..length]);
        Self {
            socket: Arc::clone(socket),
            name,
            name_bytes: length as u8,
        }
    }
}

/// Handles an event.
pub(super) fn handling<F: Future>(asker: Asker, handling: F) -> impl Future<Output = F::Output> {
    ASKER.scope(asker, handling)
}

/// Whose event this task handles.
pub(super) fn present() -> Option<Asker> {
    ASKER.try_with(Asker::clone).ok()
}

/// Goes on for the same client in a task that handles no event.
pub(super) fn on_behalf<T>(asker: Option<Asker>, then: impl FnOnce() -> T) -> T {
    match asker {
        Some(asker) => ASKER.sync_scope(asker, then),
        None => then(),
    }
}

impl From<&Asker> for denials::Asker {
    fn from(asker: &Asker) -> Self {
        let Asker { socket, name, .. } = asker;
        let name = std::str::from_utf8(&name[..usize::from(asker.name_bytes)]);
        let name = name.ok().filter(|name| !name.is_empty());
        Self {
            namespace: Some(socket.namespace.to_string()),
            identity: socket.identity.as_deref().map(str::to_owned),
            socket: Some(socket.id.to_string()),
            event: name.map(str::to_owned),
        }
    }
}
