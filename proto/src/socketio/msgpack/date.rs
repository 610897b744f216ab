//! Converts between a JavaScript `Date` and the text that `JSON.stringify` writes for it.

/// The range of a `Date` on either side of 1970, in milliseconds (ECMAScript, "Time Values").
const MILLISECONDS_MAX: u64 = 8_640_000_000_000_000;
const DAY: i64 = 86_400_000;

/// `2026-01-31T23:59:59.000Z`; years outside of 0 to 9999 have a sign and six digits. `None` where
/// a `Date` would be invalid.
pub(super) fn iso_8601(milliseconds: i64) -> Option<String> {
    if milliseconds.unsigned_abs() > MILLISECONDS_MAX {
        return None;
    }
    let (year, month, day) = civil(milliseconds.div_euclid(DAY));
    let time = milliseconds.rem_euclid(DAY);
    let year = match year {
        0..=9999 => format!("{year:04}"),
        _ => format!("{year:+07}"),
    };
    let (seconds, thousandths) = (time / 1000, time % 1000);
    let (hours, minutes, seconds) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    Some(format!(
        "{year}-{month:02}-{day:02}T{hours:02}:{minutes:02}:{seconds:02}.{thousandths:03}Z"
    ))
}

/// Converts days since 1970-01-01 to year, month and day. It uses 400-year eras that start on 1
/// March, so that a leap day is the last day of its year.
fn civil(days: i64) -> (i64, i64, i64) {
    let days = days + 719_468;
    let (era, day_of_era) = (days.div_euclid(146_097), days.rem_euclid(146_097));
    let leaps = day_of_era / 1_460 - day_of_era / 36_524 + day_of_era / 146_096;
    let year_of_era = (day_of_era - leaps) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let from_march = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * from_march + 2) / 5 + 1;
    let month = (from_march + 2) % 12 + 1;
    let year = year_of_era + era * 400 + i64::from(month <= 2);
    (year, month, day)
}

/// The inverse of [`iso_8601`]. Returns `None` for any text that it does not write.
pub(super) fn from_iso_8601(text: &str) -> Option<i64> {
    let year_length = if text.starts_with(['+', '-']) { 7 } else { 4 };
    let (year, rest) = text.split_at_checked(year_length)?;
    let part = |from: usize, to: usize| rest.get(from..to)?.parse::<i64>().ok();
    let day = days(year.parse().ok()?, part(1, 3)?, part(4, 6)?);
    let time = part(7, 9)? * 3_600_000 + part(10, 12)? * 60_000 + part(13, 15)? * 1000;
    let milliseconds = day * DAY + time + part(16, 19)?;
    // Accept only the canonical form.
    (iso_8601(milliseconds)? == text).then_some(milliseconds)
}

/// The inverse of [`civil`].
fn days(year: i64, month: i64, day: i64) -> i64 {
    let year = year - i64::from(month <= 2);
    let (era, year_of_era) = (year.div_euclid(400), year.rem_euclid(400));
    let from_march = (month + 9) % 12;
    let day_of_year = (153 * from_march + 2) / 5 + day - 1;
    let day_of_era = year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year;
    era * 146_097 + day_of_era - 719_468
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each written by `new Date(ms).toJSON()`.
    #[test]
    fn dates_read_as_javascript_writes_them() {
        for (ms, text) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (-1, "1969-12-31T23:59:59.999Z"),
            (1_582_934_400_000, "2020-02-29T00:00:00.000Z"),
            (951_782_399_999, "2000-02-28T23:59:59.999Z"),
            (-62_167_219_200_001, "-000001-12-31T23:59:59.999Z"),
            (253_402_300_800_000, "+010000-01-01T00:00:00.000Z"),
            (8_640_000_000_000_000, "+275760-09-13T00:00:00.000Z"),
            (-8_640_000_000_000_000, "-271821-04-20T00:00:00.000Z"),
        ] {
            assert_eq!(iso_8601(ms).as_deref(), Some(text), "{ms}");
            assert_eq!(from_iso_8601(text), Some(ms), "{text}");
        }
        for ms in [8_640_000_000_000_001, i64::MAX, i64::MIN] {
            assert_eq!(iso_8601(ms), None);
        }
        for text in [
            "",
            "2020",
            "2020-02-30T00:00:00.000Z",
            "2020-02-29 00:00:00.000Z",
            "€20-02",
        ] {
            assert_eq!(from_iso_8601(text), None, "{text}");
        }
    }
}
