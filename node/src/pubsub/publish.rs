//! The `publish` event. Only a valid and permitted publish is charged to the rate and room limits.

use futures_util::future::BoxFuture;
use roomcast_platform::edge::is_planted;
use roomcast_state::AFTER_KEYS_MAX;

use super::reply::{error_ack, ok_offset, ok_with, reject, reply};
use super::request::Publish;
use super::room_limit::PendingRooms;
use super::{Pubsub, checks};
use crate::auth::policy::Grants;
use crate::socketio::{Ack, AckTiming, Completed, Event, EventClass, Socket};

impl Pubsub {
    /// Handles a publish. If it has to wait for the room limit, returns the rest of the work.
    pub(super) fn publish<'a>(
        &'a self,
        grants: Option<&Grants>,
        socket: &'a Socket,
        event: Event,
        ack: Option<Ack>,
    ) -> Option<BoxFuture<'a, ()>> {
        let permitted = Publish::read(event).and_then(|publish| {
            publish.check_limits(socket)?;
            checks::check_publish(grants, socket, &publish)?;
            Ok(publish)
        });
        match permitted.map(|publish| (self.floods.rate(socket, publish.class), publish)) {
            Err(refusal) => reject(socket, ack, refusal),
            Ok((Some(rate_limited), _)) => reply(ack, Ok(rate_limited)),
            // An unlogged event creates no room.
            Ok((None, publish)) if publish.class != EventClass::Logged => {
                send(socket, publish, ack, None)
            }
            Ok((None, publish)) => {
                let rooms = publish.target.rooms.names();
                match self.floods.admit_rooms_at_once(socket, rooms) {
                    Some(pending) => send(socket, publish, ack, pending),
                    None => return Some(Box::pin(self.publish_near_limit(socket, publish, ack))),
                }
            }
        }
        None
    }

    async fn publish_near_limit(&self, socket: &Socket, publish: Publish, ack: Option<Ack>) {
        let admitted = self
            .floods
            .admit_rooms(socket, publish.target.rooms.names())
            .await;
        let grants = self.grants(socket);
        match checks::check_publish(grants.as_deref(), socket, &publish).and(admitted) {
            Ok(pending) => send(socket, publish, ack, pending),
            Err(refusal) => reject(socket, ack, refusal),
        }
    }
}

fn send(socket: &Socket, publish: Publish, ack: Option<Ack>, pending: PendingRooms) {
    let key = publish
        .key
        .filter(|_| !is_planted("idempotency-key-ignored"));
    // Only this acknowledgement offers `after_keys`. A backend that handles `publish` ignores it.
    let offers_order = key.is_some() && socket.local.meta.is_some();
    let broadcast = socket.while_connected(publish.target).key(key).by_client();
    match broadcast.emit_as(publish.class, publish.event, publish.attachments) {
        Ok(Some(logged)) => {
            let logged = logged.after_keys(publish.after_keys);
            logged.send_ack(ack, AckTiming::Immediate, move |result| {
                drop(pending);
                match result {
                    Ok(done) if offers_order => ok_with_order(&done),
                    Ok(done) => ok_offset(&done.offset, done.is_duplicate),
                    Err(refusal) => error_ack(&refusal),
                }
            });
        }
        Ok(None) if ack.is_none() => {}
        Ok(None) => reply(ack, Ok(ok_offset(&socket.delivered_entry_end(), false))),
        Err(error) => reply(ack, Err(error.into())),
    }
}

fn ok_with_order(done: &Completed) -> String {
    let offer = format_args!(r#","after_keys_max":{AFTER_KEYS_MAX}"#);
    ok_with(&done.offset, done.is_duplicate, offer)
}
