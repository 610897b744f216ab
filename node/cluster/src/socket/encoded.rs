//! Encodes an event once per variant, so that all sockets of the node share the bytes.

use std::sync::Arc;

use roomcast_engine::{Frames, SessionHandle};
use roomcast_proto::engineio::Messages;
use roomcast_proto::offset::ResumeOffset;
use roomcast_proto::socketio::{Parser, v2};
use roomcast_state::{Event, Numbering};

use super::meta::MetaView;
use super::payloads::{Additions, EventEncoder, LoggedPayloads, Variants};

/// The lazily built encodings of one logged event.
#[derive(Debug)]
pub(crate) struct Encoded<'a> {
    event: &'a Event,
    pub(crate) numbering: Numbering,
    payloads: &'a LoggedPayloads,
    encoder: EventEncoder,
    stamped: Option<Arc<Frames>>,
    plain: Option<Arc<Frames>>,
    /// The other encodings, by view, recovery and ack id. Each socket has its own sequence of ack
    /// ids.
    variants: Variants<(Option<MetaView>, bool, Option<u32>)>,
}

impl<'a> Encoded<'a> {
    pub(crate) fn new(
        event: &'a Event,
        numbering: Numbering,
        parser: Parser,
        payloads: &'a LoggedPayloads,
    ) -> Self {
        Self {
            event,
            numbering,
            payloads,
            encoder: EventEncoder::new(parser),
            stamped: None,
            plain: None,
            variants: Variants::new(),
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
            let at = self.numbering.offset(self.event.position);
            let additions = Additions {
                offset: recoverable.then(|| at.to_string()),
                ..Additions::default()
            };
            let logged = Some((self.payloads, self.numbering.log_id()));
            self.encoder.frames(self.event, logged, &additions)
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
        self.variant(Some(view), recoverable && ack_id.is_none(), ack_id)
    }

    /// The frames of an ack request with this ack id. They carry no offset, because an unmodified
    /// Socket.IO client would pass it to the handler as an argument.
    pub(crate) fn ack_request(&mut self, ack_id: u32) -> Arc<Frames> {
        self.variant(None, false, Some(ack_id))
    }

    /// The frames for one socket's replay of a join.
    pub(crate) fn for_join(
        &mut self,
        meta: Option<String>,
        stamp: Option<ResumeOffset>,
    ) -> Arc<Frames> {
        let additions = Additions {
            meta,
            offset: stamp.map(|at| at.to_string()),
            ack_id: None,
        };
        let logged = Some((self.payloads, self.numbering.log_id()));
        self.encoder.frames(self.event, logged, &additions)
    }

    fn variant(
        &mut self,
        view: Option<MetaView>,
        is_stamped: bool,
        ack_id: Option<u32>,
    ) -> Arc<Frames> {
        let (event, at) = (self.event, self.numbering.offset(self.event.position));
        let variant = (view, is_stamped, ack_id);
        self.variants.get_or_build(variant, |(view, ..)| {
            let additions = Additions {
                meta: view.as_ref().map(|view| match ack_id {
                    None => view.stored(event, at),
                    Some(_) => view.request(event, at),
                }),
                offset: is_stamped.then(|| at.to_string()),
                ack_id,
            };
            let logged = Some((self.payloads, self.numbering.log_id()));
            self.encoder.frames(event, logged, &additions)
        })
    }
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
    use std::sync::LazyLock;

    use roomcast_types::ids::Position;

    use super::*;
    use crate::testing::event;

    /// These events are small, so they leave nothing in the shared payloads.
    fn encoded(event: &Event, parser: Parser) -> Encoded<'_> {
        static PAYLOADS: LazyLock<LoggedPayloads> = LazyLock::new(LoggedPayloads::default);
        Encoded::new(event, crate::testing::numbering(35), parser, &PAYLOADS)
    }

    fn text(frames: &Frames) -> &str {
        std::str::from_utf8(frames.packets().0).unwrap()
    }

    #[test]
    fn all_sockets_of_an_encoding_share_the_same_bytes() {
        let event = event(Position::new(36, 1), &[], &[]);
        let mut encoded = encoded(&event, Parser::Json);
        let (stamped, plain) = (encoded.frames(true), encoded.frames(false));
        assert_eq!(text(&stamped), r#"42["e","z.10.1"]"#);
        assert_eq!(text(&plain), r#"42["e"]"#);
        assert!(Arc::ptr_eq(&stamped, &encoded.frames(true)));
        assert!(Arc::ptr_eq(&plain, &encoded.frames(false)));
    }

    #[test]
    fn an_event_that_requests_an_ack_has_no_offset_and_is_shared_by_ack_id() {
        let event = event(Position::new(36, 1), &[], &[]);
        let mut encoded = encoded(&event, Parser::Json);
        let (first, other) = (encoded.ack_request(0), encoded.ack_request(7));
        assert_eq!((text(&first), text(&other)), (r#"420["e"]"#, r#"427["e"]"#));
        assert!(Arc::ptr_eq(&first, &encoded.ack_request(0)));
    }

    #[test]
    fn metadata_precedes_the_offset_and_is_encoded_once_per_variant() {
        let mut event = event(Position::new(36, 1), &["a"], &[]);
        event.wall_ms = 9;
        let mut encoded = encoded(&event, Parser::Json);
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
        let frames = encoded(&event, Parser::Json).frames(true);
        let expected = r#"451-["e",{"_placeholder":true,"num":0},"z.10.1"]"#;
        assert_eq!(text(&frames), expected);
        assert_eq!(frames.packets().1, event.attachments);
    }

    #[test]
    fn with_msgpack_an_event_is_one_binary_message() {
        let mut event = event(Position::new(36, 1), &[], &[]);
        event.event = bytes::Bytes::from_static(br#"["e",{"_placeholder":true,"num":0}]"#);
        event.attachments = vec![bytes::Bytes::from_static(b"\x00\xff")];
        let mut encoded = encoded(&event, Parser::Msgpack);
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
        let mut encoded = encoded(&event, Parser::Msgpack);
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
            let attachment = vec![7; [1, 3_000][mutator.below(2)]];
            event.attachments = vec![attachment.into(); mutator.below(3)];
            let binary: usize = event.attachments.iter().map(bytes::Bytes::len).sum();
            for parser in [Parser::Json, Parser::Msgpack] {
                let payloads = LoggedPayloads::default();
                let frames = Encoded::new(&event, crate::testing::numbering(35), parser, &payloads)
                    .frames(mutator.one_in(2));
                assert!(frames.len() < 200 + binary + 10 * event.event.len());
            }
            true
        });
    }
}
