//! Wires up the handlers that the document selects: backends, webhooks and the built-in handler.

use std::sync::Arc;

use roomcast_cluster::Cluster;
use roomcast_platform::edge;
use roomcast_platform::memory::Memory;
use roomcast_platform::shutdown::Tasks;

use super::demo::Demo;
use crate::backend::webhook::{self, Webhooks};
use crate::backend::{Backends, HubSettings};
use crate::config::{Document, LiveDocument, Mode, ServeConfig};
use crate::pubsub::{Authorizer, Pubsub};
use crate::socketio::{Namespaces, SharedHandler};

/// Starts serving backends. Returns them, and the namespaces of the `application` together with
/// those of the document.
pub(super) fn start(
    config: &ServeConfig,
    cluster: &Arc<Cluster>,
    memory: &Arc<Memory>,
    live: LiveDocument,
    authorizer: Authorizer,
    application: Option<Namespaces>,
    tasks: &Tasks,
) -> (Backends, Namespaces) {
    let settings = HubSettings {
        config: config.backends.clone(),
        webhooks: Webhooks::new(config, live.clone(), memory),
        live,
        builtin: builtin(config, authorizer),
        terminates_tls: config.tls.client_port.is_some(),
    };
    let backends = Backends::start(Arc::clone(cluster), settings, tasks);
    // In development without application namespaces, the built-in handler serves them all.
    let opens_all = config.mode == Mode::Development
        && (application.is_none() || edge::tuned("builtin_beside_application", 0) == 1);
    let namespaces = backends.open(application.unwrap_or_default(), opens_all);
    (backends, namespaces)
}

/// Checks that this node could call the document's webhooks. Blocks.
pub(super) fn check(config: &ServeConfig, document: &Document) -> Result<(), String> {
    webhook::check(config, document)
}

fn builtin(config: &ServeConfig, authorizer: Authorizer) -> SharedHandler {
    let rates = (&config.rates).into();
    match config.mode {
        Mode::Production => Arc::new(Pubsub::for_production(authorizer).limited(rates)),
        Mode::Development => Arc::new(Demo {
            node: config.identity.node_id,
            process: std::process::id(),
            pubsub: Pubsub::default().with_authorizer(authorizer).limited(rates),
        }),
    }
}
