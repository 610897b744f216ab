//! Per-IP limits on connections, sessions and handshakes. Rejected clients retry automatically.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use roomcast_engine::Refused;
use roomcast_platform::limiter::{Limiter, Permit, User, table};
use roomcast_platform::logging::LogThrottle;
use roomcast_platform::metrics;
use roomcast_platform::rates::Buckets;
use tokio::time::Instant;

use super::respond::refused;
use crate::config::{CountedAddresses, RatesSection, is_public};

static REACHED: LogThrottle = LogThrottle::new();

/// The client port's per-IP limits. Clones share their counts. The default has no limits.
#[derive(Debug, Clone, Default)]
pub struct Addresses {
    /// Whether the limits also apply to private addresses.
    counts_private: bool,
    /// Concurrent sessions.
    sessions: Option<Arc<Limiter<IpAddr>>>,
    /// Concurrent HTTP connections, with the same limit as sessions.
    connections: Option<Arc<Limiter<IpAddr>>>,
    /// Handshakes per second.
    handshakes: Option<Arc<Buckets>>,
}

impl From<&RatesSection> for Addresses {
    fn from(config: &RatesSection) -> Self {
        Self {
            counts_private: config.counted_addresses == CountedAddresses::All,
            sessions: config
                .sessions_per_address
                .map(|max| table::SESSIONS_PER_ADDRESS.limiter_from(max)),
            connections: config
                .sessions_per_address
                .map(|max| table::CONNECTIONS_PER_ADDRESS.limiter_from(max)),
            handshakes: config
                .handshakes_per_address
                .map(Buckets::new)
                .map(Arc::new),
        }
    }
}

impl Addresses {
    /// Reserves a slot for a new connection.
    ///
    /// # Errors
    /// The address is at its connection limit.
    pub(super) fn connection(&self, remote: IpAddr) -> Result<Option<Permit<IpAddr>>, Full> {
        match (&self.connections, self.limit_key(remote)) {
            (Some(connections), Some(address)) => {
                let slot = connections.try_reserve(&address, 1).ok_or(Full);
                slot.map(Some)
                    .inspect_err(|_| log(connections.name(), remote))
            }
            _ => Ok(None),
        }
    }

    /// Reserves a slot for a new session.
    ///
    /// # Errors
    /// The address is at its session limit or exceeds its handshake rate.
    pub(super) fn session(&self, remote: IpAddr) -> Result<Option<Permit<IpAddr>>, Refused> {
        let Some(address) = self.limit_key(remote) else {
            return Ok(None);
        };
        if let Some(handshakes) = &self.handshakes
            && handshakes.try_take(address, Instant::now()).is_err()
        {
            metrics::limits_reached(HANDSHAKES).increment(1);
            log(HANDSHAKES, remote);
            return Err(refused("too many handshakes from this address"));
        }
        let Some(sessions) = &self.sessions else {
            return Ok(None);
        };
        let slot = sessions.try_reserve(&address, 1).map(Some);
        slot.ok_or_else(|| {
            log(sessions.name(), remote);
            refused("too many sessions from this address")
        })
    }

    /// Returns the key under which an address is counted, or `None` if it is exempt.
    fn limit_key(&self, address: IpAddr) -> Option<IpAddr> {
        let address = address.to_canonical();
        if !self.counts_private && !is_public(address) {
            return None;
        }
        Some(network_of(address))
    }
}

/// Reduces an IPv6 address to its /64 prefix, because one household or server controls all of it.
pub(crate) fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
        address @ IpAddr::V4(_) => address,
    }
}

/// The user that an unidentified client counts as. A private address may be a load balancer's, so
/// it is no user.
pub(crate) fn user_at(address: IpAddr) -> Option<User> {
    is_public(address).then(|| User::new(("address", network_of(address))))
}

/// The address is at its connection limit.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Full;

/// The metric label of the handshake rate.
const HANDSHAKES: &str = "handshakes_per_address";

fn log(limit: &str, address: IpAddr) {
    REACHED.count(&format!("{limit} {address}"), |limit, count| {
        tracing::warn!(limit, count, "a client address reached its limit");
    });
}

#[cfg(test)]
mod tests {
    use roomcast_platform::rates::Rate;

    use super::*;

    fn addresses(counts_private: bool) -> Addresses {
        Addresses {
            counts_private,
            sessions: Some(table::SESSIONS_PER_ADDRESS.limiter_from(2)),
            connections: Some(table::CONNECTIONS_PER_ADDRESS.limiter_from(1)),
            handshakes: Some(Arc::new(Buckets::new(Rate::per_second(1)))),
        }
    }

    #[test]
    fn private_addresses_are_exempt_from_limits_unless_all_addresses_are_counted() {
        for (address, is_counted) in [
            ("127.0.0.1", false),
            ("10.1.2.3", false),
            ("172.31.0.1", false),
            ("172.32.0.1", true),
            ("192.168.0.1", false),
            ("100.127.0.1", false),
            ("100.128.0.1", true),
            ("::ffff:10.0.0.1", false),
            ("::ffff:1.2.3.4", true),
            ("::1", false),
            ("fd00::1", false),
            ("2001:db8::1", true),
        ] {
            let address: IpAddr = address.parse().unwrap();
            let limit_key = addresses(false).limit_key(address);
            assert_eq!(limit_key.is_some(), is_counted, "{address}");
            assert!(addresses(true).limit_key(address).is_some());
        }
    }

    #[tokio::test]
    async fn addresses_in_one_ipv6_prefix_share_their_limits() {
        let addresses = addresses(false);
        let session = |text: &str| addresses.session(text.parse().unwrap());
        let first = session("2001:db8::1").unwrap();
        let second = session("2001:db8::2").unwrap();
        let rejection = session("2001:db8::3").unwrap_err();
        assert_eq!(rejection.reason, "too many sessions from this address");
        assert!(session("2001:db8:0:1::3").is_ok(), "a neighbour");
        drop(first);
        assert!(session("2001:db8::4").is_ok());
        drop(second);
        for _ in 0..6 {
            assert!(session("2001:db8::5").is_ok());
        }
        let rejection = session("2001:db8::5").unwrap_err();
        assert_eq!(rejection.reason, "too many handshakes from this address");
        let connection = addresses.connection("1.2.3.4".parse().unwrap()).unwrap();
        let full = addresses.connection("1.2.3.4".parse().unwrap());
        assert_eq!(full.unwrap_err(), Full);
        drop(connection);
    }
}
