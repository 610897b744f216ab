//! Streams a namespace's events and socket lifecycle records.

use roomcast_proto::api::{FollowRequest, Target};
use roomcast_types::limits;

use super::{Operations, to_refusal};
use crate::api::messages;
use crate::socketio::{Follow, FollowOptions, Refusal};

impl Operations {
    /// Starts following a namespace. The subscription lasts until the [`Follow`] is dropped.
    pub(crate) fn follow(&self, request: FollowRequest) -> Result<Follow, Refusal> {
        let io = self.io(request.namespace)?;
        if !request.events && !request.lifecycle {
            return Err(Refusal::invalid(
                "at least one of events and lifecycle must be true",
            ));
        }
        if request.rooms.len() > limits::FOLLOW_ROOMS_MAX {
            let max = limits::FOLLOW_ROOMS_MAX;
            return Err(Refusal::invalid(format!(
                "rooms must have at most {max} names"
            )));
        }
        io.check_room_names(&request.rooms)?;
        let after = match request.after.as_str() {
            "" => None,
            after => Some(messages::offset("after", after)?),
        };
        let target = Target {
            rooms: request.rooms,
            except: Vec::new(),
            all: request.all,
        };
        let options = FollowOptions {
            rooms: messages::target(Some(target))?.rooms,
            after,
            events: request.events,
            lifecycle: request.lifecycle,
        };
        let follow = io.follow(options).map(Follow::within_pool);
        follow.map_err(|error| to_refusal(&io, error, "the follow request is not valid"))
    }
}
