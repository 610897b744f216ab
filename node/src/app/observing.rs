//! Wires up the optional trace export and the Socket.IO Admin UI.

use std::io;
use std::sync::Arc;

use roomcast_platform::shutdown::Tasks;
use roomcast_platform::traces::TraceExporter;

use super::Node;
use crate::api::http::ApiAuth;
use crate::config::ServeConfig;
use crate::diagnostics::admin_ui::AdminUi;
use crate::socketio::Namespaces;

/// Starts exporting traces, if a collector is configured.
pub(super) fn trace(config: &ServeConfig, tasks: &Tasks) -> io::Result<()> {
    let ca_file = config.tls.outgoing_ca_file.as_deref();
    if let Some(exporter) = TraceExporter::from_env(ca_file, config.identity.node_id)? {
        tasks.spawn(tasks.token().run_until_cancelled_owned(exporter.run()));
    }
    Ok(())
}

/// Adds the Admin UI namespace, which accepts the same tokens as the admin commands. An application
/// namespace with the same name takes precedence.
pub(super) fn open_admin_ui(
    config: &ServeConfig,
    node: &Node,
    namespaces: Namespaces,
    auth: ApiAuth,
) -> Namespaces {
    let Some(namespace) = config.observing.admin_ui.clone() else {
        return namespaces;
    };
    if namespaces.serves_by_name(&namespace) {
        tracing::error!(
            namespace,
            "admin-ui is disabled: the application already serves this namespace"
        );
        return namespaces;
    }
    let grants = move |token: &str, scope| auth.grants(token, scope);
    namespaces.open(
        namespace,
        AdminUi::new(Arc::clone(&node.diagnostics), grants),
    )
}
