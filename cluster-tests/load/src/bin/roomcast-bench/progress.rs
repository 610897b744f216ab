//! Prints the progress of a run, and measures the generator's own load.

use std::convert::Infallible;
use std::io::{self, Write};
use std::time::{Duration, Instant};

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use roomcast_load::latencies::Latencies;
use roomcast_load::schedule::Schedule;

use crate::run::Run;

pub(crate) const LINE_INTERVAL: Duration = Duration::from_secs(1);
/// How often the generator measures the lag of its timers.
const PROBES_PER_SECOND: u32 = 100;

/// Prints a line on stderr. A closed stderr does not end the run.
pub(crate) fn note(text: &str) {
    drop(writeln!(io::stderr(), "{text}"));
}

pub(crate) struct Progress {
    started: Instant,
    cpu_before: f64,
    /// The generator's CPU time since the start.
    pub(crate) cpu_seconds: f64,
    /// The latencies of all deliveries.
    pub(crate) deliveries: Latencies,
    /// How long a task had to wait for the generator's thread.
    pub(crate) lag: Latencies,
}

impl Progress {
    pub(crate) fn start() -> Self {
        Self {
            started: Instant::now(),
            cpu_before: cpu_seconds(),
            cpu_seconds: 0.0,
            deliveries: Latencies::default(),
            lag: Latencies::default(),
        }
    }

    /// Updates the totals, and returns the latencies since the last call.
    pub(crate) fn sample(&mut self, run: &Run) -> Latencies {
        let recent = run.tally.take_latencies();
        self.deliveries.merge(&recent);
        self.cpu_seconds = cpu_seconds() - self.cpu_before;
        recent
    }

    pub(crate) async fn watch(&mut self, run: &Run) -> Infallible {
        let (probes, mut probe) = (Schedule::starting_now(PROBES_PER_SECOND), 0);
        let (mut acknowledged, mut deliveries) = (0, 0);
        loop {
            let since = Instant::now();
            while since.elapsed() < LINE_INTERVAL {
                let due = probes.wait(probe).await;
                // Unlike the main task, a spawned task queues together with the connections.
                drop(tokio::spawn(async {}).await);
                // Each probe that became due meanwhile counts too.
                let mut lag = Some(due.elapsed());
                while let Some(time) = lag {
                    self.lag.record(time);
                    lag = time.checked_sub(Duration::from_secs(1) / PROBES_PER_SECOND);
                    probe += 1;
                }
            }
            let (recent, counts, totals) =
                (self.sample(run), run.tally.counts(), run.totals.lock());
            let rate = |before: &mut u64, now: u64| {
                (now - std::mem::replace(before, now)) as f64 / since.elapsed().as_secs_f64()
            };
            note(&format!(
                "{:4} s: {} connected, {:.0} publishes/s, {:.0} deliveries/s, p99 {}, \
                 {} pending, {} rejected",
                self.started.elapsed().as_secs(),
                totals.connected,
                rate(&mut acknowledged, totals.publishes.acknowledged),
                rate(&mut deliveries, counts.deliveries),
                if recent.is_empty() {
                    "-".to_owned()
                } else {
                    format!("{:.1} ms", recent.ms(99))
                },
                counts.missing,
                totals.publishes.rejected.total(),
            ));
        }
    }
}

fn cpu_seconds() -> f64 {
    getrusage(UsageWho::RUSAGE_SELF).map_or(0.0, |usage| {
        (usage.user_time() + usage.system_time()).num_microseconds() as f64 / 1e6
    })
}
