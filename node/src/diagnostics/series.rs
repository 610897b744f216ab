//! This node's time series of the last hour, one for each plot of the console.

use std::collections::{BTreeMap, VecDeque};

use roomcast_platform::clock::unix_ms;
use roomcast_types::ids::NodeId;
use roomcast_types::limits;
use serde::Serialize;

use super::reading::Reading;
use super::totals::Totals;

/// How a plot's value is derived from the metrics.
#[derive(Debug, Clone, Copy)]
enum Source {
    /// The sum of a gauge.
    Now(&'static str),
    /// The combined rate of these counters, per second.
    PerSecond(&'static [&'static str]),
    /// A quantile of a histogram's observations since the previous sample, in milliseconds.
    Milliseconds(&'static str, f64),
    /// The rate of a counter of CPU milliseconds, as a percentage of one core.
    Percent(&'static str),
    /// The replicated state's size, as a percentage of its limit.
    StateUse,
}

const PLOTS: &[(&str, Source)] = &[
    ("sockets", Source::Now("roomcast_sockets")),
    (
        "publishes",
        Source::PerSecond(&["roomcast_events_published_total"]),
    ),
    (
        "deliveries",
        Source::PerSecond(&["roomcast_deliveries_total"]),
    ),
    ("refusals", Source::PerSecond(&["roomcast_refusals_total"])),
    (
        "fell_behind",
        Source::PerSecond(&["roomcast_sockets_fell_behind_total"]),
    ),
    (
        "commit_p50_ms",
        Source::Milliseconds("roomcast_proposal_seconds", 0.5),
    ),
    (
        "commit_p99_ms",
        Source::Milliseconds("roomcast_proposal_seconds", 0.99),
    ),
    (
        "fanout_p99_ms",
        Source::Milliseconds("roomcast_fanout_seconds", 0.99),
    ),
    (
        "sync_p99_ms",
        Source::Milliseconds("roomcast_log_write_seconds", 0.99),
    ),
    (
        "cpu_percent",
        Source::Percent("roomcast_cpu_milliseconds_total"),
    ),
    ("memory_bytes", Source::Now("roomcast_memory_bytes")),
    ("state_percent", Source::StateUse),
];

/// The gauges whose current value is reported, as JSON key and metric name.
const NOW: &[(&str, &str)] = &[
    ("memory_bytes", "roomcast_memory_bytes"),
    ("memory_max_bytes", "roomcast_memory_max_bytes"),
    ("disk_free_bytes", "roomcast_disk_free_bytes"),
    ("disk_reserve_bytes", "roomcast_disk_reserve_bytes"),
    ("log_disk_bytes", "roomcast_log_disk_bytes"),
    ("sessions", "roomcast_sessions"),
    ("sessions_max", "roomcast_sessions_max"),
    ("catching_up", "roomcast_catching_up_sockets"),
    ("peers_up", "roomcast_peer_up"),
    ("backup_age_seconds", "roomcast_backup_age_seconds"),
    ("backup_overdue", "roomcast_backup_overdue"),
    ("document_version", "roomcast_document_version"),
    ("document_loaded", "roomcast_document_loaded"),
];

/// Like [`NOW`], for the samples with the label `resource="state"`: the size and the limit.
const STATE: [(&str, &str); 2] = [
    ("state_bytes", "roomcast_resource_bytes"),
    ("state_max_bytes", "roomcast_resource_max_bytes"),
];

/// The samples of the last hour.
#[derive(Debug, Default)]
pub(super) struct Series {
    /// The values of each plot, oldest first.
    values: Vec<VecDeque<Option<f64>>>,
    /// When the last sample was added, in Unix milliseconds.
    until_ms: u64,
}

/// The response to `GET /v1/series`.
#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct SeriesReport {
    node: NodeId,
    version: &'static str,
    every_ms: u64,
    until_ms: u64,
    series: BTreeMap<&'static str, Vec<Option<f64>>>,
    now: BTreeMap<&'static str, Option<f64>>,
    #[cfg_attr(test, schemars(with = "BTreeMap<String, f64>"))]
    totals: Totals,
}

impl Series {
    /// Adds one sample to each plot.
    pub(super) fn add(&mut self, before: &Reading, now: &Reading, at_ms: u64) {
        self.values.resize_with(PLOTS.len(), VecDeque::new);
        for ((_, source), values) in PLOTS.iter().zip(&mut self.values) {
            if values.len() >= limits::SAMPLES_MAX {
                values.pop_front();
            }
            values.push_back(source.value(before, now).map(rounded));
        }
        self.until_ms = at_ms;
    }

