//! Encodes an event once per variant, so that all sockets of the node share the bytes.

use std::collections::BTreeMap;
use std::sync::Arc;

use roomcast_engine::{Frames, SessionHandle};
use roomcast_proto::engineio::Messages;
use roomcast_proto::offset::{Offset, ResumeOffset};
use roomcast_proto::socketio::{Outgoing, Parser, v2};
use roomcast_state::{Event, ReplayPoint};

use super::meta::MetaView;
use crate::replica::offset;

/// The lazily built encodings of one logged event.
#[derive(Debug)]
pub(crate) struct Encoded<'a> {
    event: &'a Event,
    pub(crate) epoch: u64,
    parser: Parser,
    stamped: Option<Arc<Frames>>,
    plain: Option<Arc<Frames>>,
    /// The encodings of an ack request, by ack id. Each socket has its own sequence of ack ids.
    ack_request: BTreeMap<u32, Arc<Frames>>,
    /// The encodings with metadata, by view, recovery and ack id.
    with_meta: BTreeMap<(MetaView, bool, Option<u32>), Arc<Frames>>,
}

impl<'a> Encoded<'a> {
    pub(crate) fn new(event: &'a Event, epoch: u64, parser: Parser) -> Self {
        Self {
            event,
            epoch,
            parser,
            stamped: None,
            plain: None,
            ack_request: BTreeMap::new(),
            with_meta: BTreeMap::new(),
        }
    }

    /// The frames for a socket with or without recovery.
    pub(crate) fn frames(&mut self, recoverable: bool) -> Arc<Frames> {
        let slot = if recoverable {
            &mut self.stamped
        } else {
            &mut self.plain
        };
        slot.get_or_insert_with(|| {
            let position = recoverable.then_some(self.event.position);
            let offset = position.map(|at| offset(self.epoch, at));
            event_frames(self.event, &self.event.event, offset, None, self.parser)
        })
        .clone()
    }

    /// The frames for a socket that receives metadata.
    pub(crate) fn with_meta(
        &mut self,
        view: MetaView,
        recoverable: bool,
        ack_id: Option<u32>,
    ) -> Arc<Frames> {
        let (event, at) = (self.event, offset(self.epoch, self.event.position));
        let is_stamped = recoverable && ack_id.is_none();
        let frames = self.with_meta.entry((view, is_stamped, ack_id));
        let frames = frames.or_insert_with_key(|(view, ..)| {
            let data = match ack_id {
                None => view.append(event, at),
                Some(_) => view.append_request(event, at),
            };
            event_frames(event, &data, is_stamped.then_some(at), ack_id, self.parser)
        });
        Arc::clone(frames)
    }

    /// The frames of an ack request with this ack id. They carry no offset, because an unmodified
    /// Socket.IO client would pass it to the handler as an argument.
    pub(crate) fn ack_request(&mut self, ack_id: u32) -> Arc<Frames> {
        let frames = self.ack_request.entry(ack_id);
        frames
            .or_insert_with(|| {
                event_frames(
                    self.event,
                    &self.event.event,
                    None::<Offset>,
                    Some(ack_id),
                    self.parser,
                )
            })
            .clone()
    }
}

/// Converts a point within a join replay to the offset that clients see.
pub(crate) fn replayed_offset(
    epoch: u64,
    ReplayPoint { join, event }: ReplayPoint,
) -> ResumeOffset {
    ResumeOffset {
        offset: offset(epoch, join),
        replayed: Some((event.index, event.op)),
    }
}

/// Builds the frames of an event. `data` is its JSON array, with or without metadata.
pub(crate) fn event_frames(
    event: &Event,
    data: &[u8],
    offset: Option<impl ToString>,
    ack_id: Option<u32>,
    parser: Parser,
) -> Arc<Frames> {
    let offset = offset.map(|offset| offset.to_string());
    Frames::of(parser.event(&Outgoing {
        namespace: &event.namespace,
        data,
        offset: offset.as_deref(),
        id: ack_id.map(u64::from),
        attachments: &event.attachments,
    }))
}

/// Builds the frames of a CONNECT or CONNECT_ERROR in the Socket.IO version of the client.
pub fn connect_response(session: &SessionHandle, messages: Messages) -> Arc<Frames> {
    match session.sid().is_eio3() {
        true => Frames::text(v2::response(messages.text)),
        false => Frames::of(messages),
    }
}

#[cfg(test)]
mod tests {
    use roomcast_types::ids::Position;

    use super::*;
    use crate::testing::event;

    fn text(frames: &Frames) -> &str {
        std::str::from_utf8(frames.packets().0).unwrap()
    }

