//! Tests with real node processes and real clients. Each module covers one subject.
//!
//! They are one program, because linking a program for each subject took minutes and gigabytes.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod access;
mod acknowledge;
mod api_fuzz;
mod api_operations;
mod api_refusals;
mod api_tokens;
mod archives;
mod backend;
mod backup;
mod broadcast;
mod check_command;
mod client_wire;
mod closes;
mod contract;
mod diagnostics;
mod disk;
mod disk_copies;
mod failover;
mod fetch_sockets;
mod floods;
mod gateways;
mod identities;
mod lifecycle;
mod limits;
mod load_balancers;
mod members;
mod membership;
mod memory;
mod msgpack;
mod no_leader;
mod node_backend;
mod observability;
mod old_disk;
mod paging;
mod partitions;
mod peer_latency;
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
mod setting_changes;
mod settings;
mod slow_consumers;
mod snapshots;
mod spellings;
mod subscribers;
mod thin_gateways;
mod tls;
mod tokens;
mod transport_upgrades;
mod untrusted_users;
mod versions;
mod volatile;
