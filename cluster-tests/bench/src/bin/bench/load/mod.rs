//! The workloads and other servers of the benchmarks. The generator itself is `roomcast_load`.
//!
//! - `api`: gRPC and HTTP publishers.
//! - `nats`: a NATS JetStream cluster and client.
//! - `paced`: a single paced publisher.
//! - `peers`: other Socket.IO servers.
//! - `publishers`: many publishers that wait for acknowledgements.
//! - `room`: sockets that count deliveries.

pub(crate) mod api;
pub(crate) mod nats;
pub(crate) mod paced;
pub(crate) mod peers;
pub(crate) mod publishers;
pub(crate) mod room;
