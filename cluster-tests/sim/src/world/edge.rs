//! Implements the interface through which a node reaches its operating system.

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use roomcast_platform::edge::{Pending, Promise, Simulator, TcpListener, TcpStream, Work};
use roomcast_platform::metrics::Metrics;
use tokio::signal::unix::SignalKind;
use tokio::sync::Notify;

use super::process::{self, End, Process};
use super::{heap, network, plan, threads};
use crate::plan::NEWEST_FEATURE_LEVEL;

/// Small enough that a transfer has several chunks.
const SNAPSHOT_CHUNK_BYTES: u64 = 512;

pub(super) struct Edge;

fn caller() -> Rc<Process> {
    process::current().expect("only nodes make this call")
}

impl Simulator for Edge {
    fn bind(&self, address: SocketAddr) -> io::Result<TcpListener> {
        network::bind(address)
    }

    fn connect(&self, address: String) -> Pending<io::Result<TcpStream>> {
        Box::pin(network::connect(address))
    }

    fn thread(&self, work: Work) -> Pending<()> {
        threads::spawn(work)
    }

    fn block_on(&self, event: Pending<()>) -> bool {
        threads::block_on(event)
    }

    fn signal(&self, kind: SignalKind) -> Arc<Notify> {
        caller().signal_handler(kind)
    }

    fn exit(&self, code: i32) -> ! {
        caller().end(End::Exited(code));
        // A thread never returns from this call, and a task unwinds.
        threads::block_on(Box::pin(std::future::pending()));
        std::panic::resume_unwind(Box::new(code))
    }

    fn metrics(&self) -> Metrics {
        caller().metrics.clone()
    }

    fn tuned(&self, name: &'static str, value: u64) -> u64 {
        let setup = &plan().setup;
        let only_if = |is_set, small| if is_set { small } else { value };
        // A load makes the state much larger.
        let scale = if setup.scarcity.is_some() { 32 } else { 1 };
        value.min(match name {
            "gateway_update_bytes" => only_if(setup.strains_gateways, 4 << 10),
            "reads_from_source" => only_if(setup.strains_gateways, 0),
            "snapshot_entries" => only_if(setup.snapshots_eagerly, 20),
            "snapshot_check_ms" => only_if(setup.snapshots_eagerly || plan().has_damage(), 300),
            "verify_pause_ms" => only_if(setup.snapshots_eagerly || plan().has_damage(), 3_000),
            "erasure_interval_s" => only_if(setup.snapshots_eagerly, 10),
            "erasure_delay_s" => only_if(setup.snapshots_eagerly, 2),
            "feature_level" => return NEWEST_FEATURE_LEVEL,
            "builtin_beside_application" => return 1,
            "memory_limit" => return caller().machine.memory_bytes as u64,
            "resident_bytes" => return caller().heap_bytes() as u64,
            "sweep_sessions_max" => scale,
            "transfer_rate" => only_if(setup.snapshots_eagerly, 64 << 10),
            "log_segment_bytes" => setup.log_segment_bytes,
            "log_cache_bytes" => setup.log_cache_bytes,
            "snapshot_chunk_bytes" => scale * SNAPSHOT_CHUNK_BYTES,
            _ => panic!("unknown limit: {name}"),
        })
    }

    fn is_planted(&self, name: &'static str) -> bool {
        plan().planted.as_deref() == Some(name)
    }

    fn reached(&self, name: &'static str) {
        super::reached(name);
        heap::uncounted(|| crate::migration::passes(name));
    }

    fn promised(&self, group: u32, promise: Promise) {
        if !process::has_ended() {
            heap::uncounted(|| crate::checks::durability::check(&caller(), group, promise));
        }
    }
}
