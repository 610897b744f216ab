//! The harness for multi-node tests, the soak test and benchmarks, with real node processes and
//! real clients.
//!
//! The harness uses only the server's external interfaces: its command line, ports and signals. A
//! test opens a [`fixture::Fixture`], adds subscribers, starts publishers, injects a fault,
//! and lets the [`oracle::Oracle`] check the run:
//!
//! ```no_run
//! # async fn example() -> std::io::Result<()> {
//! use roomcast_cluster_tests::{publisher::PublishSpec, fixture::Fixture};
//!
//! let mut fixture = Fixture::three().await?;
//! fixture.subscribe_everywhere(&["lobby"]).await?;
//! fixture.publish_everywhere(&PublishSpec::new("lobby"));
//! fixture.cluster.nodes[0].kill9()?;
//! fixture.finish("a killed node").await;
//! # Ok(())
//! # }
//! ```
//!
//! - `alerts`: compares the critical alerts with what clients experience.
//! - `authority`: a certificate authority.
//! - `backend`: a gRPC backend.
//! - `chaos`: random fault injection.
//! - `churn`: short-lived clients.
//! - `client`: the common interface of all clients.
//! - `cluster`: a cluster of node processes, and its document.
//! - `consumer`: a consumer of the lifecycle stream.
//! - `credentials`: TLS and the API token of a cluster that requires them.
//! - `data_files`: a node's files, and flipped bits in them.
//! - `disk`: disks that can be filled or frozen.
//! - `external`: the driver of third-party clients.
//! - `fixture`: the fixture that most tests share.
//! - `http`: single HTTP requests.
//! - `jwt`: signed client tokens.
//! - `leaders`: the distribution of group leaders.
//! - `ledger`: acknowledged writes in every Raft group.
//! - `load_balancer`: HAProxy and nginx.
//! - `procfs`: CPU time and memory of processes.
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
//! - `reference`: the deployment that the production guide recommends.
//! - `replicas`: the comparison of replica states.
//! - `sdk`: the adapter for the Rust client.
//! - `session`: a raw socket that does not reconnect.
//! - `split`: the operator's commands that split a cell.
//! - `subscriber`: a subscriber that reports to the oracle.
//! - `tunnel`: TLS for clients that cannot trust a private authority.
//!
//! The raw connection, the TCP proxy and the wait function are in `roomcast-testkit`.

pub mod alerts;
pub mod authority;
pub mod backend;
pub mod chaos;
pub mod churn;
pub mod client;
pub mod cluster;
pub mod consumer;
pub mod credentials;
pub mod data_files;
pub mod disk;
pub mod external;
pub mod fixture;
pub mod http;
pub mod jwt;
pub mod leaders;
pub mod ledger;
pub mod load_balancer;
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
pub mod procfs;
pub mod publisher;
pub mod raw;
pub mod reference;
pub mod replicas;
pub mod sdk;
pub mod session;
pub mod split;
pub mod subscriber;
mod tunnel;
