//! Tests of the metrics table and the recorder.

use std::collections::BTreeSet;

use super::*;

#[test]
fn names_are_unique_and_end_with_their_unit_or_total() {
    let names: BTreeSet<_> = METRICS.iter().map(|metric| metric.name).collect();
    assert_eq!(names.len(), METRICS.len());
    for metric in METRICS {
        let total = metric.name.ends_with("_total");
        assert_eq!(total, metric.kind == Kind::Counter, "{}", metric.name);
        assert!(metric.name.starts_with("roomcast_") && !metric.help.ends_with('.'));
    }
}

#[test]
fn installing_twice_returns_the_same_recorder() {
    let (first, second) = (install().unwrap(), install().unwrap());
    deliveries().increment(0);
    assert!(
        first
            .render()
            .contains("# TYPE roomcast_deliveries_total counter\n")
    );
    assert!(
        second
            .render()
            .contains("# TYPE roomcast_deliveries_total counter\n")
    );
}

#[test]
fn metrics_are_rendered_with_their_help_text() {
    let recorder = buckets(PrometheusBuilder::new()).build_recorder();
    let rendered = Metrics(recorder.handle());
    metrics::with_local_recorder(&recorder, || {
        METRICS.iter().for_each(describe);
        resumes("recovered").increment(2);
        applied_index(3.to_string()).set(17.0);
        metrics::histogram!("roomcast_batch_operations").record(3.0);
    });
    let text = rendered.render();
    for line in [
        "roomcast_replayed_events_total 0\n",
        "# HELP roomcast_resumes_total Session recovery attempts, by result: recovered, or the \
         reason for failure\n",
        "# TYPE roomcast_resumes_total counter\n",
        "roomcast_resumes_total{result=\"recovered\"} 2\n",
        "roomcast_applied_index{group=\"3\"} 17\n",
        "roomcast_batch_operations_bucket{le=\"4\"} 1\n",
    ] {
        assert!(text.contains(line), "{line} in\n{text}");
    }
}
