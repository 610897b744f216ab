//! The result of a run, as text and as JSON, and its exit code.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};
use std::time::Duration;

use roomcast_load::latencies::Latencies;
use roomcast_load::schedule::overrun_max;
use serde::Serialize;

use crate::progress::Progress;
use crate::run::Run;

/// Further error codes are counted as `other`.
const CODES_MAX: usize = 32;
/// The failure of a node leaves some outcomes unknown. A larger share fails the run.
const UNKNOWN_SHARE_MAX: f64 = 0.1;
/// Above either value, the generator may limit the result.
const GENERATOR_CORES_MAX: f64 = 0.9;
const GENERATOR_LAG_MS_MAX: f64 = 20.0;

/// The value is the exit code.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Verdict {
    Passed = 0,
    DeliveryFaults = 1,
    LoadNotCarried = 3,
    Interrupted = 130,
}

/// Counts by error code.
#[derive(Default, Serialize)]
pub(crate) struct Codes(BTreeMap<String, u64>);

impl Codes {
    /// Returns whether the code is new.
    pub(crate) fn add(&mut self, code: &str) -> bool {
        let fits = self.0.len() < CODES_MAX || self.0.contains_key(code);
        let count = self
            .0
            .entry(if fits { code } else { "other" }.to_owned())
            .or_default();
        *count += 1;
        *count == 1
    }

    pub(crate) fn total(&self) -> u64 {
        self.0.values().sum()
    }
}

impl Display for Codes {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let codes = Vec::from_iter(self.0.iter().map(|(code, count)| format!("{count} {code}")));
        f.write_str(&if codes.is_empty() {
            "0".to_owned()
        } else {
            codes.join(", ")
        })
    }
}

#[derive(Default, Serialize)]
pub(crate) struct Publishes {
    pub(crate) sent: u64,
    pub(crate) acknowledged: u64,
    pub(crate) rejected: Codes,
    pub(crate) unknown: Codes,
}

impl Publishes {
    pub(crate) fn pending(&self) -> u64 {
        self.sent - self.acknowledged - self.rejected.total() - self.unknown.total()
    }
}

#[derive(Serialize)]
struct Percentiles {
    p50: f64,
    p90: f64,
    p99: f64,
    p999: f64,
    max: f64,
}

impl Percentiles {
    fn of(times: &Latencies) -> Option<Self> {
        let [p50, p90, p99, p999] = [50.0, 90.0, 99.0, 99.9].map(|percent| times.ms(percent));
        (!times.is_empty()).then_some(Self {
            p50,
            p90,
            p99,
            p999,
            max: times.longest_ms(),
        })
    }
}

#[derive(Serialize)]
struct Load {
    clients: usize,
    rooms: usize,
    publishers: usize,
    rate: u32,
    size: usize,
    seconds: u64,
}

#[derive(Serialize)]
struct Connections {
    connect_seconds: f64,
    disconnects: u64,
    recovered: u64,
    not_recovered: u64,
}

#[derive(Serialize)]
struct Deliveries {
    received: u64,
    lost: u64,
    repeated: u64,
    reordered: u64,
    unverified: u64,
}

#[derive(Serialize)]
struct Generator {
    cores: f64,
    lag_p99_ms: f64,
    is_bottleneck: bool,
}

#[derive(Serialize)]
pub(crate) struct Report {
    pub(crate) result: Verdict,
    /// Why the load was not carried.
    problems: Vec<String>,
    load: Load,
    seconds: f64,
    connections: Connections,
    publishes: Publishes,
    publishes_per_second: f64,
    deliveries: Deliveries,
    deliveries_per_second: f64,
    acknowledgement_ms: Option<Percentiles>,
    delivery_ms: Option<Percentiles>,
    generator: Generator,
}

impl Report {
    pub(crate) fn new(
        run: &Run,
        progress: &Progress,
        connect_time: Duration,
        time: Duration,
    ) -> Self {
        let (options, counts, seconds) = (&run.options, run.tally.counts(), time.as_secs_f64());
        let totals = std::mem::take(&mut *run.totals.lock());
        let (cores, lag_p99_ms) = (progress.cpu_seconds / seconds, progress.lag.ms(99));
        let is_bottleneck = cores > GENERATOR_CORES_MAX || lag_p99_ms > GENERATOR_LAG_MS_MAX;
        let mut report = Self {
            result: Verdict::Passed,
            problems: Vec::from_iter(totals.failure),
            load: Load {
                clients: options.clients,
                rooms: options.rooms(),
                publishers: options.publishers(),
                rate: options.rate,
                size: options.size,
                seconds: options.duration.as_secs(),
            },
            seconds,
            connections: Connections {
                connect_seconds: connect_time.as_secs_f64(),
                disconnects: counts.disconnects,
                recovered: totals.recovered,
                not_recovered: totals.not_recovered,
            },
            publishes_per_second: totals.publishes.acknowledged as f64 / seconds,
            publishes: totals.publishes,
            deliveries: Deliveries {
                received: counts.deliveries,
                lost: counts.missing,
                repeated: counts.repeated,
                reordered: counts.reordered,
                unverified: counts.unverified,
            },
            deliveries_per_second: counts.deliveries as f64 / seconds,
            acknowledgement_ms: Percentiles::of(&totals.acknowledgements),
            delivery_ms: Percentiles::of(&progress.deliveries),
            generator: Generator {
                cores,
                lag_p99_ms,
                is_bottleneck,
            },
        };
        report.judge(options.publishes(), totals.is_interrupted);
        report
    }

