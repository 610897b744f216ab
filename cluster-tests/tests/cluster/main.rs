//! Tests with real node processes and real clients. Each module covers one subject.
//!
//! They are one program, because linking a program for each subject took minutes and gigabytes.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod access;
mod acknowledge;
mod api_fuzz;
mod api_refusals;
mod api_tokens;
mod archives;
mod backend;
mod backup;
mod balancers;
mod broadcast;
mod client_wire;
mod closes;
mod configured;
mod contract;
mod copies;
mod diagnostics;
mod disk;
mod doors;
mod failover;
mod far_nodes;
mod fetch_sockets;
mod floods;
mod gateways;
mod identities;
mod lifecycle;
mod limits;
mod members;
mod membership;
mod moving;
mod msgpack;
mod no_leader;
mod node_backend;
mod observing;
mod old_disk;
mod paging;
mod partitions;
mod polling;
mod presence;
mod presence_chain;
mod providers;
mod python_backend;
mod real_clients;
mod recorded_clients;
mod refused_connect;
mod refused_resume;
mod released;
mod restart;
mod resume;
mod rust_client;
mod settings;
mod slow_consumers;
mod snapshots;
mod spellings;
mod subscribers;
mod thin_gateways;
mod tls;
mod tokens;
mod untrusted_users;
mod versions;
mod visits;
mod volatile;
