//! A lightweight load generator. It uses one thread, builds WebSocket frames by hand and parses no
//! JSON, so that its own cost does not distort the measurement.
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
