//! The Engine.IO session ID. It encodes the owning node, so that any node can forward a request to
//! the owner without a lookup (docs/internals/design.md, "Polling without stickiness").

use std::fmt;

use roomcast_proto::base36::Base36;
use roomcast_types::ids::{Entropy, NodeId, SocketId};

/// Ends the ID of an Engine.IO 3 session. Every node thereby knows the session's protocol.
const EIO3_SUFFIX: &str = ".3";

/// The ID of an Engine.IO session, formatted as `<node, base 36>.<22 characters of base64>`.
///
/// The ID is enough to act as the client, so `Debug` shows only the node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Sid {
    /// The node that owns the session.
    node: NodeId,
    /// 128 random bits.
    random: [u8; 16],
    is_eio3: bool,
}

impl Sid {
    /// A fresh id of a session owned by `node`.
    #[must_use]
    pub fn generate(node: NodeId, entropy: &Entropy) -> Self {
        Self {
            node,
            random: entropy.bits128(),
            is_eio3: false,
        }
    }

    pub(crate) const fn with_eio3(self, is_eio3: bool) -> Self {
        Self { is_eio3, ..self }
    }

    /// Whether the session uses Engine.IO 3.
    #[must_use]
    pub const fn is_eio3(&self) -> bool {
        self.is_eio3
    }

    /// The node that owns the session.
    #[must_use]
    pub const fn node(&self) -> NodeId {
        self.node
    }

    /// Formats the secret ID. Send it only to the session's own client.
    #[must_use]
    pub fn reveal(&self) -> String {
        let suffix = if self.is_eio3 { EIO3_SUFFIX } else { "" };
        format!("{}.{}{suffix}", Base36(self.node), SocketId(self.random))
    }

    /// Parses an ID sent by a client. Returns `None` if it is malformed.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (node, random) = text.split_once('.')?;
        let eio3 = random.strip_suffix(EIO3_SUFFIX);
        Some(Self {
            node: Base36::parse(node)?.0,
            random: SocketId::parse(eio3.unwrap_or(random))?.0,
            is_eio3: eio3.is_some(),
        })
    }

    /// A number that spreads ids evenly over shards.
    pub(crate) const fn spread(&self) -> usize {
        u16::from_be_bytes([self.random[0], self.random[1]]) as usize
    }
}

impl fmt::Debug for Sid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Sid({}.…)", Base36(self.node))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_owner_is_readable_and_only_canonical_text_is_an_id() {
        let entropy = Entropy::from_seed(3);
        for node in [0, 1, 35, 36, 1_000_000, u64::MAX] {
            let sid = Sid::generate(node, &entropy).with_eio3(node % 2 == 1);
            let text = sid.reveal();
            assert!(text.len() >= 20, "{text}");
            assert_eq!(Sid::parse(&text), Some(sid));
            assert_eq!(Sid::parse(&text).map(|s| s.node()), Some(node));
            assert_eq!(Sid::parse(&format!("0{text}")), None, "leading zero");
            assert_eq!(Sid::parse(&format!("+{text}")), None, "sign");
            assert!(!format!("{sid:?}").contains(text.split_once('.').unwrap().1));
        }
        assert_eq!(
            Sid::parse("lv_VI97HAXpY6yYWAAAC"),
            None,
            "another server's id"
        );
        assert_eq!(Sid::parse(""), None);
    }
}
