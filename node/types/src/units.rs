//! Parses and formats the durations and sizes of settings.
//!
//! `humantime` and `bytesize` parse them. Their formatting is not used, because it rounds sizes and
//! writes months, whereas a setting must read back as the same value.

use std::time::Duration;

use bytesize::ByteSize;

type Units = [(&'static str, u64)];

const DURATION_UNITS: &Units = &[
    ("d", 86_400_000),
    ("h", 3_600_000),
    ("m", 60_000),
    ("s", 1_000),
    ("ms", 1),
];
const BYTES_UNITS: &Units = &[
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("KiB", 1 << 10),
    ("GB", 1_000_000_000),
    ("MB", 1_000_000),
    ("kB", 1_000),
    ("B", 1),
    ("", 1),
];
/// `humantime` panics if a sum of parts is exactly 2^64 seconds, which takes a longer text.
const DURATION_BYTES_MAX: usize = 24;

/// Parses `10m`, `1.5h` or `1h30m`. Returns `None` if the text is invalid or overflows
/// milliseconds. Rounds up to milliseconds, because zero turns some settings off.
#[must_use]
pub fn duration(text: &str) -> Option<Duration> {
    // `humantime` reads `M` as a month, and the author may mean a minute.
    if text.contains('M') || text.len() > DURATION_BYTES_MAX {
        return None;
    }
    let nanos = humantime::parse_duration(text).ok()?.as_nanos();
    let ms = nanos.div_ceil(1_000_000).try_into().ok()?;
    Some(Duration::from_millis(ms))
}

/// Parses `256MiB`, `1.5 GB` or `4096`. Returns `None` if the text is invalid or overflows. Rounds
/// down to bytes.
#[must_use]
pub fn bytes(text: &str) -> Option<u64> {
    let unit = text.trim_matches(|c: char| !c.is_alphabetic());
    // Docker and Java read `512m` as mebibytes, and Kubernetes as thousandths of a byte. `1.000`
    // probably means a thousand.
    if matches!(unit, "m" | "g" | "t") || (matches!(unit, "" | "B" | "b") && text.contains('.')) {
        return None;
    }
    // `bytesize` saturates.
    let ByteSize(bytes) = text.parse().ok()?;
    (bytes < u64::MAX).then_some(bytes)
}

/// Formats a duration in the largest exact unit, so that [`duration`] can parse it.
#[must_use]
pub fn show_duration(value: Duration) -> String {
    let ms = u64::try_from(value.as_millis()).unwrap_or(u64::MAX);
    show(ms, DURATION_UNITS)
}

/// Formats a size in the largest exact unit, so that [`bytes`] can parse it.
#[must_use]
pub fn show_bytes(value: u64) -> String {
    show(value, BYTES_UNITS)
}

/// Like [`show_bytes`], after rounding up to whole mebibytes.
#[must_use]
pub fn show_mebibytes(value: u64) -> String {
    format!("{}MiB", value.div_ceil(1 << 20))
}

fn show(value: u64, units: &Units) -> String {
    let exact = units
        .iter()
        .find(|(_, factor)| value >= *factor && value.is_multiple_of(*factor));
    match exact.or(units.last()) {
        Some((name, factor)) => format!("{}{name}", value / factor),
        None => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_need_an_unambiguous_unit() {
        for (text, ms) in [
            ("10m", 600_000),
            ("2 m", 120_000),
            ("500ms", 500),
            ("0s", 0),
            ("3d", 259_200_000),
            ("10min", 600_000),
            ("10 minutes", 600_000),
            ("1 hour", 3_600_000),
            ("30sec", 30_000),
            ("1.5h", 5_400_000),
            ("0.0001s", 1),
            ("2w", 1_209_600_000),
            ("1h30m", 5_400_000),
        ] {
            assert_eq!(duration(text), Some(Duration::from_millis(ms)), "{text}");
        }
        for text in [
            "",
            "10",
            "m",
            "-1s",
            "1M",
            "1h 1M",
            "1.s",
            ".5s",
            "1.2.3s",
            "1,5s",
            "5S",
            "99999999999999999d",
            "30500568904943w25215s1000ms",
        ] {
            assert_eq!(duration(text), None, "{text:?}");
        }
    }

    #[test]
    fn sizes_distinguish_decimal_from_binary_units() {
        for (text, count) in [
            ("4096", 4096),
            ("1MB", 1_000_000),
            ("1 MiB", 1_048_576),
            ("2GiB", 2 << 30),
            ("7B", 7),
            ("1kB", 1_000),
            ("1Gi", 1 << 30),
            ("64Mi", 64 << 20),
            ("1G", 1_000_000_000),
            ("64mb", 64_000_000),
            ("1Ti", 1 << 40),
            ("1.5Gi", 3 << 29),
            ("0.1KiB", 102),
        ] {
            assert_eq!(bytes(text), Some(count), "{text}");
        }
        for text in [
            "",
            "MB",
            "512m",
            "1 g ",
            "1,5GB",
            "-1",
            "0x10",
            "1.000",
            "99999999999999GiB",
        ] {
            assert_eq!(bytes(text), None, "{text:?}");
        }
    }

    #[test]
    fn formatted_durations_and_sizes_round_trip() {
        for ms in [0, 1, 999, 1_000, 60_000, 90_000, 3_600_000, 86_400_000] {
            let value = Duration::from_millis(ms);
            assert_eq!(duration(&show_duration(value)), Some(value));
        }
        for count in [0, 1, 1_000, 1_024, 1_000_000, 1 << 20, 1_000_001, 5 << 30] {
            assert_eq!(bytes(&show_bytes(count)), Some(count));
        }
        assert_eq!(show_duration(Duration::from_secs(600)), "10m");
        assert_eq!(show_bytes(256 << 20), "256MiB");
    }
}
