//! Determines a request's client address for logs, applications and per-IP limits. Forwarding
//! headers count only from trusted proxies, because any client can send them.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use http::header::{FORWARDED, HeaderMap, HeaderName, HeaderValue};
use roomcast_platform::logging::LogThrottle;

use crate::config::{ForwardedHeader, TrustedProxies};

const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

/// Returns the client address of a request received from `remote`: the nearest hop that is not a
/// trusted proxy. The port is 0 if no proxy reports it.
pub(super) fn client(
    trusted: &TrustedProxies,
    remote: SocketAddr,
    headers: &HeaderMap,
) -> SocketAddr {
    if !trusted.contains(remote.ip()) {
        return remote;
    }
    let common = || nearest(trusted, remote, headers, &X_FORWARDED_FOR, address);
    let standard = || nearest(trusted, remote, headers, &FORWARDED, forwarded);
    match trusted.header {
        ForwardedHeader::None => remote,
        ForwardedHeader::XForwardedFor => common(),
        ForwardedHeader::Forwarded => standard(),
        ForwardedHeader::Auto if !headers.contains_key(X_FORWARDED_FOR) => standard(),
        ForwardedHeader::Auto => reconcile(trusted, common(), standard()),
    }
}

/// Chooses between the results of the two headers. If they name different clients, the client may
/// have written either one, so its address is unknown. Unlike a proxy's private address, the
/// unspecified address is subject to the per-IP limits.
fn reconcile(trusted: &TrustedProxies, common: SocketAddr, standard: SocketAddr) -> SocketAddr {
    static CONFLICTS: LogThrottle = LogThrottle::new();
    let agree = common.ip().to_canonical() == standard.ip().to_canonical();
    if agree || trusted.contains(standard.ip()) {
        return common;
    }
    if trusted.contains(common.ip()) {
        return standard;
    }
    CONFLICTS.count("", |_, count| {
        tracing::warn!(
            count,
            "X-Forwarded-For and Forwarded name different clients; set forwarded-header to the \
             header that your proxy writes"
        );
    });
    (Ipv4Addr::UNSPECIFIED, 0).into()
}

/// Returns the nearest hop in one header that is not a trusted proxy.
fn nearest(
    trusted: &TrustedProxies,
    remote: SocketAddr,
    headers: &HeaderMap,
    name: &HeaderName,
    read: fn(&str) -> Option<SocketAddr>,
) -> SocketAddr {
    let mut nearest = remote;
    for hop in items_in_reverse(headers, name) {
        // Hops before an unreadable one were not reported by a trusted proxy.
        let Some(address) = hop.and_then(read) else {
            return nearest;
        };
        nearest = address;
        if !trusted.contains(address.ip()) {
            return nearest;
        }
    }
    nearest
}

/// Iterates over a header's list items from last to first. Yields `None` for a non-text item.
fn items_in_reverse<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> impl Iterator<Item = Option<&'a str>> {
    let values = headers.get_all(name).iter().rev();
    let items = |value: &'a HeaderValue| {
        // Split first, so that a client's invalid bytes cannot hide the item that a proxy appends.
        let items = value.as_bytes().rsplit(|byte| *byte == b',');
        items.map(|item| str::from_utf8(item).ok().map(str::trim))
    };
    values.flat_map(items)
}

/// Parses the `for` parameter of a `Forwarded` element (RFC 7239, section 4).
fn forwarded(element: &str) -> Option<SocketAddr> {
    let mut pairs = element.split(';').filter_map(|pair| pair.split_once('='));
    let (_, node) = pairs.find(|(name, _)| name.trim().eq_ignore_ascii_case("for"))?;
    let node = node.trim().trim_matches('"');
    // An obfuscated port begins with an underscore (section 6.3).
    address(node.split_once(":_").map_or(node, |(host, _)| host))
}

