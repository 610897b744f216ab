//! The clients and other servers of the benchmarks. The generator itself is `roomcast_load`.
//!
//! - `api`: gRPC and HTTP publishers.
//! - `nats`: a NATS JetStream cluster and client.
//! - `paced`: a single paced publisher.
//! - `peers`: other Socket.IO servers.
//! - `publishers`: many publishers that wait for acknowledgements.
//! - `retry`: the delays before a reconnect.
//! - `room`: sockets that count deliveries.
//! - `session`: a socket that recovers its session.
//! - `users`: the users of the reference deployment.

pub(crate) mod api;
pub(crate) mod nats;
pub(crate) mod paced;
pub(crate) mod peers;
pub(crate) mod publishers;
pub(crate) mod retry;
pub(crate) mod room;
pub(crate) mod session;
pub(crate) mod users;
