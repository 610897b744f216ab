//! The codec of a backend's stream, which measures each message before it decodes it.

use bytes::Buf;
use roomcast_proto::api::{FromBackend, ToBackend};
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder};
use tonic_prost::{ProstDecoder, ProstEncoder};

use crate::api::messages;
use crate::parse_limits::MessageType;
use crate::socketio::Refusal;

/// The path of the service's only method.
pub(super) const SERVE: &str = "/roomcast.v1.Backend/Serve";

#[derive(Debug)]
pub(super) struct BackendCodec;

impl Codec for BackendCodec {
    type Encode = ToBackend;
    type Decode = FromBackend;
    type Encoder = ProstEncoder<ToBackend>;
    type Decoder = Self;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::default()
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Decoder for BackendCodec {
    type Item = FromBackend;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<FromBackend>, Status> {
        let message = buffer.chunk();
        assert_eq!(message.len(), buffer.remaining(), "tonic buffers a message");
        let kind = MessageType::of_method(SERVE).expect("the API has this method");
        let checked = kind.check([message]).map_err(Refusal::invalid);
        checked.map_err(|refusal| messages::refusal_status(&refusal))?;
        ProstDecoder::default().decode(buffer)
    }
}
