//! The configuration of `roomcast dev`. The `[cluster]` and `[engine]` keys are validated here and
//! passed to the nodes unchanged.

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::time::Duration;

use super::api::ApiOpen;
use super::cluster::ClusterSection;
use super::engine::EngineSection;
use super::error::{ConfigErrors, Invalid};
use super::http::HttpSection;
use super::keys::{KEYS, Section};
use super::mode::{Mode, mode};
use super::observing::ObservingSection;
use super::parse;
use super::reader::{Reader, creatable_directory};
use super::sources::Sources;
use super::warnings::Warning;

/// The default data directory.
const DATA_DIR: &str = "roomcast-data/dev";
/// The offset of the peer ports from the load balancer's port.
const PORT_SPAN: u32 = 2_000;

/// Top-level keys that are passed to the nodes, in addition to `[cluster]` and `[engine]`.
const PASSED: [&str; 6] = [
    "groups",
    "api-token-file",
    "api-open",
    "trace-endpoint",
    "trace-one-in",
    "admin-ui",
];

/// Top-level keys that `dev` reads for its own use.
const OWN: [&str; 3] = ["mode", "data-dir", "page-dir"];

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
    /// The directory with the demo page's npm packages.
    pub(crate) page_dir: Option<PathBuf>,
    /// The mode of the nodes. In production mode the demo page logs in to get a token.
    pub(crate) mode: Mode,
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
        let node_count = reader.small("nodes", 1..=9);
        let last_port = u32::from(u16::MAX) - PORT_SPAN - node_count;
        let port = reader.small("port", 1..=last_port);
        let data_dir = reader.optional("data-dir", creatable_directory);
        // Read only to report errors here that every node would report.
        reader.small("groups", 1..=256);
        let cluster = ClusterSection::read(reader);
        EngineSection::read(reader, cluster.event_bytes_max);
        ApiOpen::read(reader);
        ObservingSection::read(reader);
        reject_unused(reader);
        Self {
            node_count: u16::try_from(node_count).expect("the node count is at most 9"),
            port: u16::try_from(port).expect("the port was checked to be below 65536"),
            bind: reader.value("bind", bind),
            data_dir: data_dir.unwrap_or_else(|| PathBuf::from(DATA_DIR)),
            page_dir: HttpSection::read(reader).page_dir,
            mode: own_mode(reader),
            restart: reader.value("restart", restart),
            passed: passed(reader),
            warnings: reader.source_warnings(),
        }
    }
}

/// Reads `mode`. Unlike `serve`, `dev` defaults to development mode.
fn own_mode(reader: &mut Reader) -> Mode {
    match reader.explicit_text("mode") {
        Some(_) => reader.value("mode", mode),
        None => Mode::Development,
    }
}

/// Whether `dev` accepts this key and passes it to its nodes.
pub(crate) fn is_passed(flag: &str) -> bool {
    let in_section = |key: &&super::keys::Key| {
        key.flag == flag && matches!(key.section, Section::Cluster | Section::Engine)
    };
    PASSED.contains(&flag) || KEYS.iter().any(|key| in_section(&key))
}

fn passed(reader: &Reader) -> Vec<(&'static str, String)> {
    let given = KEYS.iter().filter(|key| is_passed(key.flag));
    given
        .filter_map(|key| Some((key.flag, reader.explicit_text(key.flag)?.to_owned())))
        .collect()
}

/// Rejects the settings that would have no effect, such as a policy file.
fn reject_unused(reader: &mut Reader) {
    for flag in reader.explicit_keys(Section::Node) {
        if !is_passed(flag) && !OWN.contains(&flag) {
            let problem = "does not apply to `roomcast dev`".to_owned();
            let expected = "no value, or `roomcast serve` instead".to_owned();
            reader.reject(flag, (problem, expected));
        }
    }
}

fn bind(text: &str) -> Result<IpAddr, Invalid> {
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

fn restart(text: &str) -> Result<Option<Duration>, Invalid> {
    if text == "off" {
        return Ok(None);
    }
    let hour = Duration::from_secs(3_600);
    match parse::duration(text).filter(|pause| *pause <= hour) {
        Some(pause) => Ok(Some(pause)),
        None => Err((
            format!("`{text}` is not a valid restart delay"),
            "off, or 0s to 1h".to_owned(),
        )),
    }
}
