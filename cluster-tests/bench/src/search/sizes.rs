//! The dimensions along which loads differ, and the ranges of their sizes.

use std::fmt;
use std::ops::{Index, IndexMut};

use rand::Rng;
use rand::rngs::StdRng;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Dimension {
    Customers,
    Connections,
    /// Connections that share an identity.
    Tabs,
    /// Connections that share their rooms. They are the recipients of an event.
    RoomSize,
    JoinedRooms,
    /// Rooms that a claim of the token joins automatically.
    ClaimedRooms,
    /// Rooms whose presence each connection watches.
    WatchedRooms,
    Streams,
    /// Rooms that one event or one other request names.
    EventRooms,
    ExceptRooms,
    Batch,
    Page,
    NameBytes,
    EventBytes,
    AuthBytes,
    ClaimBytes,
    OptionBytes,
    /// The size of a status, and of a socket's data.
    StatusBytes,
    AckBytes,
    Requests,
    Concurrency,
}

use Dimension as D;

/// Each dimension with its name, its least size and its greatest size, in the order of the type.
/// The greatest size is near the product's limit, or the most that one machine can generate.
pub(super) const DIMENSIONS: [(Dimension, &str, u64, u64); 21] = [
    (D::Customers, "customers", 1, 3_000),
    (D::Connections, "connections", 1, 5_000),
    (D::Tabs, "connections per user", 1, 2_000),
    (D::RoomSize, "room size", 1, 3_000),
    (D::JoinedRooms, "joined rooms", 1, 1_000),
    (D::ClaimedRooms, "claimed rooms", 0, 900),
    (D::WatchedRooms, "watched rooms", 0, 32),
    (D::Streams, "event streams", 0, 2_000),
    (D::EventRooms, "rooms per request", 1, 1_000),
    (D::ExceptRooms, "excepted rooms", 0, 1_000),
    (D::Batch, "events per batch", 1, 1_000),
    (D::Page, "page size", 1, 1_000),
    (D::NameBytes, "name bytes", 10, 240),
    (D::EventBytes, "event bytes", 10, 950_000),
    (D::AuthBytes, "auth bytes", 0, 900_000),
    (D::ClaimBytes, "claim bytes", 0, 11_000),
    (D::OptionBytes, "option bytes", 10, 950_000),
    (D::StatusBytes, "status bytes", 10, 1_000),
    (D::AckBytes, "acknowledgement bytes", 10, 950_000),
    (D::Requests, "requests", 1, 30_000),
    (D::Concurrency, "concurrency", 1, 2_000),
];

impl Dimension {
    pub(super) fn least(self) -> u64 {
        DIMENSIONS[self as usize].2
    }

    /// Any size, where each order of magnitude is equally likely. A dimension that can be absent
    /// or minimal often is, so that the budget remains for the others.
    pub(super) fn ordinary(self, rng: &mut StdRng) -> u64 {
        let (_, _, least, greatest) = DIMENSIONS[self as usize];
        let minimal = match self {
            D::Requests | D::Concurrency | D::Connections | D::EventBytes => 0.0,
            D::ClaimedRooms | D::ExceptRooms | D::AuthBytes | D::Tabs | D::NameBytes => 0.75,
            _ => 0.45,
        };
        match rng.random_bool(minimal) {
            true => least,
            false => log_uniform(rng, least.max(1), greatest),
        }
    }

    /// A size near the greatest one.
    pub(super) fn extreme(self, rng: &mut StdRng) -> u64 {
        let greatest = DIMENSIONS[self as usize].3;
        log_uniform(rng, greatest / 3, greatest)
    }
}

impl fmt::Display for Dimension {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(DIMENSIONS[*self as usize].1)
    }
}

pub(super) fn log_uniform(rng: &mut StdRng, least: u64, greatest: u64) -> u64 {
    let exponent = rng.random_range((least as f64).ln()..((greatest + 1) as f64).ln());
    (exponent.exp() as u64).clamp(least, greatest)
}

/// A size for each dimension.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Sizes([u64; DIMENSIONS.len()]);

impl Sizes {
    pub(super) fn from_fn(size: impl FnMut(Dimension) -> u64) -> Self {
        Self(DIMENSIONS.map(|(dimension, ..)| dimension).map(size))
    }

    /// The connections that receive an event for a room.
    pub(super) fn recipients(&self) -> u64 {
        self[D::RoomSize].min(self[D::Connections])
    }

    /// The customers that have connections. The others only receive events through the API.
    pub(super) fn connected_customers(&self) -> u64 {
        let groups = self[D::Connections].div_ceil(self[D::RoomSize]);
        groups.min(self[D::Customers])
    }
}

impl Index<Dimension> for Sizes {
    type Output = u64;

    fn index(&self, dimension: Dimension) -> &u64 {
        &self.0[dimension as usize]
    }
}

impl IndexMut<Dimension> for Sizes {
    fn index_mut(&mut self, dimension: Dimension) -> &mut u64 {
        &mut self.0[dimension as usize]
    }
}
