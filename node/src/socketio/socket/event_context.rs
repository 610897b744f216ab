//! A task-local that names the socket and event being handled.
//!
//! It lets an error be attributed to its client wherever the error is created. Every event sets it,
//! so it does not allocate.

use std::sync::Arc;

use roomcast_cluster::LocalSocket;
use roomcast_platform::denials;

/// The number of bytes of an event name that are stored.
const NAME_BYTES: usize = 46;

/// A socket and the name of the event that it sent.
#[derive(Debug, Clone)]
pub(crate) struct EventContext {
    socket: Arc<LocalSocket>,
    name: [u8; NAME_BYTES],
    name_bytes: u8,
    /// Whether the client sent the name as a JSON number.
    pub(crate) is_numeric: bool,
}

tokio::task_local! {
    static CURRENT: EventContext;
}

impl EventContext {
    pub(crate) fn new(socket: &Arc<LocalSocket>, event: &str) -> Self {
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
            is_numeric: false,
        }
    }
}

/// Runs a future with `context` as the current event.
pub(crate) fn scope<F: Future>(
    context: EventContext,
    future: F,
) -> impl Future<Output = F::Output> {
    CURRENT.scope(context, future)
}

/// Returns the event that this task is handling.
pub(crate) fn current() -> Option<EventContext> {
    CURRENT.try_with(EventContext::clone).ok()
}

/// Whether the name of the event that this task is handling is a JSON number.
pub(crate) fn has_numeric_name() -> bool {
    CURRENT.try_with(|event| event.is_numeric).unwrap_or(false)
}

/// Runs a closure with `context` as the current event, in a task that is not handling one.
pub(crate) fn run_with<T>(context: Option<EventContext>, then: impl FnOnce() -> T) -> T {
    match context {
        Some(context) => CURRENT.sync_scope(context, then),
        None => then(),
    }
}

impl From<&EventContext> for denials::DeniedCaller {
    fn from(context: &EventContext) -> Self {
        let EventContext { socket, name, .. } = context;
        let name = std::str::from_utf8(&name[..usize::from(context.name_bytes)]);
        let name = name.ok().filter(|name| !name.is_empty());
        Self {
            namespace: Some(socket.namespace.to_string()),
            identity: socket.identity.as_deref().map(str::to_owned),
            socket: Some(socket.id.to_string()),
            event: name.map(str::to_owned),
        }
    }
}
