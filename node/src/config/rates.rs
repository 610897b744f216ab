//! What one client may do on this node, one address, one identity or one namespace: typed values.

use super::reader;
use super::reader::{Reader, Wrong, number};
use super::serve::Mode;
use roomcast_base::rates::Rate;
use roomcast_core::limits;

/// Highest count that may be chosen; whoever wants more turns the limit off.
const COUNT_MAX: u64 = 100_000_000;

/// Limits against floods; `None`: as much as there is. Development has none unless they are given.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RatesConfig {
    /// Whose sessions and connections are counted by address.
    pub counted_addresses: CountedAddresses,
    /// Sessions of one address at once, and HTTP connections beside them.
    pub sessions_per_address: Option<usize>,
    /// Handshakes of one address.
    pub handshakes_per_address: Option<Rate>,
    /// CONNECT packets of one connection.
    pub connects_per_connection: Option<Rate>,
    /// Messages of one connection.
    pub events_per_connection: Option<Rate>,
    /// Bytes of these.
    pub bytes_per_connection: Option<Rate>,
    /// Publishes of one identity to the built-in handler.
    pub publishes_per_identity: Option<Rate>,
    /// Publishes to it in one namespace.
    pub publishes_per_namespace: Option<Rate>,
    /// Rooms that clients of the built-in handler may open in one namespace.
    pub rooms_per_namespace: Option<usize>,
}

/// Which addresses stand for one client, or for a building of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CountedAddresses {
    /// Those of the internet: a private one may be a balancer, with everybody behind it.
    Public,
    /// All.
    All,
}

impl RatesConfig {
    pub(crate) fn read(reader: &mut Reader, mode: Mode) -> Self {
        let mut count = |flag, default: Option<u64>| {
            let default = default.filter(|_| mode == Mode::Production);
            reader.optional(flag, limit).unwrap_or(default)
        };
        let places = |count: u64| usize::try_from(count).expect("at most COUNT_MAX");
        let sessions_per_address = count("sessions-per-address", Some(10_000)).map(places);
        let rooms_per_namespace = count("rooms-per-namespace", Some(1_000_000)).map(places);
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

fn limit(text: &str) -> Result<Option<u64>, Wrong> {
    match text {
        "off" => Ok(None),
        _ => number(text, &(1..=COUNT_MAX)).map(Some).map_err(or_off),
    }
}

fn or_off((wrong, right): Wrong) -> Wrong {
    (wrong, format!("off, or {right}"))
}

fn counted(text: &str) -> Result<CountedAddresses, Wrong> {
    match text {
        "public" => Ok(CountedAddresses::Public),
        "all" => Ok(CountedAddresses::All),
        _ => Err((format!("`{text}` is no choice"), "public or all".to_owned())),
    }
}
