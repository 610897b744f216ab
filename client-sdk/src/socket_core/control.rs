//! Handles the node's own events, which are meant for the client rather than the application.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::Value;

use crate::socket_core::state::{SocketCore, State};
use crate::state::DisconnectReason;

impl SocketCore {
    /// Takes the rooms that the session was in at its last resume.
    pub(crate) fn take_resumed_rooms(&self) -> Option<BTreeSet<String>> {
        self.lock().resumed_rooms.take()
    }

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
                state.resumed_rooms = serde_json::from_value(body["rooms"].clone()).ok();
                self.readable.wake();
            }
            "roomcast:disconnect" => {
                state.server_reason = match body["reason"].as_str() {
                    Some("taken_over") => DisconnectReason::TakenOver,
                    Some("server_disconnect") | None => DisconnectReason::ServerDisconnect,
                    Some(reason) => DisconnectReason::Excluded(reason.to_owned()),
                };
            }
            // The other reasons have their own close codes.
            "roomcast:reconnect" => {
                if state.has_meta && body["reason"] == "namespace_moving" {
                    state.server_reason = DisconnectReason::NamespaceMoving;
                }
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
