//! Lets external services, called *backends*, serve namespaces.
//!
//! - `backends`: starts and drains this node's backend tasks.
//! - `hub`: the shared state.
//! - `service`: the gRPC service to which backends connect.
//! - `assignment`: who serves a namespace according to the document.
//! - `reassign`: applies a new document to backends and sockets.
//! - `access`: keeps a backend within the namespaces of its token.
//! - `description`: validates a backend's `Hello`.
//! - `pattern_map`: looks up namespaces among many names and few patterns.
//! - `registry`: the cluster's backends, and the choice of one for a socket.
//! - `announce`: publishes this node's backends to the other nodes.
//! - `discovery`: subscribes to the other nodes' backends.
//! - `handler`: turns Socket.IO handler calls into calls to a backend.
//! - `binding`: binds sockets to backends.
//! - `acks`: acknowledges a client's event with a backend's reply.
//! - `channels`: the channels between one backend and this node's sockets.
//! - `forward`: passes a client's packets through its channel.
//! - `routes`: carries a local backend's packets to the sockets' nodes.
//! - `call`: makes one call to a backend.
//! - `executor`: runs a backend's operations.
//! - `backend_events`: events between the backends of a namespace.
//! - `codec`: measures and decodes the stream's messages.
//! - `convert`: conversions to and from the stream's messages.
//! - `call_table`: the open calls of one stream.
//! - `budget`: the bytes that may wait in one direction of a stream.
//! - `stream`: the stream of a local backend.
//! - `tunnel`: carries calls to a backend on another node.
//! - `peer_service`: the receiving end of other nodes' tunnels and subscriptions.
//! - `webhook`: the alternative for applications that can only serve HTTP.
//!
//! Each backend holds one gRPC stream to the API port of any node. The node that owns a socket
//! binds it to one backend. It calls a local backend directly, and a remote one through a tunnel.

mod access;
mod acks;
mod announce;
mod assignment;
mod backend_events;
mod backends;
mod binding;
mod budget;
mod call;
mod call_table;
mod channels;
mod codec;
mod convert;
mod description;
mod discovery;
mod executor;
mod forward;
mod handler;
mod hub;
mod pattern_map;
mod peer_service;
mod reassign;
mod registry;
mod routes;
mod service;
mod stream;
mod tunnel;
pub(crate) mod webhook;

pub(crate) use assignment::Assignment;
pub(crate) use backends::Backends;
pub(crate) use handler::{BackendHandler, Routed};
pub(crate) use hub::HubSettings;
pub(crate) use service::BackendDoor;
