//! Measures a gRPC message before prost decodes it, because prost builds whole lists.
//!
//! The descriptors of the API say which fields are lists, so a new field needs no change here.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use prost::Message as _;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FileDescriptorSet};
use roomcast_proto::socketio::outline::Outline;
use roomcast_types::limits;

/// The request type of each method, by its path.
static METHODS: LazyLock<BTreeMap<String, MessageType>> = LazyLock::new(|| {
    let set = FileDescriptorSet::decode(roomcast_proto::api::FILE_DESCRIPTOR_SET);
    let files = set.expect("the embedded descriptors are valid").file;
    let (mut messages, mut methods) = (Descriptors::new(), BTreeMap::new());
    for file in &files {
        let package = format!(".{}", file.package());
        index(&package, &file.message_type, &mut messages);
    }
    for file in &files {
        for service in &file.service {
            for method in &service.method {
                let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                methods.insert(path, MessageType::new(method.input_type(), &messages));
            }
        }
    }
    methods
});

/// The messages of the API, by their full names.
type Descriptors<'a> = BTreeMap<String, &'a DescriptorProto>;

fn index<'a>(scope: &str, messages: &'a [DescriptorProto], all: &mut Descriptors<'a>) {
    for message in messages {
        let name = format!("{scope}.{}", message.name());
        index(&name, &message.nested_type, all);
        all.insert(name, message);
    }
}

/// The fields of a message, by number.
#[derive(Debug)]
pub(crate) struct MessageType(BTreeMap<u32, MessageField>);

#[derive(Debug)]
struct MessageField {
    is_list: bool,
    content: FieldContent,
}

#[derive(Debug)]
enum FieldContent {
    Message(MessageType),
    Text,
    Number,
}

impl MessageType {
    /// Returns the request type of the method with this path, if the API has one.
    pub(crate) fn of_method(path: &str) -> Option<&'static Self> {
        METHODS.get(path)
    }

    /// No request contains its own type, so the recursion ends.
    fn new(name: &str, all: &Descriptors<'_>) -> Self {
        let fields = all[name].field.iter().map(|field| {
            let content = match field.r#type() {
                Type::Message => FieldContent::Message(Self::new(field.type_name(), all)),
                Type::String | Type::Bytes => FieldContent::Text,
                _ => FieldContent::Number,
            };
            let is_list = field.label() == Label::Repeated;
            (field.number() as u32, MessageField { is_list, content })
        });
        Self(fields.collect())
    }

    /// Checks encoded messages of this type, and returns the items of their lists.
    pub(crate) fn check<'a>(
        &self,
        messages: impl IntoIterator<Item = &'a [u8]>,
    ) -> Result<usize, String> {
        let mut outline = Outline::default();
        for message in messages {
            // prost decodes a field that overruns its message before it notices that.
            let measured = self.measure(message, &mut outline);
            measured.ok_or("the message is not valid protobuf")?;
        }
        super::check(outline, limits::REQUEST_ITEMS_MAX)
    }

    fn measure(&self, mut rest: &[u8], outline: &mut Outline) -> Option<()> {
        while !rest.is_empty() {
            let (number, wire_type) = decode_key(&mut rest).ok()?;
            let field = self.0.get(&number);
            let count = usize::from(field.is_some_and(|field| field.is_list));
            if wire_type != WireType::LengthDelimited {
                outline.values += count;
                skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()?;
                continue;
            }
            let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
            let bytes = rest.split_off(..length)?;
            match field.map(|field| &field.content) {
                Some(FieldContent::Message(inner)) => {
                    outline.objects += count;
                    inner.measure(bytes, outline)?;
                }
                // Each packed number ends with a byte below 128.
                Some(FieldContent::Number) => {
                    outline.values += bytes.iter().filter(|byte| **byte < 128).count();
                }
                Some(FieldContent::Text) | None => outline.values += count,
            }
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use roomcast_proto::api::{self, from_backend};

    use super::*;

    const BATCH: &str = "/roomcast.v1.Api/PublishBatch";

    fn from_backend(message: from_backend::Message) -> Result<usize, String> {
        let message = Some(message);
        let encoded = api::FromBackend { message }.encode_to_vec();
        let kind = MessageType::of_method("/roomcast.v1.Backend/Serve").unwrap();
        kind.check([&encoded[..]])
    }

    #[test]
    fn the_lists_of_all_levels_count_and_payloads_do_not() {
        let publish = api::PublishRequest {
            target: Some(api::Target {
                rooms: vec!["a".into(); 3],
                except: vec![String::new(); 2],
                all: false,
            }),
            event: Some(api::Event {
                name: "e".into(),
                args: "\n\0".repeat(100),
                attachments: vec![b"\n\0\n\0"[..].into()],
            }),
            ..Default::default()
        };
        let publishes = vec![publish; 2];
        let batch = api::PublishBatchRequest { publishes }.encode_to_vec();
        let kind = MessageType::of_method(BATCH).unwrap();
        assert_eq!(kind.check([&batch[..]]), Ok(2 * (16 + 6)));
        assert_eq!(kind.check([&batch[..]; 3]), Ok(6 * (16 + 6)));

        let packets = vec![api::Packet {
            attachment_lengths: vec![0, 300, u32::MAX],
            ..Default::default()
        }];
        let packets = from_backend::Message::Packets(api::Packets { route: 1, packets });
        assert_eq!(from_backend(packets), Ok(16 + 3));
    }

    #[test]
    fn a_field_that_overruns_its_message_cannot_hide_a_list() {
        let rooms = b"\n\0".repeat(50);
        let batch = [&[0x0a, 2, 0x12, rooms.len() as u8][..], &rooms].concat();
        let kind = MessageType::of_method(BATCH).unwrap();
        assert!(kind.check([&batch[..]]).is_err());
    }

    #[test]
    fn the_largest_hello_fits() {
        let names = |count| vec![String::new(); count];
        let registrations = limits::BACKEND_REGISTRATIONS_MAX;
        let registration = api::Registration {
            events: names(limits::BACKEND_EVENTS_MAX),
            reserved_rooms: names(limits::BACKEND_EVENTS_MAX),
            more_namespaces: names(limits::BACKEND_NAMESPACES_MAX / registrations),
            ..Default::default()
        };
        let hello = api::Hello {
            namespaces: vec![registration; registrations],
            ..Default::default()
        };
        from_backend(from_backend::Message::Hello(hello)).unwrap();
    }

    #[test]
    fn an_object_counts_for_at_least_its_memory() {
        for bytes in [
            size_of::<api::PublishRequest>(),
            size_of::<api::Operation>(),
            size_of::<api::Packet>(),
            size_of::<api::Registration>(),
        ] {
            assert!(bytes <= limits::OBJECT_ITEMS * limits::REQUEST_ITEM_BYTES);
        }
    }
}
