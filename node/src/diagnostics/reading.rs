//! Parses a snapshot of this process's metrics.

use std::time::Instant;

/// A value with its labels.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Sample {
    pub(super) metric: String,
    pub(super) labels: Vec<(String, String)>,
    pub(super) value: f64,
}

/// The values of all metrics at one moment.
#[derive(Debug, Clone)]
pub(super) struct Reading {
    pub(super) at: Instant,
    samples: Vec<Sample>,
}

impl Sample {
    pub(super) fn label(&self, name: &str) -> Option<&str> {
        let mut labels = self.labels.iter();
        let found = labels.find(|(label, _)| label == name);
        found.map(|(_, value)| value.as_str())
    }

    fn series_labels(&self) -> impl Iterator<Item = &(String, String)> {
        self.labels.iter().filter(|(name, _)| name != "le")
    }
}

impl Reading {
    /// Reads Prometheus' text format, as this process writes it.
    pub(super) fn of(text: &str, at: Instant) -> Self {
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let mut samples: Vec<Sample> = lines.filter_map(sample).collect();
        // The text lists series in an order that differs between processes. The buckets of one
        // histogram keep their order.
        samples.sort_by(|a, b| a.series_labels().cmp(b.series_labels()));
        Self { at, samples }
    }

    /// All samples of a metric.
    pub(super) fn of_metric<'a>(&'a self, metric: &'a str) -> impl Iterator<Item = &'a Sample> {
        let samples = self.samples.iter();
        samples.filter(move |sample| sample.metric == metric)
    }

    /// The sum of a metric's samples; `None` when there is none.
    pub(super) fn sum(&self, metric: &str) -> Option<f64> {
        let values = self.of_metric(metric).map(|sample| sample.value);
        // NaN marks something that is permanently gone, such as a removed node.
        let values = values.filter(|value| !value.is_nan());
        values.reduce(|sum, value| sum + value)
    }

    /// This reading's value for the metric and labels of `other`. It is 0 if absent, because a
    /// counter starts at 0.
    pub(super) fn value_of(&self, other: &Sample) -> f64 {
        let mut found = self.of_metric(&other.metric);
        let found = found.find(|sample| sample.labels == other.labels);
        found.map_or(0.0, |sample| sample.value)
    }
}

/// Parses a line of the form `name{label="value",…} 1.5`.
fn sample(line: &str) -> Option<Sample> {
    let (series, value) = line.rsplit_once(' ')?;
    let (metric, labels) = match series.split_once('{') {
        None => (series, Vec::new()),
        Some((metric, labels)) => (metric, read_labels(labels.strip_suffix('}')?)),
    };
    Some(Sample {
        metric: metric.to_owned(),
        labels,
        value: value.parse().ok()?,
    })
}

fn read_labels(mut text: &str) -> Vec<(String, String)> {
    let mut labels = Vec::new();
    while let Some((name, rest)) = text.split_once("=\"") {
        let mut value = String::new();
        let mut chars = rest.char_indices();
        let end = loop {
            match chars.next() {
                Some((at, '"')) => break at + 1,
                Some((_, '\\')) => match chars.next() {
                    Some((_, 'n')) => value.push('\n'),
                    Some((_, escaped)) => value.push(escaped),
                    None => break rest.len(),
                },
                Some((_, plain)) => value.push(plain),
                None => break rest.len(),
            }
        };
        labels.push((name.to_owned(), value));
        text = rest[end..].trim_start_matches(',');
    }
    labels
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_are_sorted_and_buckets_keep_their_order() {
        let text = "a{g=\"2\",le=\"5\"} 3\na{g=\"1\",le=\"5\"} 1\na{g=\"1\",le=\"10\"} 2\n";
        let reading = Reading::of(text, Instant::now());
        let values: Vec<f64> = reading.of_metric("a").map(|sample| sample.value).collect();
        assert_eq!(values, [1.0, 2.0, 3.0]);
    }

    #[test]
    fn labels_with_special_characters_are_parsed() {
        let text = "# HELP a b\n\
            plain_total 3\n\
            odd{who=\"a \\\"b\\\", {c}\\\\\",kind=\"\"} 1.5\n\
            odd{who=\"x\",kind=\"y\"} 2\n";
        let reading = Reading::of(text, Instant::now());
        assert_eq!(reading.sum("plain_total"), Some(3.0));
        assert_eq!(reading.sum("odd"), Some(3.5));
        assert_eq!(reading.sum("none"), None);
        let first = reading.of_metric("odd").next().unwrap();
        assert_eq!(first.label("who"), Some("a \"b\", {c}\\"));
        assert_eq!(first.label("kind"), Some(""));
        assert_eq!(reading.value_of(first), 1.5);
    }
}
