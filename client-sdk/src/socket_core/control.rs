//! Handles the node's own events, which are meant for the client rather than the application.

use std::sync::Arc;

use serde_json::Value;

use crate::socket_core::state::{SocketCore, State};
use crate::state::DisconnectReason;

impl SocketCore {
    /// Returns true if the event was consumed. `args` do not include the offset.
    pub(super) fn on_control_event(
        self: &Arc<Self>,
        state: &mut State,
        name: &str,
        args: &[Value],
    ) -> bool {
        let Some(body) = args.first() else {
            return false;
        };
        match name {
            // CONNECT already had the verdict. This event also shows whether the server appends
            // metadata. Older nodes let clients publish the name, but no client knows the pid.
            "roomcast:session" if body["pid"].as_str() == state.resume.pid() => {
                state.has_meta = args.len() > 1;
                let is_loss = body["reason"] == "limit" || body["reason"] == "dropped";
                let offset = args.get(1).and_then(|meta| meta["resume"].as_str());
                state.loss_offset = offset.filter(|_| is_loss).map(str::to_owned);
            }
            "roomcast:disconnect" if body["reason"] == "taken_over" => {
                state.server_reason = DisconnectReason::TakenOver;
            }
            "roomcast:token_expiring" => {
                let Some(provider) = state.provider.clone() else {
                    return false;
                };
                state.renewal = Some(self.fetch_credentials(provider, Self::on_renewal));
            }
            "presence" => {
                let is_forged = state.has_meta && args[args.len() - 1]["origin"] != "server";
                let diffs = body["room"]
                    .as_str()
                    .and_then(|room| state.presence.get(room));
                return !is_forged && diffs.is_some_and(|diffs| diffs.send(body.clone()).is_ok());
            }
            _ => return false,
        }
        true
    }
}
