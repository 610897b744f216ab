//! `roomcast dev`: a whole cluster on one machine. Nodes are child processes, so that one can be
//! killed from outside; a balancer without stickiness stands in front. Everything is on loopback.
//!
//! The children hold a pipe from this process and end when it closes, whatever ended us.
//!
//! In reading order: the command, who runs where, the children, the balancer, and what a cluster in
//! production mode needs beside it.

mod run;

mod plan;

mod children;

mod balancer;

mod login;

pub use balancer::{Backend, Balancer};
pub use run::{DevError, run};
