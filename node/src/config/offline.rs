//! The configuration of `roomcast restore` and `roomcast recover`. Both run while the node is
//! stopped, and read the node's own configuration file.

use std::path::PathBuf;

use super::error::ConfigErrors;
use super::identity::{Member, NodeIdentity};
use super::keys::{IdentityKeys, ListenSection};
use super::reader::Reader;
use super::role::Role;
use super::sources::Sources;

/// The configuration of `roomcast recover`: the node whose disk survived the loss of its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RecoverSettings {
    /// The node's data directory.
    pub(crate) data_dir: PathBuf,
    /// The peer addresses, including this node's, if they are configured.
    pub(crate) initial_cluster: Option<Vec<Member>>,
    /// The node's advertised peer address, if it is configured.
    pub(crate) address: Option<String>,
}

impl NodeIdentity {
    /// Reads the identity of the node whose data directory is being restored.
    ///
    /// # Errors
    /// Returns all configuration errors at once.
    pub(crate) fn check(sources: Sources) -> Result<Self, ConfigErrors> {
        Reader::check(sources, |reader| {
            let listen_addr = ListenSection::peer(reader);
            Self::read(reader, Role::All, listen_addr)
        })
    }
}

impl RecoverSettings {
    /// Validates the configuration without opening the data directory.
    ///
    /// # Errors
    /// Returns all configuration errors at once.
    pub(crate) fn check(sources: Sources) -> Result<Self, ConfigErrors> {
        Reader::check(sources, |reader| {
            let is_given = reader.is_given("peer-addr");
            let listen_addr = is_given.then(|| ListenSection::peer(reader));
            let listen_addr = listen_addr.filter(|address| !address.ip().is_unspecified());
            let advertised = IdentityKeys::advertise_peer(reader);
            let members = IdentityKeys::initial_cluster(reader);
            reader.require("data-dir", "DIR");
            Self {
                data_dir: IdentityKeys::data_dir(reader).unwrap_or_default(),
                initial_cluster: (!members.is_empty()).then_some(members),
                address: advertised.or_else(|| listen_addr.map(|address| address.to_string())),
            }
        })
    }
}
