use http::{HeaderName, HeaderValue};

use super::*;

/// The clock of these tests.
const NOW_MS: u64 = 1_790_000_000_000;

fn detect(query: &str, headers: &HeaderMap) -> ClientKind {
    let transport = if query.contains("transport=polling") {
        Transport::Polling
    } else {
        Transport::WebSocket
    };
    let now = UNIX_EPOCH + Duration::from_millis(NOW_MS);
    ClientKind::detect(query, headers, transport, now)
}

#[test]
fn each_client_library_is_detected_from_its_handshake() {
    let table = include_str!("../../testdata/clients.txt");
    let lines = table.lines();
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    for line in lines {
        let mut parts = line.split(" | ");
        let mut next = || parts.next().unwrap();
        let (kind, _who, query) = (next(), next(), next());
        let headers = parts.map(|header| {
            let (name, value) = header.split_once(": ").unwrap();
            let name = HeaderName::from_bytes(name.as_bytes()).unwrap();
            (name, HeaderValue::from_str(value).unwrap())
        });
        assert_eq!(detect(query, &headers.collect()).label(), kind, "{line}");
    }
}

/// Flutter Web before version 3 stamps its polling with its clock.
#[test]
fn a_clock_in_base_36_may_be_off_by_an_hour() {
    let browser = HeaderValue::from_static("Mozilla/5.0");
    let headers = HeaderMap::from_iter([(USER_AGENT, browser)]);
    for (off_ms, kind) in [
        (3_500_000, ClientKind::Other),
        (3_700_000, ClientKind::ScriptPolling),
    ] {
        let stamp = in_base_36(NOW_MS + off_ms);
        let query = format!("EIO=4&transport=polling&t={stamp}");
        assert_eq!(detect(&query, &headers), kind, "{stamp}");
    }
}

fn in_base_36(mut number: u64) -> String {
    let mut digits = Vec::new();
    while number > 0 {
        digits.extend(char::from_digit((number % 36) as u32, 36));
        number /= 36;
    }
    digits.iter().rev().collect()
}

#[test]
fn each_client_kind_has_a_unique_number_and_label() {
    for (number, kind) in ClientKind::ALL.into_iter().enumerate() {
        assert_eq!(kind as usize, number);
        assert_eq!(ClientKind::numbered(number as u32), kind);
        let alike = ClientKind::ALL
            .iter()
            .filter(|other| other.label() == kind.label());
        assert_eq!(alike.count(), 1, "{kind:?}");
    }
    assert_eq!(ClientKind::numbered(1000), ClientKind::Unjudged);
}
