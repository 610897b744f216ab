//! The configuration of `roomcast dev`. The `[engine]` keys are validated here and passed to the
//! nodes unchanged.

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::time::Duration;

use super::engine::wire_options;
use super::error::{ConfigErrors, Invalid};
use super::key::{Key, Section};
use super::keys::{
    ApiSection, DevKeys, EngineSection, HttpSection, IdentityKeys, KEYS, NodeKeys,
    ObservingSection, RaftSection, RatesSection,
};
use super::mode::Mode;
use super::reader::Reader;
use super::sources::Sources;
use super::warnings::Warning;

/// The default data directory.
pub(crate) const DEV_DATA_DIR: &str = "roomcast-data/dev";
/// The login server's port follows those of nine nodes.
pub(super) const NODES_MAX: u64 = 9;
/// The peer ports begin 2,000 above the load balancer's port.
pub(super) const PORT_MAX: u64 = u16::MAX as u64 - 2_000 - NODES_MAX;

/// Top-level keys that are passed to the nodes, in addition to `[engine]`.
const PASSED: [&str; 3] = ["groups", "api-open", "admin-ui"];

/// Top-level keys that `dev` reads for its own use.
const OWN: [&str; 3] = ["mode", "data-dir", "document"];

/// The validated configuration of a development cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DevSettings {
    /// The number of nodes.
    pub(crate) node_count: u16,
    /// The load balancer's port. Node i has the client port `port + i`, the API port `port + 1000 +
    /// i` and the peer port `port + 2000 + i`.
    pub(crate) port: u16,
    /// The address on which the load balancer and the login server listen.
    pub(crate) bind: IpAddr,
    /// Parent of the nodes' data directories.
    pub(crate) data_dir: PathBuf,
    /// The directory with Socket.IO's browser bundles, which the demo page then uses.
    pub(crate) client_bundle_dir: Option<PathBuf>,
    /// The mode of the nodes. In production mode the demo page logs in to get a token.
    pub(crate) mode: Mode,
    /// The user's own document. `None` means the one in the data directory.
    pub(crate) document: Option<PathBuf>,
    /// The delay before a node that exited is restarted. `None` disables restarts.
    pub(crate) restart: Option<Duration>,
    /// Flags for every node, as (flag without dashes, text).
    pub(crate) passed: Vec<(&'static str, String)>,
    /// The warnings about unknown variables.
    pub(crate) warnings: Vec<Warning>,
}

impl DevSettings {
    /// Validates the configuration without opening any port or data directory.
    ///
    /// # Errors
    /// Returns all configuration errors at once.
    pub(crate) fn check(sources: Sources) -> Result<Self, ConfigErrors> {
        Reader::check(sources, Self::read)
    }

    fn read(reader: &mut Reader) -> Self {
        let keys = DevKeys::read(reader);
        // Read only to report errors here that every node would report.
        RaftSection::groups(reader);
        let parser = EngineSection::read(reader).parser;
        wire_options(reader, parser);
        RatesSection::read(reader);
        ApiSection::read(reader);
        ObservingSection::read(reader);
        reject_unused(reader);
        Self {
            node_count: keys.node_count,
            port: keys.port,
            bind: keys.bind,
            data_dir: IdentityKeys::data_dir(reader).unwrap_or_else(|| DEV_DATA_DIR.into()),
            client_bundle_dir: HttpSection::read(reader).client_bundle_dir,
            mode: match reader.is_given("mode") {
                true => NodeKeys::mode(reader),
                false => Mode::Development,
            },
            document: reader.text("document").map(PathBuf::from),
            restart: keys.restart,
            passed: passed(reader),
            warnings: reader.sources.source_warnings.clone(),
        }
    }
}

/// Whether `dev` accepts this key and passes it to its nodes.
pub(crate) fn is_passed(flag: &str) -> bool {
    PASSED.contains(&flag) || Key::known(flag).section == Section::Engine
}

fn passed(reader: &Reader) -> Vec<(&'static str, String)> {
    let given = KEYS.iter().filter(|key| is_passed(key.flag));
    given
        .filter_map(|key| Some((key.flag, reader.text(key.flag)?.to_owned())))
        .collect()
}

/// Rejects the settings that would have no effect, such as a certificate.
fn reject_unused(reader: &mut Reader) {
    for flag in reader.given_keys(Section::Node) {
        if !is_passed(flag) && !OWN.contains(&flag) {
            let problem = "does not apply to `roomcast dev`".to_owned();
            let expected = "no value, or `roomcast serve` instead".to_owned();
            reader.reject(flag, (problem, expected));
        }
    }
}

pub(super) fn bind(text: &str) -> Result<IpAddr, Invalid> {
    if text == "localhost" {
        return Ok(Ipv4Addr::LOCALHOST.into());
    }
    text.parse().map_err(|_| {
        (
            format!("`{text}` is not a valid IP address"),
            "an IP address without a port, for example 127.0.0.1, 0.0.0.0 or ::".to_owned(),
        )
    })
}
