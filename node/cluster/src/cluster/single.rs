//! A cluster of one member, for tests and the protocol suites.

use std::path::PathBuf;

use roomcast_platform::edge::TcpListener;
use roomcast_platform::memory::Memory;
use roomcast_proto::socketio::Parser;
use roomcast_raft::Config;
use roomcast_raft::peers::{Outside, PeerAddress};
use roomcast_state::{FEATURE_LEVEL, Settings, StateView};

use super::startup::Startup;
use crate::group::Group;

impl Startup {
    /// The parameters of a single member with small limits (see [`Config::small`]).
    ///
    /// # Panics
    /// If the peer listener has no local address.
    #[must_use]
    pub fn single_node(data_dir: impl Into<PathBuf>, peer: TcpListener) -> Self {
        let address = peer.local_addr().expect("a bound listener has an address");
        let own = PeerAddress {
            id: 1,
            address: address.to_string(),
        };
        let consensus = Config::small(own.id, data_dir, vec![own]);
        Self {
            entropy: consensus.entropy.clone(),
            consensus,
            memory: Memory::of_machine(),
            peer,
            snapshot_every_entries: 1000,
            settings: Settings::DEFAULT.to_command(),
            loader: None,
            outside: Outside::default(),
            supported_level: FEATURE_LEVEL,
            parser: Parser::Json,
        }
    }
}

impl Group {
    /// An immutable view of a member's whole state.
    ///
    /// # Panics
    /// On a gateway.
    #[must_use]
    pub fn view(&self) -> StateView {
        self.replica.whole_view().expect("the node is a member")
    }
}
