//! The loads and the other servers of the benchmarks. Their Socket.IO client is in `roomcast_load`.
//!
//! - `api`: the client of the HTTP API.
//! - `api_publishers`: gRPC and HTTP publishers.
//! - `failure`: the name of a failure in a report.
//! - `nats`: a NATS JetStream cluster and client.
//! - `paced`: a single paced publisher.
//! - `peers`: other Socket.IO servers.
//! - `publishers`: many publishers that wait for acknowledgements.
//! - `retry`: the delays before a reconnect.
//! - `room`: sockets that count deliveries.
//! - `session`: a socket that recovers its session.
//! - `users`: the users of the reference deployment.

pub(crate) mod api;
pub(crate) mod api_publishers;
pub(crate) mod failure;
pub(crate) mod nats;
pub(crate) mod paced;
pub(crate) mod peers;
pub(crate) mod publishers;
pub(crate) mod retry;
pub(crate) mod room;
pub(crate) mod session;
pub(crate) mod users;
