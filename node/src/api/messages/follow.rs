//! Converts the items of a follow stream to protobuf.

use roomcast_proto::api::followed::{Gap, Logged, Mark, What as Item};
use roomcast_proto::api::lifecycle::Kind;
use roomcast_proto::api::{self, Lifecycle};
use roomcast_state::{LifecycleKind, LifecycleRecord, Source};

use super::event::{event_of, text};
use crate::socketio::{Followed, LoggedEvent, What};

/// Converts one item of the stream.
pub(crate) fn followed((followed, source): (Followed, Source)) -> api::Followed {
    api::Followed {
        offset: followed.offset.to_string(),
        last: followed.last,
        what: Some(match followed.what {
            What::Event(event) => Item::Event(logged(event, &source)),
            What::Lifecycle(record) => Item::Lifecycle(lifecycle(&record)),
            What::Gap => Item::Gap(Gap {}),
            What::Mark => Item::Mark(Mark {}),
        }),
    }
}

fn logged(event: LoggedEvent, source: &Source) -> Logged {
    let names = |names: &[std::sync::Arc<str>]| names.iter().map(ToString::to_string).collect();
    Logged {
        rooms: names(&event.rooms),
        except: names(&event.except),
        event: Some(event_of(&event.event, event.attachments)),
        at: event.wall_ms,
        origin: source.origin().to_owned(),
        sender: source.sender(),
    }
}

fn lifecycle(record: &LifecycleRecord) -> Lifecycle {
    let (mut room, mut reason) = (String::new(), String::new());
    let kind = match &record.kind {
        LifecycleKind::Connected => Kind::Connected,
        LifecycleKind::Joined { room: joined } => {
            room = joined.to_string();
            Kind::Joined
        }
        LifecycleKind::Left { room: left } => {
            room = left.to_string();
            Kind::Left
        }
        LifecycleKind::Away => Kind::Away,
        LifecycleKind::Back => Kind::Back,
        LifecycleKind::Disconnected { reason: why } => {
            reason = why.to_string();
            Kind::Disconnected
        }
        LifecycleKind::Expired => Kind::Expired,
        LifecycleKind::Updated => Kind::Updated,
    };
    Lifecycle {
        kind: kind.into(),
        socket: record.socket.to_string(),
        identity: record.identity.as_deref().map(str::to_owned),
        data: text(&record.data),
        room,
        reason,
    }
}
