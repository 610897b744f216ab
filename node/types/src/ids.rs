//! The identifiers of the system. Socket ids and pids have 128 random bits and come from
//! [`Entropy`].

use std::fmt;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};

/// The id of one process of the cluster.
pub type NodeId = u64;
/// The id of one Raft group.
pub type GroupId = u32;
/// The id of one registration of a node as a producer in a group. It is random and never reused.
pub type Incarnation = u64;

/// A position in a group's log: an entry, and an operation within it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Position {
    /// Index of the Raft entry.
    pub index: u64,
    /// Operation within the entry, from 0.
    pub op: u32,
}

impl Position {
    /// Before every position in a log.
    pub const ZERO: Self = Self { index: 0, op: 0 };
    /// After every position in a log.
    pub const MAX: Self = Self {
        index: u64::MAX,
        op: u32::MAX,
    };

    /// Builds a position.
    #[must_use]
    pub const fn new(index: u64, op: u32) -> Self {
        Self { index, op }
    }

    /// Returns the position directly before this one, or [`Self::ZERO`].
    #[must_use]
    pub const fn previous(self) -> Self {
        match (self.index, self.op) {
            (0, 0) => self,
            (index, 0) => Self::new(index - 1, u32::MAX),
            (index, op) => Self::new(index, op - 1),
        }
    }

    /// Returns the position directly after this one, or [`Self::MAX`].
    #[must_use]
    pub const fn next(self) -> Self {
        match (self.index, self.op) {
            (u64::MAX, u32::MAX) => self,
            (index, u32::MAX) => Self::new(index + 1, 0),
            (index, op) => Self::new(index, op + 1),
        }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.index, self.op)
    }
}

/// The id of a Socket.IO socket. Its text form is 22 characters of unpadded URL-safe base64.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SocketId(pub [u8; 16]);

/// A private session id. It is a bearer secret, so it has no `Display`, and `Debug` hides it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Pid(pub [u8; 16]);

impl fmt::Debug for Pid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Pid(…)")
    }
}

impl fmt::Display for SocketId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        with_base64(&self.0, |text| f.write_str(text))
    }
}

impl Pid {
    /// Returns the text form, which must be sent only to the session's client.
    #[must_use]
    pub fn reveal(&self) -> String {
        with_base64(&self.0, str::to_owned)
    }

    /// Parses the text form. Returns `None` if it is not a valid pid.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        decode_base64(text).map(Self)
    }
}

impl SocketId {
    /// Whether a node generated this id. This tells a private room from an ordinary room with a
    /// similar name, such as a UUID in base64, even after the session has ended.
    #[must_use]
    pub fn is_generated(self) -> bool {
        self == self.with_check_value()
    }

    /// Replaces the last four bytes with the FNV-1a hash of the others.
    fn with_check_value(mut self) -> Self {
        let mix = |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
        let hash = self.0[..12].iter().fold(0x811c_9dc5, mix);
        self.0[12..].copy_from_slice(&hash.to_be_bytes());
        self
    }

    /// Parses the text form. Returns `None` if it is not a valid socket id.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        decode_base64(text).map(Self)
    }
}

/// Encodes 16 bytes as base64 without allocating, and passes the text to `read`.
fn with_base64<T>(bytes: &[u8; 16], read: impl FnOnce(&str) -> T) -> T {
    let mut text = [0; 22];
    let written = BASE64_URL_SAFE_NO_PAD.encode_slice(bytes, &mut text);
    written.expect("16 bytes take 22 characters");
    read(str::from_utf8(&text).expect("the alphabet is ASCII"))
}

fn decode_base64(text: &str) -> Option<[u8; 16]> {
    if text.len() != 22 {
        return None;
    }
    let mut bytes = [0; 16];
    BASE64_URL_SAFE_NO_PAD.decode_slice(text, &mut bytes).ok()?;
    Some(bytes)
}

/// The source of random numbers. It is injected so that a simulation can seed it.
#[derive(Debug, Clone)]
pub struct Entropy(std::sync::Arc<parking_lot::Mutex<rand::rngs::StdRng>>);

impl Entropy {
    /// Creates a source seeded by the operating system.
    #[must_use]
    pub fn from_os() -> Self {
        Self::with(rand::SeedableRng::from_os_rng())
    }

    /// Creates a source with a fixed seed, for tests and simulation.
    #[must_use]
    pub fn from_seed(seed: u64) -> Self {
        Self::with(rand::SeedableRng::seed_from_u64(seed))
    }

    fn with(rng: rand::rngs::StdRng) -> Self {
        Self(std::sync::Arc::new(parking_lot::Mutex::new(rng)))
    }

    /// 128 random bits.
    #[must_use]
    pub fn bits128(&self) -> [u8; 16] {
        rand::Rng::random(&mut *self.0.lock())
    }

    /// 64 random bits, never 0.
    #[must_use]
    pub fn bits64(&self) -> u64 {
        rand::Rng::random_range(&mut *self.0.lock(), 1..=u64::MAX)
    }

    /// A fresh socket id: 96 random bits and their check value.
    #[must_use]
    pub fn socket_id(&self) -> SocketId {
        SocketId(self.bits128()).with_check_value()
    }

    /// A fresh private session id.
    #[must_use]
    pub fn pid(&self) -> Pid {
        Pid(self.bits128())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_round_trip_through_their_text() {
        let entropy = Entropy::from_seed(7);
        for _ in 0..1000 {
            let id = entropy.socket_id();
            assert_eq!(SocketId::parse(&id.to_string()), Some(id));
            let pid = entropy.pid();
            assert_eq!(Pid::parse(&pid.reveal()), Some(pid));
        }
        assert_eq!(SocketId::parse("short"), None);
        assert_eq!(
            SocketId::parse("AAAAAAAAAAAAAAAAAAAAAB"),
            None,
            "unused bits must be zero"
        );
    }
}
