//! The proxies that are trusted to report a client's IP address.

use std::net::IpAddr;

use ipnet::{IpNet, Ipv4Net};

use super::error::Invalid;
use super::keys::ProxyKeys;
use super::pairs;
use super::reader::Reader;

const FORM: &str = "IP addresses or CIDR ranges separated by commas, for example \
     10.0.0.7,192.168.0.0/16,fd00::/8";

/// The addresses and networks of trusted proxies; empty by default.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrustedProxies {
    networks: Vec<IpNet>,
    pub(crate) header: ForwardedHeader,
}

/// The HTTP header in which trusted proxies report a client's address.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum ForwardedHeader {
    /// Either header, unless they contradict each other.
    #[default]
    Auto,
    XForwardedFor,
    Forwarded,
    /// Only the PROXY protocol counts.
    None,
}

impl ForwardedHeader {
    pub(super) fn parse(text: &str) -> Result<Self, Invalid> {
        match &*text.to_ascii_lowercase() {
            "auto" => Ok(Self::Auto),
            "x-forwarded-for" => Ok(Self::XForwardedFor),
            "forwarded" => Ok(Self::Forwarded),
            "none" => Ok(Self::None),
            _ => Err((
                format!("`{text}` is not a valid value"),
                "x-forwarded-for, forwarded, none or auto".to_owned(),
            )),
        }
    }
}

impl TrustedProxies {
    pub(super) fn read(reader: &mut Reader) -> Self {
        let keys = ProxyKeys::read(reader);
        Self {
            header: keys.header,
            ..keys.proxies
        }
    }

    /// Parses a comma-separated list of addresses and CIDR ranges.
    ///
    /// # Errors
    /// Returns the problem and the expected value.
    pub fn parse(text: &str) -> Result<Self, (String, String)> {
        let networks = pairs::items(text).map(|item| {
            let invalid: Invalid = (
                format!("has `{item}`, which is not an IP address or range"),
                FORM.to_owned(),
            );
            let single = item.parse::<IpAddr>().map(IpNet::from);
            single
                .or_else(|_| item.parse::<IpNet>())
                .map(canonical)
                .map_err(|_| invalid)
        });
        Ok(Self {
            networks: networks.collect::<Result<_, _>>()?,
            header: ForwardedHeader::Auto,
        })
    }

    /// Whether no proxy is trusted.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.networks.is_empty()
    }

    /// Whether `address` belongs to a trusted proxy. IPv4-mapped addresses count as IPv4.
    #[must_use]
    pub fn contains(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.networks
            .iter()
            .any(|network| network.contains(&address))
    }
}

/// Converts an IPv4-mapped range, such as `::ffff:10.0.0.0/104`, because addresses are compared
/// as IPv4.
fn canonical(network: IpNet) -> IpNet {
    match (network, network.network().to_canonical()) {
        // The network address of a shorter prefix has lost a bit of `::ffff`.
        (IpNet::V6(mapped), IpAddr::V4(address)) => {
            Ipv4Net::new_assert(address, mapped.prefix_len() - 96).into()
        }
        _ => network,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_trusted_if_a_listed_network_contains_it() {
        let list = "10.0.0.7, 192.168.0.0/16,fd00::/8,2001:db8::1,";
        let trusted = TrustedProxies::parse(list).unwrap();
        for (address, expected) in [
            ("10.0.0.7", true),
            ("10.0.0.8", false),
            ("192.168.255.1", true),
            ("192.169.0.1", false),
            ("::ffff:192.168.1.1", true),
            ("fd12::9", true),
            ("fe80::1", false),
            ("2001:db8::1", true),
            ("2001:db8::2", false),
        ] {
            let found = trusted.contains(address.parse().unwrap());
            assert_eq!(found, expected, "{address}");
        }
        let all = TrustedProxies::parse("0.0.0.0/0").unwrap();
        assert!(all.contains([1, 2, 3, 4].into()) && !all.contains("::1".parse().unwrap()));
        for (range, expected) in [
            ("::ffff:10.0.0.7", true),
            ("::ffff:10.0.0.0/104", true),
            ("::ffff:0.0.0.0/96", true),
            ("::ffff:11.0.0.0/104", false),
            ("::ffff:10.0.0.7/95", false),
            ("::/0", false),
        ] {
            let trusted = TrustedProxies::parse(range).unwrap();
            assert_eq!(trusted.contains([10, 0, 0, 7].into()), expected, "{range}");
        }
        assert!(TrustedProxies::parse("").unwrap().is_empty());
        for problem in [
            "balancer",
            "10.0.0.0/33",
            "::/129",
            "10.0.0.0/",
            "10.0.0/8",
            "1.2.3.4:5",
        ] {
            assert!(TrustedProxies::parse(problem).is_err(), "{problem}");
        }
    }
}
