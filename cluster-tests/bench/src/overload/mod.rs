//! `make overload`: offers multiples of the capacity to the reference deployment, whose nodes have
//! limited memory and CPU time. docs/reference/performance.md, "Overload", has the method.
//! `make figures` draws the chart.
//!
//! Environment:
//! - `ONLY` selects workloads, and `AT` selects `member` or `gateway`.
//! - `MEMORY_MIB` (256) and `CPU_PERCENT` (20) limit each node. The quota makes the nodes slower
//!   than the generator.
//! - `PERIOD_S` (5) per load, of which the last two thirds count, and `TIMEOUT_S` (2) per request.
//!
//! Modules:
//! - `bystanders`: the clients of quiet namespaces.
//! - `cgroups`: the limits that the kernel enforces.
//! - `generator`: the closed and the open loop.
//! - `nodes`: the supervised cluster.
//! - `results`: the figures of each load, and their aims.
//! - `workload`: the requests.

mod bystanders;
pub(crate) mod cgroups;
mod generator;
mod nodes;
mod results;
mod workload;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use roomcast_cluster_tests::reference::{Additions, NODES, Reference};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep, timeout};

use self::bystanders::Bystanders;
use self::cgroups::Cgroups;
use self::nodes::Nodes;
use self::results::{Curve, Step};
use self::workload::{Kind, SESSIONS, WORKLOADS, Workload};
use crate::load::users::Users;
use crate::meter::Meter;
use crate::options::{number, seconds, selection};
use crate::report::Report;

/// The offered loads, as multiples of the capacity.
const FACTORS: [u32; 3] = [1, 2, 10];
/// The roles of the node that receives the load.
const ROLES: [&str; 2] = ["member", "gateway"];
/// A latency is normal up to twice that of an idle cluster, plus this margin.
const NORMAL_MARGIN: Duration = Duration::from_millis(100);
/// How long all latencies must be normal after a load.
const NORMAL_FOR: Duration = Duration::from_secs(1);
/// The longest wait for normal latencies.
const RECOVERY_MAX: Duration = Duration::from_secs(7);
/// The deadline for the preparation of a workload.
const PREPARED_WITHIN: Duration = Duration::from_secs(60);

struct Options {
    workloads: Vec<&'static str>,
    roles: Vec<&'static str>,
    memory_bytes: u64,
    cpu_percent: u64,
    period: Duration,
    timeout: Duration,
}

impl Options {
    fn read() -> io::Result<Self> {
        let workloads = WORKLOADS.map(|(name, _)| name);
        Ok(Self {
            workloads: selection("ONLY", ",", &workloads)?.unwrap_or(workloads.to_vec()),
            roles: selection("AT", ",", &ROLES)?.unwrap_or(ROLES.to_vec()),
            memory_bytes: (number("MEMORY_MIB", 256)? as u64) << 20,
            cpu_percent: number("CPU_PERCENT", 20)? as u64,
            period: seconds("PERIOD_S", 5)?,
            timeout: seconds("TIMEOUT_S", 2)?,
        })
    }
}

/// Measures the selected curves. After an error or a signal, it reports the finished ones.
pub(crate) async fn run(report: &mut Report) -> io::Result<()> {
    let options = Options::read()?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let cgroups = Cgroups::create([options.memory_bytes; NODES], Some(options.cpu_percent));
    cgroups.add_limits_to(report);
    let reference = Reference::create(&Additions::default())?;
    let users = Users::new(&reference, "loaded", SESSIONS);
    let measure = async {
        for (name, kind) in WORKLOADS {
            if options.workloads.contains(&name) {
                for role in &options.roles {
                    let curve =
                        curve(&options, &cgroups, (&reference, &users), (name, kind), role).await?;
                    curve.add_to(report);
                }
            }
        }
        Ok(())
    };
    tokio::select! {
        ended = measure => ended,
        _ = interrupt.recv() => Err(io::ErrorKind::Interrupted.into()),
        _ = terminate.recv() => Err(io::ErrorKind::Interrupted.into()),
    }
}

/// Measures one workload at one node of a new cluster.
async fn curve(
    options: &Options,
    cgroups: &Cgroups,
    (reference, users): (&Reference, &Arc<Users>),
    (name, kind): (&'static str, Kind),
    role: &str,
) -> io::Result<Curve> {
    let mut nodes = Nodes::start(options, cgroups, reference).await?;
    let target = nodes.target(role, &users.namespace).await?;
    let prepared = Workload::prepare(kind, &nodes.cluster, users, target, options.timeout);
    let (workload, _feed) = timeout(PREPARED_WITHIN, prepared).await??;
    let bystanders = Bystanders::connect(&nodes.cluster, reference, target).await?;
    cgroups.throttle(true)?;
    let idle = workload.request().await.latency;
    let normal = 2 * idle + NORMAL_MARGIN;
    // The first step also reports the damage that the search for the capacity causes.
    nodes.take_damage().await;
    let search = async {
        let capacity = generator::capacity(&workload, options.period / 2).await;
        recovery(&workload, &bystanders, normal).await;
        capacity
    };
    let capacity = nodes.supervise(search).await?;
    let mut steps = Vec::new();
    for factor in FACTORS {
        let (meter, start) = (Meter::start(&nodes.cluster), Instant::now());
        let rate = capacity * f64::from(factor);
        let load = async {
            let offer = generator::offer(&workload, rate, options.period).await;
            let cores = [meter.server(), meter.own()].map(|s| s / options.period.as_secs_f64());
            let doubts = meter.doubts();
            let recovery = recovery(&workload, &bystanders, normal).await;
            (offer.finish().await, cores, doubts, recovery)
        };
        let (load, cores, doubts, recovery) = nodes.supervise(load).await?;
        steps.push(Step {
            factor,
            load,
            cores,
            doubts,
            recovery,
            quiet: bystanders.take_result(start, start + options.period),
            damage: nodes.take_damage().await,
        });
    }
    cgroups.throttle(false)?;
    Ok(Curve {
        workload: name,
        role: role.to_owned(),
        capacity,
        steps,
    })
}

/// Returns the time until single requests and the quiet namespaces have normal latencies.
async fn recovery(
    workload: &Workload,
    bystanders: &Bystanders,
    normal: Duration,
) -> Option<Duration> {
    let start = Instant::now();
    let mut since = start;
    while since - start < RECOVERY_MAX {
        let outcome = workload.request().await;
        if outcome.error.is_some() || outcome.latency > normal {
            since = Instant::now();
        }
        since = bystanders.normal_since(since);
        if since.elapsed() >= NORMAL_FOR {
            return Some(since - start);
        }
        sleep(NORMAL_MARGIN).await;
    }
    None
}
