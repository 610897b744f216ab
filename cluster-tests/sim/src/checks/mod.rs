//! The checks that look at nodes. `clients` checks what clients receive, and `document` checks what
//! the document promises.
//!
//! - `durability`: no response promises more than the disk has.
//! - `end`: what must hold after all faults have ended.
//! - `links`: all nodes while one link is broken.
//! - `log`: what a node must never write to its log.
//! - `majority`: the other members while one node has a fault.
//! - `minority`: a node that is cut off.
//! - `monitor`: replicas and `status`, throughout the run.
//! - `overload`: memory, leaders and bystanders under load.
//! - `resources`: connections, tasks and memory at the end.
//! - `rest`: expiry, erasure and disk use in a cluster without clients.
//!
//! # Where each promise is checked
//!
//! - P1 (`end`, `operator::restore`): a history that a node reports as complete has every
//!   acknowledged event at its offset. A backup has everything that was acknowledged before it
//!   began.
//! - P2 (`clients`): all clients see one order, which agrees with each publisher's order and with
//!   real time.
//! - P3 (`clients`): events reach exactly the room members, in order with the acknowledgements of
//!   joins and leaves.
//! - P4 (`clients`): a recovered client keeps its ID, misses nothing and receives nothing twice.
//!   Only a subscriber that resumes by its name alone may receive repeats. After a restore, no
//!   client is recovered beyond the saved data. A room member whose last event is in the backup
//!   must be recovered, unless the retention is short.
//! - P5 and P6 (`clients`, `end`): every resume succeeds, unless the retention is short. A durable
//!   subscriber's resume succeeds even then.
//! - P7 (`clients`): after a resume, the old connection receives no later event.
//! - P8 (`end`): every node lists exactly the connected clients.
//! - P9 (`clients`): after the faults, a new connection does not break, and its upgrade succeeds.
//! - P10 (`minority`, `clients`): a node that a symmetric partition cuts off acknowledges no
//!   WebSocket publish, and rejects new clients after 7 seconds. A rejected publish is never
//!   delivered.
//! - P11 (`resources`): connections, tasks and memory return to a baseline.
//! - P12 (`clients`): a repeated publish has one offset.
//! - P13 (`overload`, `load`): no heap exceeds its limit, and load alone disturbs no bystander.
//!
//! All acknowledgements and events of a namespace must also belong to one log. No leader may raise
//! the feature level above that of a running member, unless that member is being removed.
//!
//! # Exemptions
//!
//! - A disk error excuses an exit for the rest of that process. Damage excuses an exit, and also a
//!   failed start if it occurred during that start.

pub(crate) mod durability;
pub(crate) mod end;
pub(crate) mod links;
pub(crate) mod log;
pub(crate) mod majority;
pub(crate) mod minority;
pub(crate) mod monitor;
pub(crate) mod overload;
mod resources;
mod rest;