    pub(super) fn report(
        &self,
        node: NodeId,
        last: usize,
        now: &Reading,
        totals: Totals,
    ) -> SeriesReport {
        let none = VecDeque::new();
        let plots = PLOTS.iter().enumerate().map(|(plot, (name, _))| {
            let values = self.values.get(plot).unwrap_or(&none);
            let old = values.len().saturating_sub(last);
            (*name, values.iter().skip(old).copied().collect())
        });
        let state = STATE.map(|(name, metric)| (name, of_state(now, metric)));
        let now = NOW.iter().map(|(name, metric)| (*name, now.sum(metric)));
        SeriesReport {
            node,
            version: env!("CARGO_PKG_VERSION"),
            totals,
            every_ms: u64::try_from(limits::SAMPLE_EVERY.as_millis()).unwrap_or(u64::MAX),
            until_ms: match self.until_ms {
                0 => unix_ms(),
                until_ms => until_ms,
            },
            series: plots.collect(),
            now: now.chain(state).collect(),
        }
    }
}

fn of_state(now: &Reading, metric: &str) -> Option<f64> {
    let mut samples = now.of_metric(metric);
    let found = samples.find(|sample| sample.label("resource") == Some("state"));
    found.map(|sample| sample.value)
}

/// Rounds to three decimal places, which is more than a plot shows.
fn rounded(value: f64) -> f64 {
    (value * 1000.0).round() / 1000.0
}

impl Source {
    fn value(self, before: &Reading, now: &Reading) -> Option<f64> {
        let seconds = now.at.duration_since(before.at).as_secs_f64();
        let grown = |metric: &str| {
            let grown = now.sum(metric)? - before.sum(metric).unwrap_or(0.0);
            Some((grown / seconds).max(0.0))
        };
        match self {
            Self::Now(metric) => now.sum(metric),
            Self::PerSecond(metrics) => {
                let rates = metrics.iter().filter_map(|metric| grown(metric));
                Some(rates.sum())
            }
            Self::Percent(metric) => grown(metric).map(|ms_per_second| ms_per_second / 10.0),
            Self::StateUse => {
                let [used, max] = STATE.map(|(_, metric)| of_state(now, metric));
                Some(100.0 * used? / max.filter(|max| *max > 0.0)?)
            }
            Self::Milliseconds(metric, quantile) => {
                quantile_between(before, now, metric, quantile).map(|seconds| seconds * 1000.0)
            }
        }
    }
}

/// A quantile of the observations between two readings; `None` if there were none. Interpolates
/// linearly within a bucket, like Prometheus' `histogram_quantile`.
fn quantile_between(before: &Reading, now: &Reading, metric: &str, quantile: f64) -> Option<f64> {
    let name = format!("{metric}_bucket");
    let mut buckets: Vec<(f64, f64)> = Vec::new();
    for sample in now.of_metric(&name) {
        let bound = match sample.label("le")? {
            "+Inf" => f64::INFINITY,
            bound => bound.parse().ok()?,
        };
        buckets.push((bound, sample.value - before.value_of(sample)));
    }
    buckets.sort_by(|(a, _), (b, _)| a.total_cmp(b));
    let all = buckets.last()?.1;
    if all <= 0.0 {
        return None;
    }
    let rank = all * quantile;
    let (mut from, mut counted) = (0.0, 0.0);
    for (to, count) in buckets {
        if count >= rank {
            // For the `+Inf` bucket, only the lower bound is known.
            let is_open = to.is_infinite() || count <= counted;
            let fraction = (rank - counted) / (count - counted);
            return Some(if is_open {
                from
            } else {
                from + (to - from) * fraction
            });
        }
        (from, counted) = (to, count);
    }
    None
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    fn readings(before: &str, now: &str) -> (Reading, Reading) {
        let at = Instant::now();
        let later = at + Duration::from_secs(10);
        (Reading::of(before, at), Reading::of(now, later))
    }

    #[test]
    fn counters_become_rates_and_histograms_quantiles() {
        let (before, now) = readings(
            "roomcast_deliveries_total 100\n\
             roomcast_proposal_seconds_bucket{le=\"0.001\"} 5\n\
             roomcast_proposal_seconds_bucket{le=\"0.002\"} 5\n\
             roomcast_proposal_seconds_bucket{le=\"+Inf\"} 5\n",
            "roomcast_deliveries_total 350\n\
             roomcast_proposal_seconds_bucket{le=\"0.001\"} 5\n\
             roomcast_proposal_seconds_bucket{le=\"0.002\"} 15\n\
             roomcast_proposal_seconds_bucket{le=\"+Inf\"} 15\n",
        );
        let mut series = Series::default();
        series.add(&before, &now, 7);
        let report = series.report(1, usize::MAX, &now, Totals::default());
        assert_eq!(report.until_ms, 7);
        assert_eq!(report.series["deliveries"], [Some(25.0)]);
        assert_eq!(report.series["commit_p50_ms"], [Some(1.5)]);
        assert_eq!(report.series["sockets"], [None]);
        assert_eq!(report.series["sync_p99_ms"], [None], "nothing was written");
    }

    #[test]
    fn the_state_is_measured_against_its_own_limit() {
        let (before, now) = readings(
            "",
            "roomcast_resource_bytes{resource=\"reads\"} 7\n\
             roomcast_resource_bytes{resource=\"state\"} 30\n\
             roomcast_resource_max_bytes{resource=\"reads\"} 10\n\
             roomcast_resource_max_bytes{resource=\"state\"} 40\n",
        );
        let mut series = Series::default();
        series.add(&before, &before, 1);
        series.add(&before, &now, 2);
        let report = series.report(1, usize::MAX, &now, Totals::default());
        assert_eq!(report.series["state_percent"], [None, Some(75.0)]);
        assert_eq!(report.now["state_bytes"], Some(30.0));
        assert_eq!(report.now["state_max_bytes"], Some(40.0));
    }

    #[test]
    fn the_backup_has_an_age_only_if_one_is_recorded() {
        for (value, age) in [("90", Some(90.0)), ("NaN", None)] {
            let (_, now) = readings("", &format!("roomcast_backup_age_seconds {value}\n"));
            let report = Series::default().report(1, 0, &now, Totals::default());
            assert_eq!(report.now["backup_age_seconds"], age);
        }
    }

    #[test]
    fn a_series_keeps_one_hour_of_samples() {
        let (before, now) = readings("", "roomcast_sockets 4\n");
        let mut series = Series::default();
        for at in 0..limits::SAMPLES_MAX as u64 + 5 {
            series.add(&before, &now, at);
        }
        let report = series.report(1, usize::MAX, &now, Totals::default());
        assert_eq!(report.series["sockets"].len(), limits::SAMPLES_MAX);
        let few = series.report(1, 3, &now, Totals::default());
        assert_eq!(few.series["sockets"], [Some(4.0); 3]);
    }
}
