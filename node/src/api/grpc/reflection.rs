//! The standard reflection service, with which tools such as `grpcurl` need no protobuf files.

use axum::Router;
use roomcast_platform::limiter::table;
use roomcast_types::limits;
use tokio_util::sync::CancellationToken;
use tonic_reflection::server::Builder;

use super::open_calls::bounded;

const V1: &str = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
/// Python's library and older tools use only this version.
const V1_ALPHA: &str = "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo";
const VALID: &str = "the embedded descriptors are valid";

/// Returns the routes of the reflection service. Its streams end when `stop` is cancelled.
pub(crate) fn router(stop: &CancellationToken) -> Router {
    let builder = || {
        Builder::configure()
            .register_encoded_file_descriptor_set(roomcast_proto::api::FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let v1 = builder().build_v1().expect(VALID);
    let v1_alpha = builder().build_v1alpha().expect(VALID);
    let bytes_max = limits::OPEN_CALL_MESSAGE_BYTES_MAX;
    let routes = Router::new()
        .route_service(V1, v1.max_decoding_message_size(bytes_max))
        .route_service(V1_ALPHA, v1_alpha.max_decoding_message_size(bytes_max));
    bounded(routes, &table::REFLECTION_STREAMS, stop)
}
