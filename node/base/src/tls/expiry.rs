//! Parses a certificate's expiry time (RFC 5280, 4.1.2.5), which rustls does not expose for a
//! server's own certificate.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::der::{SEQUENCE, element, inside};

/// The tag of the version field, which version 1 certificates omit.
const VERSION: u8 = 0xa0;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;

/// Returns the `notAfter` time of a DER certificate, or `None` if it is malformed.
pub(super) fn expiry(mut certificate: &[u8]) -> Option<SystemTime> {
    let mut signed = inside(SEQUENCE, &mut certificate)?;
    let mut rest = inside(SEQUENCE, &mut signed)?;
    if rest.first() == Some(&VERSION) {
        element(&mut rest)?;
    }
    // Skip the serial number, the signature algorithm and the issuer.
    for _ in 0..3 {
        element(&mut rest)?;
    }
    let mut validity = inside(SEQUENCE, &mut rest)?;
    let _not_before = element(&mut validity)?;
    let (tag, time) = element(&mut validity)?;
    let seconds = match tag {
        UTC_TIME => {
            let (year, rest) = number(time, 2)?;
            let century = if year < 50 { 2000 } else { 1900 };
            seconds(century + year, rest)?
        }
        GENERALIZED_TIME => {
            let (year, rest) = number(time, 4)?;
            seconds(year, rest)?
        }
        _ => return None,
    };
    UNIX_EPOCH.checked_add(Duration::from_secs(seconds))
}

fn number(text: &[u8], digits: usize) -> Option<(u64, &[u8])> {
    let (number, rest) = text.split_at_checked(digits)?;
    let number = std::str::from_utf8(number).ok()?.parse().ok()?;
    Some((number, rest))
}

/// Converts a year and `MMDDHHMMSSZ` to Unix time. Earlier dates are clamped to 1970-01-01.
fn seconds(year: u64, rest: &[u8]) -> Option<u64> {
    let (month, rest) = number(rest, 2)?;
    let (day, rest) = number(rest, 2)?;
    let (hour, rest) = number(rest, 2)?;
    let (minute, rest) = number(rest, 2)?;
    let (second, _) = number(rest, 2)?;
    if !(1..=12).contains(&month) || !(1..=31).contains(&day) {
        return None;
    }
    // Start each year in March, so that the leap day is its last day.
    let (year, month) = match month {
        1 | 2 => (year.checked_sub(1)?, month + 9),
        _ => (year, month - 3),
    };
    let days = year * 365 + year / 4 - year / 100 + year / 400 + (month * 153 + 2) / 5 + day - 1;
    // Subtract the days from March of year 0 to the Unix epoch.
    let days = days.saturating_sub(719_468);
    Some(days * 86_400 + hour * 3_600 + minute * 60 + second)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::testing::Authority;

    #[test]
    fn times_are_those_of_the_calendar() {
        for (year, rest, unix) in [
            (1970, "0101000000Z", 0),
            (1950, "0101000000Z", 0),
            (2000, "0229120000Z", 951_825_600),
            (2026, "1222203233Z", 1_797_971_553),
            (9999, "1231235959Z", 253_402_300_799),
        ] {
            assert_eq!(seconds(year, rest.as_bytes()), Some(unix), "{year}{rest}");
        }
        assert_eq!(seconds(2026, b"1322203233Z"), None);
        assert_eq!(seconds(2026, b"12"), None);
    }

    #[test]
    fn the_end_of_a_certificate_is_found_and_damage_is_no_end() {
        let authority = Authority::new();
        for year in [2031, 2049, 2050, 2077] {
            let until = rcgen::date_time_ymd(year, 6, 1);
            let certificate = authority.issue_until(until).der;
            let unix = u64::try_from(until.unix_timestamp()).unwrap();
            let expected = UNIX_EPOCH + Duration::from_secs(unix);
            assert_eq!(expiry(&certificate), Some(expected));
            for length in 0..60 {
                assert_eq!(expiry(&certificate[..length]), None);
            }
        }
    }
}
