//! The errors of decoding a peer's input. They quote at most a type digit or a reserved name, so
//! they can be logged without leaking payloads.

/// Why input from a peer cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// A packet with no bytes, not even a type.
    #[error("empty packet")]
    Empty,
    /// Text that is not UTF-8.
    #[error("text is not utf-8")]
    NotUtf8,

    /// Engine.IO: the first byte is not a valid packet type.
    #[error("unknown engine.io packet type {0:#04x}")]
    UnknownEngineType(u8),
    /// Engine.IO: a close, upgrade or noop packet with data.
    #[error("engine.io packet of this type carries no data")]
    UnexpectedData,
    /// Text that is not padded standard base64, where that is required.
    #[error("not padded standard base64")]
    Base64,
    /// Engine.IO: the open packet's JSON does not have the five expected fields.
    #[error("open packet is malformed")]
    OpenPacket,
    /// Engine.IO: a polling payload with more packets than allowed.
    #[error("payload has more than {max} packets")]
    TooManyPackets {
        /// The limit.
        max: usize,
    },

    /// Socket.IO: the first byte is not a valid packet type.
    #[error("unknown socket.io packet type {0:#04x}")]
    UnknownPacketType(u8),
    /// Socket.IO: a binary packet without `<count>-`.
    #[error("attachment count is malformed")]
    AttachmentCount,
    /// Socket.IO: a binary packet that announces more attachments than allowed.
    #[error("more than {max} attachments")]
    TooManyAttachments {
        /// The limit.
        max: usize,
    },
    /// Socket.IO: a namespace without leading slash, or with a comma or control character.
    #[error("namespace is malformed")]
    Namespace,
    /// Socket.IO: a namespace longer than allowed.
    #[error("namespace is longer than {max} bytes")]
    NamespaceTooLong {
        /// The limit, in bytes.
        max: usize,
    },
    /// Socket.IO: an ack id that does not fit 64 bits.
    #[error("ack id is too large")]
    IdOverflow,
    /// Socket.IO: an ACK without an id.
    #[error("ack without an id")]
    IdMissing,
    /// Socket.IO: an id on a packet that cannot have one.
    #[error("packet of this type has no id")]
    IdUnexpected,
    /// Socket.IO: an EVENT or ACK without a payload.
    #[error("payload is missing")]
    PayloadMissing,
    /// Socket.IO: a DISCONNECT with a payload.
    #[error("packet of this type has no payload")]
    PayloadUnexpected,
    /// Socket.IO: a payload of the wrong JSON type for the packet.
    #[error("payload is not {expected}")]
    PayloadKind {
        /// The required JSON type.
        expected: &'static str,
    },
    /// Malformed JSON, or trailing data after it.
    #[error("malformed json at line {line}, column {column}")]
    Json {
        /// Line within the JSON text, from 1.
        line: usize,
        /// Column within that line, from 1.
        column: usize,
    },
    /// JSON nested deeper than allowed.
    #[error("json is nested deeper than {max}")]
    TooDeep {
        /// The limit, in levels of arrays and objects.
        max: usize,
    },
    /// Socket.IO: an event whose first element is neither a string nor a number.
    #[error("event name is not a string or a number")]
    EventName,
    /// Socket.IO: a reserved event name.
    #[error("event name {0} is reserved")]
    ReservedEventName(&'static str),
    /// An array with more elements than an event may have.
    #[error("more than {max} arguments")]
    TooManyArguments {
        /// The limit.
        max: usize,
    },
    /// Socket.IO: a text packet while an earlier packet is still waiting for attachments.
    #[error("text packet while attachments are due")]
    TextAmidAttachments,
    /// Socket.IO: a binary message that no packet announced.
    #[error("binary message without a packet that announced it")]
    BinaryUnexpected,
    /// Socket.IO: a placeholder for an attachment that does not exist.
    #[error("placeholder without its attachment")]
    Placeholder,

    /// Socket.IO over msgpack: a text message.
    #[error("text message where packets are binary")]
    TextUnexpected,
    /// msgpack that is truncated, has trailing bytes or is invalid.
    #[error("malformed msgpack at byte {at}")]
    Msgpack {
        /// The byte offset in the message.
        at: usize,
    },
    /// msgpack without a JSON equivalent: a map key that is neither a string nor an integer.
    #[error("msgpack value without a json form")]
    MsgpackValue,
    /// Socket.IO over msgpack: a field of the packet's map is missing, duplicated or of the wrong
    /// type. Engine.IO 3: the length before a packet is malformed.
    #[error("packet field {0} is missing or malformed")]
    PacketField(&'static str),

    /// An offset that is not the canonical `<epoch>.<index>.<op>`.
    #[error("offset is malformed")]
    Offset,
}