/// Parses an address with an optional port. IPv6 addresses may be in brackets.
fn address(text: &str) -> Option<SocketAddr> {
    if let Ok(address) = text.parse::<SocketAddr>() {
        return Some(address);
    }
    let bare = text
        .strip_prefix('[')
        .and_then(|text| text.strip_suffix(']'));
    let address: IpAddr = bare.unwrap_or(text).parse().ok()?;
    Some((address, 0).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(remote: &str, headers: &[(&'static str, &'static str)]) -> String {
        let trusted = TrustedProxies::parse("10.0.0.0/8,fd00::/8").unwrap();
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(*name, HeaderValue::from_bytes(value.as_bytes()).unwrap());
        }
        client(&trusted, remote.parse().unwrap(), &map).to_string()
    }

    #[test]
    fn the_client_is_the_nearest_address_that_is_not_a_trusted_proxy() {
        let balancer = "10.0.0.1:9";
        for (list, client) in [
            ("1.2.3.4", "1.2.3.4:0"),
            ("6.6.6.6, 1.2.3.4, 10.0.0.2", "1.2.3.4:0"),
            ("1.2.3.4:567,10.0.0.2:8", "1.2.3.4:567"),
            ("2001:db8::7", "[2001:db8::7]:0"),
            ("[2001:db8::7]:5", "[2001:db8::7]:5"),
            ("10.0.0.3, 10.0.0.2", "10.0.0.3:0"),
            ("1.2.3.4, unknown", balancer),
            ("1.2.3.4, unknown, 10.0.0.2", "10.0.0.2:0"),
            ("", balancer),
            ("ü, 1.2.3.4", "1.2.3.4:0"),
        ] {
            assert_eq!(
                found(balancer, &[("x-forwarded-for", list)]),
                client,
                "{list}"
            );
            let told = found("[::ffff:10.0.0.1]:9", &[("x-forwarded-for", list)]);
            let own = client == balancer;
            assert_eq!(told == "[::ffff:10.0.0.1]:9", own, "{list}");
        }
        assert_eq!(found(balancer, &[]), balancer);
        let two = [
            ("x-forwarded-for", "1.1.1.1"),
            ("x-forwarded-for", "2.2.2.2"),
        ];
        assert_eq!(found(balancer, &two), "2.2.2.2:0");
    }

    #[test]
    fn forwarding_headers_from_an_untrusted_address_are_ignored() {
        let headers = [("x-forwarded-for", "1.2.3.4"), ("forwarded", "for=1.2.3.4")];
        assert_eq!(found("9.9.9.9:9", &headers), "9.9.9.9:9");
    }

    #[test]
    fn the_forwarded_header_is_used_if_x_forwarded_for_is_absent() {
        let balancer = "[fd00::1]:9";
        for (list, client) in [
            ("for=192.0.2.60;proto=http;by=203.0.113.43", "192.0.2.60:0"),
            (
                "for=6.6.6.6, proto=https; For=\"[2001:db8::17]:47\"",
                "[2001:db8::17]:47",
            ),
            ("for=1.2.3.4, for=_hidden", balancer),
            ("proto=https", balancer),
            ("for=\"1.2.3.4:_hidden\"", "1.2.3.4:0"),
        ] {
            assert_eq!(found(balancer, &[("forwarded", list)]), client, "{list}");
        }
    }

    #[tokio::test]
    async fn a_client_cannot_choose_its_address_with_the_other_header() {
        let mut trusted = TrustedProxies::parse("10.0.0.1").unwrap();
        for (header, common, expected) in [
            (ForwardedHeader::Auto, "1.2.3.4", "1.2.3.4:0"),
            (ForwardedHeader::Auto, "10.0.0.1", "1.2.3.4:0"),
            (ForwardedHeader::Auto, "unknown", "1.2.3.4:0"),
            (ForwardedHeader::Auto, "10.6.6.6", "0.0.0.0:0"),
            (ForwardedHeader::Forwarded, "10.6.6.6", "1.2.3.4:0"),
            (ForwardedHeader::XForwardedFor, "5.6.7.8", "5.6.7.8:0"),
            (ForwardedHeader::None, "1.2.3.4", "10.0.0.1:9"),
        ] {
            trusted.header = header;
            let headers = HeaderMap::from_iter([
                (FORWARDED, HeaderValue::from_static("for=1.2.3.4")),
                (X_FORWARDED_FOR, HeaderValue::from_static(common)),
            ]);
            let found = client(&trusted, ([10, 0, 0, 1], 9).into(), &headers);
            assert_eq!(found.to_string(), expected, "{header:?} {common}");
        }
        assert!(crate::config::is_public(Ipv4Addr::UNSPECIFIED.into()));
    }
}
