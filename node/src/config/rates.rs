//! Rate limits on this node, per connection, address, identity and namespace.

use roomcast_engine::IntakeLimits;
use roomcast_platform::rates::Rate;
use roomcast_types::limits;

use super::error::Invalid;
use super::mode::Mode;
use super::reader;
use super::reader::{Reader, number};

/// The highest limit that can be configured. To allow more, turn the limit off.
const COUNT_MAX: u64 = 100_000_000;

/// Rate limits; `None` means unlimited. In development mode all limits are off by default.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RatesSection {
    /// The client addresses that the per-address limits apply to.
    pub(crate) counted_addresses: CountedAddresses,
    /// Concurrent Engine.IO sessions per address. HTTP connections have the same limit.
    pub(crate) sessions_per_address: Option<usize>,
    /// Handshakes per address.
    pub(crate) handshakes_per_address: Option<Rate>,
    /// CONNECT packets per connection.
    pub(crate) connects_per_connection: Option<Rate>,
    /// Messages per connection.
    pub(crate) events_per_connection: Option<Rate>,
    /// Bytes received per connection.
    pub(crate) bytes_per_connection: Option<Rate>,
    /// Publishes per identity through the built-in handler.
    pub(crate) publishes_per_identity: Option<Rate>,
    /// Publishes per namespace through the built-in handler.
    pub(crate) publishes_per_namespace: Option<Rate>,
    /// Rooms that clients of the built-in handler can create in one namespace.
    pub(crate) rooms_per_namespace: Option<usize>,
}

/// The client addresses that the per-address limits apply to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CountedAddresses {
    /// Public addresses only. A private address may be a load balancer that all clients share.
    Public,
    /// All addresses.
    All,
}

impl RatesSection {
    pub(crate) fn read(reader: &mut Reader, mode: Mode) -> Self {
        let mut count = |flag, default: Option<u64>| {
            let default = default.filter(|_| mode == Mode::Production);
            reader.optional(flag, limit).unwrap_or(default)
        };
        let to_usize = |count: u64| usize::try_from(count).expect("at most COUNT_MAX");
        let sessions_per_address = count("sessions-per-address", Some(10_000)).map(to_usize);
        let rooms_per_namespace = count("rooms-per-namespace", Some(1_000_000)).map(to_usize);
        let mut rate = |flag, default| count(flag, default).map(Rate::per_second);
        let events = rate("events-per-connection", Some(200));
        Self {
            sessions_per_address,
            rooms_per_namespace,
            handshakes_per_address: rate("handshakes-per-address", Some(500)),
            connects_per_connection: rate("connects-per-connection", Some(100)),
            events_per_connection: events.map(of_connection),
            publishes_per_identity: rate("publishes-per-identity", Some(1_000)),
            publishes_per_namespace: rate("publishes-per-namespace", None),
            bytes_per_connection: bytes_per_connection(reader, mode),
            counted_addresses: reader.value("counted-addresses", counted),
        }
    }
}

impl From<&RatesSection> for IntakeLimits {
    fn from(config: &RatesSection) -> Self {
        Self {
            events: config.events_per_connection,
            bytes: config.bytes_per_connection,
        }
    }
}

fn bytes_per_connection(reader: &mut Reader, mode: Mode) -> Option<Rate> {
    let default = (mode == Mode::Production).then_some(1 << 20);
    let given = reader.optional("bytes-per-connection", |text| match text {
        "off" => Ok(None),
        _ => reader::bytes(text, &(1 << 10..=1 << 40))
            .map(Some)
            .map_err(or_off),
    });
    let rate = given.unwrap_or(default).map(Rate::per_second);
    rate.map(of_connection)
}

fn of_connection(rate: Rate) -> Rate {
    rate.at_once(limits::INTAKE_BURST)
}

fn limit(text: &str) -> Result<Option<u64>, Invalid> {
    match text {
        "off" => Ok(None),
        _ => number(text, &(1..=COUNT_MAX)).map(Some).map_err(or_off),
    }
}

fn or_off((problem, expected): Invalid) -> Invalid {
    (problem, format!("off, or {expected}"))
}

fn counted(text: &str) -> Result<CountedAddresses, Invalid> {
    match text {
        "public" => Ok(CountedAddresses::Public),
        "all" => Ok(CountedAddresses::All),
        _ => Err((
            format!("`{text}` is not a valid value"),
            "public or all".to_owned(),
        )),
    }
}