    #[test]
    fn all_sockets_of_an_encoding_share_the_same_bytes() {
        let event = event(Position::new(36, 1), &[], &[]);
        let mut encoded = Encoded::new(&event, 35, Parser::Json);
        let (stamped, plain) = (encoded.frames(true), encoded.frames(false));
        assert_eq!(text(&stamped), r#"42["e","z.10.1"]"#);
        assert_eq!(text(&plain), r#"42["e"]"#);
        assert!(Arc::ptr_eq(&stamped, &encoded.frames(true)));
        assert!(Arc::ptr_eq(&plain, &encoded.frames(false)));
    }

    #[test]
    fn an_event_that_requests_an_ack_has_no_offset_and_is_shared_by_ack_id() {
        let event = event(Position::new(36, 1), &[], &[]);
        let mut encoded = Encoded::new(&event, 35, Parser::Json);
        let (first, other) = (encoded.ack_request(0), encoded.ack_request(7));
        assert_eq!((text(&first), text(&other)), (r#"420["e"]"#, r#"427["e"]"#));
        assert!(Arc::ptr_eq(&first, &encoded.ack_request(0)));
    }

    #[test]
    fn metadata_precedes_the_offset_and_is_encoded_once_per_variant() {
        let mut event = event(Position::new(36, 1), &["a"], &[]);
        event.wall_ms = 9;
        let mut encoded = Encoded::new(&event, 35, Parser::Json);
        let meta = r#"{"offset":"z.10.1","at":9,"rooms":["a"],"origin":"server"}"#;
        let unstored =
            r#"{"offset":"z.10.1","stored":false,"at":9,"rooms":["a"],"origin":"server"}"#;
        for (recoverable, ack_id, expected) in [
            (true, None, format!(r#"42["e",{meta},"z.10.1"]"#)),
            (false, None, format!(r#"42["e",{meta}]"#)),
            (true, Some(7), format!(r#"427["e",{unstored}]"#)),
        ] {
            let mut frames = || encoded.with_meta(MetaView::default(), recoverable, ack_id);
            assert_eq!(text(&frames()), expected);
            assert!(Arc::ptr_eq(&frames(), &frames()));
        }
    }

    #[test]
    fn attachments_follow_the_event_untouched() {
        let mut event = event(Position::new(36, 1), &[], &[]);
        event.event = bytes::Bytes::from_static(br#"["e",{"_placeholder":true,"num":0}]"#);
        event.attachments = vec![bytes::Bytes::from_static(b"\x00\xff")];
        let frames = Encoded::new(&event, 35, Parser::Json).frames(true);
        let expected = r#"451-["e",{"_placeholder":true,"num":0},"z.10.1"]"#;
        assert_eq!(text(&frames), expected);
        assert_eq!(frames.packets().1, event.attachments);
    }

    #[test]
    fn with_msgpack_an_event_is_one_binary_message() {
        let mut event = event(Position::new(36, 1), &[], &[]);
        event.event = bytes::Bytes::from_static(br#"["e",{"_placeholder":true,"num":0}]"#);
        event.attachments = vec![bytes::Bytes::from_static(b"\x00\xff")];
        let mut encoded = Encoded::new(&event, 35, Parser::Msgpack);
        let frames = encoded.frames(true);
        let head = b"\x83\xa4type\x02\xa3nsp\xa1/\xa4data\x93\xa1e\xc4\x02\x00\xff\xa6z.10.1";
        assert_eq!(text(&frames), "");
        assert_eq!(frames.packets().1, [head[..].to_vec()]);
        assert!(Arc::ptr_eq(&frames, &encoded.frames(true)));
    }

    #[test]
    fn with_msgpack_the_timestamp_is_an_integer() {
        let mut event = event(Position::new(36, 1), &[], &[]);
        event.wall_ms = 1_800_000_000_001;
        let mut encoded = Encoded::new(&event, 35, Parser::Msgpack);
        let frames = encoded.with_meta(MetaView::default(), false, None);
        let field = [&b"\xa2at\xcf"[..], &event.wall_ms.to_be_bytes()].concat();
        let message = &frames.packets().1[0];
        assert!(message.windows(field.len()).any(|bytes| bytes == field));
    }

    /// The payloads in entries, backups and relayed events are not checked again before delivery.
    #[test]
    fn fuzz_event_payloads() {
        let valid = r#"["e\u00e9\n",-1.5e3,[true,null],{"a":{"_placeholder":true,"num":0}}]"#;
        roomcast_types::fuzz::run(2000, |mutator| {
            let mut event = event(Position::new(36, 1), &[], &[]);
            event.event = match mutator.one_in(3) {
                true => mutator.bytes(valid.as_bytes()).into(),
                false => mutator.text(valid).into(),
            };
            event.attachments = vec!["a".into(); mutator.below(3)];
            for parser in [Parser::Json, Parser::Msgpack] {
                let frames = Encoded::new(&event, 35, parser).frames(mutator.one_in(2));
                assert!(frames.len() < 200 + 10 * event.event.len());
            }
            true
        });
    }
}
