//! Parses and formats durations and sizes, each written as a number and a unit.

use std::time::Duration;

type Units = [(&'static str, u64)];

/// The canonical units, which are also used for formatting.
const DURATION_UNITS: &Units = &[
    ("d", 86_400_000),
    ("h", 3_600_000),
    ("m", 60_000),
    ("s", 1_000),
    ("ms", 1),
];
/// Other spellings that are accepted.
const DURATION_NAMES: &Units = &[
    ("w", 604_800_000),
    ("week", 604_800_000),
    ("weeks", 604_800_000),
    ("day", 86_400_000),
    ("days", 86_400_000),
    ("hr", 3_600_000),
    ("hour", 3_600_000),
    ("hours", 3_600_000),
    ("min", 60_000),
    ("mins", 60_000),
    ("minute", 60_000),
    ("minutes", 60_000),
    ("sec", 1_000),
    ("secs", 1_000),
    ("second", 1_000),
    ("seconds", 1_000),
];
/// The canonical units, which are also used for formatting.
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
/// Other spellings that are accepted, including those of Kubernetes. Lowercase `m` and `g` are not:
/// some tools read them as powers of 1024, and others as powers of 1000.
const BYTES_NAMES: &Units = &[
    ("TiB", 1 << 40),
    ("Ti", 1 << 40),
    ("Gi", 1 << 30),
    ("Mi", 1 << 20),
    ("Ki", 1 << 10),
    ("TB", 1_000_000_000_000),
    ("T", 1_000_000_000_000),
    ("G", 1_000_000_000),
    ("gb", 1_000_000_000),
    ("M", 1_000_000),
    ("mb", 1_000_000),
    ("k", 1_000),
    ("K", 1_000),
    ("KB", 1_000),
    ("kb", 1_000),
];

/// Parses `10m` or `500ms`. Returns `None` if the text is invalid or overflows milliseconds.
#[must_use]
pub fn duration(text: &str) -> Option<Duration> {
    scaled(text, [DURATION_UNITS, DURATION_NAMES]).map(Duration::from_millis)
}

/// Parses `256MiB`, `1MB`, `1 MB` or `4096`. Returns `None` if the text is invalid or overflows.
#[must_use]
pub fn bytes(text: &str) -> Option<u64> {
    scaled(text, [BYTES_UNITS, BYTES_NAMES])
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

/// Rounds up, because zero turns some settings off. The smallest unit takes no fraction, because
/// `1.000` probably means a thousand.
fn scaled(text: &str, units: [&Units; 2]) -> Option<u64> {
    let unit = text.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    let number = text.strip_suffix(unit)?;
    let mut units = units.into_iter().flatten();
    let (_, factor) = units.find(|(name, _)| *name == unit.trim_start())?;
    let parts = number.split_once('.').filter(|_| *factor > 1);
    let (whole, fraction) = parts.unwrap_or((number, "0"));
    let scale = |digits: &str| digits.parse::<u128>().ok()?.checked_mul((*factor).into());
    let divisor = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
    let sum = scale(whole)?.checked_add(scale(fraction)?.div_ceil(divisor))?;
    sum.try_into().ok()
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
    fn durations_are_a_number_and_a_unit() {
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
        ] {
            assert_eq!(duration(text), Some(Duration::from_millis(ms)), "{text}");
        }
        for text in [
            "",
            "10",
            "m",
            "-1s",
            "1.500ms",
            "1.s",
            ".5s",
            "1.2.3s",
            "1,5s",
            "1h30m",
            " 5s",
            "5S",
            "99999999999999999d",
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
            ("0.1KiB", 103),
        ] {
            assert_eq!(bytes(text), Some(count), "{text}");
        }
        for text in [
            "",
            "MB",
            "1m",
            "1g",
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
