//! The same interface as `real`, on top of a [`Simulator`].
//!
//! In a process that installs no simulator, every call goes to `real`. One optimised build
//! therefore serves both the simulation and the tests with real processes.
//!
//! - `sockets`: listeners and connections.
//! - `threads`: threads, and the ways in which they wait.

#![allow(missing_docs, reason = "`real` documents each item")]

mod sockets;
mod threads;

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

pub use sockets::*;
pub use threads::*;
use tokio::signal::unix::SignalKind;
use tokio::sync::Notify;

use super::{Promise, real};
use crate::metrics::Metrics;

pub type Pending<T> = Pin<Box<dyn Future<Output = T> + Send>>;
pub type Work = Box<dyn FnOnce() + Send>;

/// The operating system of the simulated nodes. Each call concerns the node that makes it.
pub trait Simulator: Sync {
    fn bind(&self, address: SocketAddr) -> io::Result<TcpListener>;
    fn connect(&self, address: String) -> Pending<io::Result<TcpStream>>;
    /// Returns a future that runs blocking code on a stack of its own.
    fn thread(&self, work: Work) -> Pending<()>;
    /// Suspends the calling thread until `event` happens, or for a shorter time. Returns false if
    /// the process has ended.
    fn block_on(&self, event: Pending<()>) -> bool;
    fn signal(&self, kind: SignalKind) -> Arc<Notify>;
    fn exit(&self, code: i32) -> !;
    fn metrics(&self) -> Metrics;
    fn tuned(&self, name: &'static str, value: u64) -> u64;
    fn is_planted(&self, name: &'static str) -> bool;
    fn reached(&self, name: &'static str);
    fn promised(&self, group: u32, promise: Promise);
}

static SIMULATOR: OnceLock<&'static dyn Simulator> = OnceLock::new();

/// Installs the simulator, before any node starts.
pub fn install(simulator: &'static dyn Simulator) {
    SIMULATOR.get_or_init(|| simulator);
}

fn simulator() -> Option<&'static dyn Simulator> {
    SIMULATOR.get().copied()
}

#[must_use]
pub fn is_simulated() -> bool {
    simulator().is_some()
}

#[derive(Debug)]
pub enum Signal {
    Real(real::Signal),
    Simulated(Arc<Notify>),
}

impl Signal {
    pub async fn recv(&mut self) -> Option<()> {
        match self {
            Self::Real(signal) => signal.recv().await?,
            Self::Simulated(signal) => signal.notified().await,
        }
        Some(())
    }
}

pub fn signal(kind: SignalKind) -> io::Result<Signal> {
    match simulator() {
        Some(simulator) => Ok(Signal::Simulated(simulator.signal(kind))),
        None => real::signal(kind).map(Signal::Real),
    }
}

pub fn exit(code: i32) -> ! {
    match simulator() {
        Some(simulator) => simulator.exit(code),
        None => real::exit(code),
    }
}

#[must_use]
pub fn simulated_metrics() -> Option<Metrics> {
    simulator().map(Simulator::metrics)
}

#[must_use]
pub fn tuned(name: &'static str, value: u64) -> u64 {
    simulator().map_or(value, |simulator| simulator.tuned(name, value))
}

#[must_use]
pub fn is_planted(name: &'static str) -> bool {
    simulator().is_some_and(|simulator| simulator.is_planted(name))
}

pub fn reached(name: &'static str) {
    if let Some(simulator) = simulator() {
        simulator.reached(name);
    }
}

pub fn promised(group: u32, promise: Promise) {
    if let Some(simulator) = simulator() {
        simulator.promised(group, promise);
    }
}
