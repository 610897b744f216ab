//! Tests that the released metrics, which dashboards and alerts read, still exist.

use roomcast::metrics::METRICS;

use super::{RELEASES, expect_kept, released_text};

#[test]
fn every_released_metric_is_still_counted() {
    let text = RELEASES
        .map(|release| released_text(release, "metrics.txt"))
        .concat();
    let lines = text.lines();
    assert!(lines.clone().count() > 60, "the list is not found");
    let kept = |line: &&str| {
        let mut words = line.split(' ');
        let (kind, name) = (words.next().unwrap(), words.next().unwrap());
        METRICS.iter().any(|metric| {
            let same = metric.name == name && format!("{:?}", metric.kind) == kind;
            same && words.clone().all(|label| metric.labels.contains(&label))
        })
    };
    let missing = lines.filter(|line| !kept(line)).map(ToOwned::to_owned);
    expect_kept("metrics", &missing.collect::<Vec<_>>());
}
