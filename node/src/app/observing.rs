//! What else tells of a node, where its operator wants it: traces, and Socket.IO's Admin UI.

use std::io;
use std::sync::Arc;

use super::Node;
use crate::api::http::Gate;
use crate::config::{Mode, ServeConfig};
use crate::diagnostics::admin_ui::AdminUi;
use crate::socketio::Namespaces;
use roomcast_base::shutdown::Tasks;
use roomcast_base::traces;

/// Tells the collector of events from now on, if there is one.
pub(super) fn trace(config: &ServeConfig, tasks: &Tasks) -> io::Result<()> {
    let observing = &config.observing;
    if let Some(endpoint) = &observing.trace_endpoint {
        let telling = traces::start(endpoint, observing.trace_one_in, config.node_id)?;
        tasks.spawn(tasks.token().run_until_cancelled_owned(telling));
    }
    Ok(())
}

/// Whoever may use operators' commands may use the page. A namespace that the application serves
/// stays its own.
pub(super) fn open_admin_ui(
    config: &ServeConfig,
    node: &Node,
    opened: Namespaces,
    gate: Gate,
) -> Namespaces {
    let Some(namespace) = config.observing.admin_ui.clone() else {
        return opened;
    };
    if opened.serves_by_name(&namespace) {
        tracing::error!(
            namespace,
            "admin-ui: the application serves this namespace itself"
        );
        return opened;
    }
    if config.mode == Mode::Production && config.api_tokens.is_none() {
        tracing::warn!(namespace, "admin-ui: nobody gets in without api-token-file");
    }
    let opens = move |token: &str, scope| gate.opens(token, scope);
    opened.open(namespace, AdminUi::new(Arc::clone(&node.insight), opens))
}
