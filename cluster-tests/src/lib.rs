//! The harness for multi-node tests, the soak test and benchmarks, with real node processes and
//! real clients.
//!
//! The harness uses only the server's external interfaces: its command line, ports and signals. A
//! test opens a [`stage::Stage`], adds subscribers ("seats"), starts publishers, injects a fault,
//! and lets the [`oracle::Oracle`] check the run:
//!
//! ```no_run
//! # async fn example() -> std::io::Result<()> {
//! use roomcast_cluster_tests::{publisher::PublishSpec, stage::Stage};
//!
//! let mut stage = Stage::three().await?;
//! stage.seat_everywhere(&["lobby"]).await?;
//! stage.publish_everywhere(&PublishSpec::new("lobby"));
//! stage.cluster.nodes[0].kill9()?;
//! stage.finish("a killed node").await;
//! # Ok(())
//! # }
//! ```
//!
//! - `authority`: a certificate authority.
//! - `backend`: a gRPC backend.
//! - `balancer`: HAProxy and nginx.
//! - `chaos`: random fault injection.
//! - `client`: the common interface of all clients.
//! - `cluster`: a cluster of node processes.
//! - `disk`: disks that can be filled or frozen.
//! - `follower`: a consumer of the lifecycle stream.
//! - `http`: single HTTP requests.
//! - `leaders`: the distribution of group leaders.
//! - `ledger`: acknowledged writes in every Raft group.
//! - `link`: a TCP proxy with faults, between clients and nodes.
//! - `load`: the load generator of the benchmarks.
//! - `mesh`: a network with partitions, between nodes.
//! - `offset`: an independent offset parser.
//! - `operator`: membership changes by the operator's commands.
//! - `oracle`: the checker of deliveries and lifecycle events.
//! - `package`: the third-party client libraries.
//! - `payload`: verifiable event payloads.
//! - `polling`: a raw long-polling client.
//! - `ports`: reserved port blocks.
//! - `prerequisite`: what a test needs in addition to Rust.
//! - `process`: a node as a child process.
//! - `publisher`: a publisher that reports to the oracle.
//! - `raw`: a reconnecting raw client.
//! - `replicas`: the comparison of replica states.
//! - `sdk`: the adapter for the Rust client.
//! - `seat`: a subscriber that reports to the oracle.
//! - `session`: a raw socket that does not reconnect.
//! - `stage`: the fixture that most tests share.
//! - `stock`: the driver of third-party clients.
//! - `visitor`: short-lived clients.
//! - `wire`: a raw WebSocket connection.

pub mod authority;
pub mod backend;
pub mod balancer;
pub mod chaos;
pub mod client;
pub mod cluster;
pub mod disk;
pub mod follower;
pub mod http;
pub mod leaders;
pub mod ledger;
pub mod link;
pub mod load;
pub mod mesh;
pub mod offset;
pub mod operator;
pub mod oracle;
pub mod package;
pub mod payload;
pub mod polling;
pub mod ports;
pub mod prerequisite;
pub mod process;
pub mod publisher;
pub mod raw;
pub mod replicas;
pub mod sdk;
pub mod seat;
pub mod session;
pub mod stage;
pub mod stock;
pub mod visitor;
pub mod wire;
