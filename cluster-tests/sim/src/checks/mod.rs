//! The checks that look at nodes. `clients` checks what clients receive.
//!
//! - `durability`: no response promises more than the disk has.
//! - `end`: what must hold after all faults have ended.
//! - `log`: what a node must never write to its log.
//! - `majority`: the other members while one node has a fault.
//! - `minority`: a node that is cut off.
//! - `monitor`: replicas and `status`, throughout the run.
//! - `overload`: memory, leaders and bystanders under load.
//! - `resources`: connections, tasks and memory at the end.
//! - `rest`: expiry, erasure and disk use in a cluster without clients.

pub(crate) mod durability;
pub(crate) mod end;
pub(crate) mod log;
pub(crate) mod majority;
pub(crate) mod minority;
pub(crate) mod monitor;
pub(crate) mod overload;
mod resources;
mod rest;
