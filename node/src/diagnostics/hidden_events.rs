//! Reports the events that a change of retention has hidden.

use roomcast_cluster::Cluster;
use roomcast_platform::metrics;

use super::reading::Reading;

/// The name of the alert rule.
pub(super) const RULE: &str = "EventsHidden";

/// Updates the metrics of the grace periods.
pub(super) fn sample(cluster: &Cluster) {
    let grace = cluster.grace();
    metrics::events_hidden().set(grace.hidden_events as f64);
    metrics::grace_periods().set(grace.periods as f64);
    metrics::grace_remaining_seconds().set(grace.remaining.unwrap_or_default().as_secs_f64());
}

/// How many events are hidden, and when they will be deleted. The time is rounded down.
pub(super) fn detail(now: &Reading) -> String {
    let value = |metric: &str| now.sum(metric).unwrap_or(0.0) as u64;
    let events = match value("roomcast_events_hidden") {
        1 => "1 event is".to_owned(),
        count => format!("{count} events are"),
    };
    let time = match value("roomcast_grace_remaining_seconds") {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3_600),
    };
    format!("{events} hidden; permanent deletion begins in {time}")
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn the_detail_never_promises_more_time_than_remains() {
        let metrics = "roomcast_events_hidden 5\nroomcast_grace_remaining_seconds 86399.9";
        assert_eq!(
            detail(&Reading::of(metrics, Instant::now())),
            "5 events are hidden; permanent deletion begins in 23 h"
        );
    }
}
