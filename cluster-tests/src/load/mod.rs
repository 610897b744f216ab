//! A lightweight load generator. It uses one thread, builds WebSocket frames by hand and parses no
//! JSON, so that its own cost does not distort the measurement.
//!
//! - `ages`: latency percentiles.
//! - `doors`: gRPC and HTTP publishers.
//! - `nats`: a NATS JetStream cluster and client.
//! - `peers`: other Socket.IO servers.
//! - `procfs`: CPU time and memory of processes.
//! - `publishers`: many publishers that wait for acknowledgements.
//! - `room`: sockets that count deliveries.
//! - `socket`: a minimal Socket.IO connection.
//! - `speaker`: a single paced publisher.

pub mod ages;
pub mod doors;
pub mod nats;
pub mod peers;
pub mod procfs;
pub mod publishers;
pub mod room;
pub mod socket;
pub mod speaker;
