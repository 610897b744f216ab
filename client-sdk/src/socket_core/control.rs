//! Handles the node's own events, which are meant for the client rather than the application.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use serde::Deserialize;
use serde_json::Value;

use crate::socket_core::first_rooms::Grant;
use crate::socket_core::state::{Phase, SocketCore, State};
use crate::state::DisconnectReason;

impl SocketCore {
    /// Takes the rooms that the session was in at every resume since the previous call.
    pub(crate) fn take_resumed_rooms(&self) -> Option<BTreeSet<String>> {
        self.lock().resumed_rooms.take()
    }

    /// Records a join, which can be newer than the list of the last resume.
    pub(crate) fn note_joined(&self, rooms: Vec<String>) {
        if let Some(resumed) = &mut self.lock().resumed_rooms {
            resumed.extend(rooms);
        }
    }

    /// Whether the node has announced the session on this connection, and no resume lacked `room`.
    pub(crate) fn is_still_in(&self, room: &str) -> bool {
        let state = self.lock();
        let is_listed = state
            .resumed_rooms
            .as_ref()
            .is_none_or(|rooms| rooms.contains(room));
        state.phase == Phase::Connected && state.has_meta && is_listed
    }

    /// Estimates the server's time in Unix seconds, because the local clock can be wrong.
    pub(crate) fn server_time_s(&self) -> f64 {
        local_time_s() + self.lock().clock_skew_s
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
            // metadata. The API can publish the name too, but does not know the pid.
            "roomcast:session" if body["pid"].as_str() == state.resume.pid() => {
                state.has_meta = args.len() > 1;
                let is_loss = body["reason"] == "limit" || body["reason"] == "dropped";
                let offset = args.get(1).and_then(|meta| meta["resume"].as_str());
                state.loss_offset = offset.filter(|_| is_loss).map(str::to_owned);
                if let Ok(rooms) = BTreeSet::<String>::deserialize(&body["rooms"]) {
                    if let Some(offset) = body["offset"].as_str() {
                        state.first_rooms.grant = Some(Grant {
                            session: state.resume.session(),
                            rooms,
                            offset: offset.to_owned(),
                        });
                    } else {
                        let resumed = state.resumed_rooms.get_or_insert_with(|| rooms.clone());
                        resumed.retain(|room| rooms.contains(room));
                    }
                }
                if let Some(at) = args.get(1).and_then(|meta| meta["at"].as_f64()) {
                    state.clock_skew_s = at / 1000.0 - local_time_s();
                }
                if let Some(user) = &mut state.user {
                    user.read_session(body);
                }
                self.readable.wake();
            }
            // The API can publish these names too. Only the node's own events have no offset.
            "roomcast:disconnect" | "roomcast:reconnect"
                if state.has_meta && args[args.len() - 1]["offset"].is_string() =>
            {
                return false;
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

fn local_time_s() -> f64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64()
}