    pub(crate) fn warning(&self) -> Option<&'static str> {
        self.generator.is_bottleneck.then_some(
            "warning: the generator was short of CPU time, so the cluster may be faster than \
             reported; give the generator a core of its own, or divide the load among several",
        )
    }

    fn judge(&mut self, scheduled: u64, is_interrupted: bool) {
        let Self {
            publishes,
            deliveries,
            problems,
            ..
        } = self;
        let (unsent, unverified) = (scheduled - publishes.sent, deliveries.unverified);
        let (rejected, unknown) = (publishes.rejected.total(), publishes.unknown.total());
        let overrun = self.seconds - self.load.seconds as f64;
        if rejected > 0 {
            problems.push(format!("{rejected} publishes were rejected"));
        }
        if unknown as f64 > publishes.sent as f64 * UNKNOWN_SHARE_MAX {
            problems.push(format!("{unknown} publishes have an unknown outcome"));
        }
        if unsent > 0 && !is_interrupted {
            problems.push(format!("{unsent} publishes were not sent"));
        }
        if overrun > overrun_max(Duration::from_secs(self.load.seconds)).as_secs_f64() {
            problems.push(format!("the run fell {overrun:.1} s behind its schedule"));
        }
        if unverified > 0 {
            problems.push(format!(
                "{unverified} deliveries were still pending at the end"
            ));
        }
        if deliveries.lost + deliveries.repeated + deliveries.reordered > 0 {
            self.result = Verdict::DeliveryFaults;
        } else if is_interrupted {
            self.result = Verdict::Interrupted;
        } else if !problems.is_empty() {
            self.result = Verdict::LoadNotCarried;
        }
    }

    fn write_counts(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Load {
            clients,
            rooms,
            publishers,
            rate,
            size,
            ..
        } = self.load;
        let Self {
            connections,
            publishes,
            deliveries,
            ..
        } = self;
        writeln!(
            f,
            "clients          {clients}, connected in {:.1} s",
            connections.connect_seconds
        )?;
        writeln!(f, "rooms            {rooms}\npublishers       {publishers}")?;
        writeln!(f, "offered          {rate} publishes/s of {size} bytes")?;
        writeln!(
            f,
            "acknowledged     {} in {:.1} s, {:.0}/s",
            publishes.acknowledged, self.seconds, self.publishes_per_second
        )?;
        writeln!(f, "rejected         {}", publishes.rejected)?;
        writeln!(f, "outcome unknown  {}", publishes.unknown)?;
        writeln!(
            f,
            "deliveries       {}, {:.0}/s",
            deliveries.received, self.deliveries_per_second
        )?;
        writeln!(
            f,
            "faults           {} lost, {} repeated, {} reordered",
            deliveries.lost, deliveries.repeated, deliveries.reordered
        )?;
        writeln!(
            f,
            "disconnects      {}; {} sessions recovered, {} not recovered",
            connections.disconnects, connections.recovered, connections.not_recovered
        )
    }
}

impl Display for Report {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.write_counts(f)?;
        for (name, times) in [
            ("publish ms", &self.acknowledgement_ms),
            ("delivery ms", &self.delivery_ms),
        ] {
            if let Some(Percentiles {
                p50,
                p90,
                p99,
                p999,
                max,
            }) = times
            {
                write!(f, "{name:16} p50 {p50:.1}, p90 {p90:.1}, p99 {p99:.1}, ")?;
                writeln!(f, "p99.9 {p999:.1}, max {max:.1}")?;
            }
        }
        let (cpu, lag) = (self.generator.cores * 100.0, self.generator.lag_p99_ms);
        writeln!(
            f,
            "generator        {cpu:.0}% of one core, p99 lag {lag:.1} ms"
        )?;
        let result = match self.result {
            Verdict::Passed => "passed",
            Verdict::DeliveryFaults => "FAILED: events were lost, repeated or reordered",
            Verdict::LoadNotCarried => "FAILED: the load was not carried",
            Verdict::Interrupted => "interrupted",
        };
        writeln!(f, "result           {result}")?;
        for problem in &self.problems {
            writeln!(f, "problem          {problem}")?;
        }
        Ok(())
    }
}
