//! Changes the cluster's document, and puts it into effect (docs/internals/design.md, "The
//! document"). `config::document` has its syntax.
//!
//! - `messages`: what the command and the nodes send each other.
//! - `limits`: the lowered limits that wait for a confirmation.
//! - `documents`: decrypts and loads each version on this node.
//! - `service`: a member's part in `roomcast apply`.
//! - `propagation`: asks all nodes who would lose what, and waits until a version is in effect.
//! - `operator`: the command's part.
//! - `watcher`: applies a file whenever it changes.
//!
//! # The path of a document
//!
//! 1. [`Operator`] sends the text and its files to a member's peer port.
//! 2. [`Service`] validates them. For a preview, it asks every node about its sessions.
//! 3. It encrypts them, and commits them in group 0, unless that has another version by now.
//! 4. On every node, [`Documents`] loads the version while the entry is applied. The node's
//!    [`Enforcer`] then withdraws the rights that its sessions and streams have lost.
//! 5. The service responds when every node has done that, or has lost its leases.

mod documents;
mod limits;
mod messages;
mod operator;
mod propagation;
mod service;
mod watcher;

pub use documents::DocumentStatus;
pub(crate) use documents::Documents;
pub use limits::PendingLimit;
pub use messages::{DocumentError, InEffect, Preview};
pub use operator::Operator;
pub(crate) use service::{Enforcer, Responder, Service};
pub(crate) use watcher::Watcher;
