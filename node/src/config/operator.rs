//! What an operator's command takes from a node's configuration: the addresses and the secret.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use roomcast_platform::tls::ClusterSecret;

use super::Mode;
use super::error::ConfigErrors;
use super::key::FILE_KEY;
use super::keys::{IdentityKeys, ListenSection, NodeKeys, TlsKeys};
use super::reader::Reader;
use super::sources::Sources;

/// The name that `roomcast init` gives to the nodes' configuration file.
const FILE_NAME: &str = "node.toml";
/// Where `roomcast install` puts that file.
const INSTALLED: &str = "/etc/roomcast/node.toml";
/// For a command, this is `--token-file`, and not the key that has moved to the document.
const TOKEN_VARIABLE: &str = "ROOMCAST_API_TOKEN_FILE";

/// How a command reaches a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OperatorSettings {
    /// The configuration file that was found.
    pub(crate) file: Option<PathBuf>,
    pub(crate) secret: Option<ClusterSecret>,
    /// The peer addresses. Empty if the configuration names none.
    pub(crate) seeds: Vec<String>,
    pub(crate) mode: Mode,
    pub(crate) listen: ListenSection,
    /// Whether `derived_tls` is on.
    pub(crate) is_derived: bool,
    pub(crate) has_api_certificate: bool,
}

impl OperatorSettings {
    /// Reads the variables, and the first of these files: `config`, `ROOMCAST_CONFIG`, the
    /// `node.toml` in the folder `beside` or in the working directory, and the installed one.
    ///
    /// # Errors
    /// Returns all errors of these settings at once.
    pub(crate) fn find(config: Option<&Path>, beside: Option<&Path>) -> Result<Self, ConfigErrors> {
        let flag = config.map(|path| (FILE_KEY.flag, path.display().to_string()));
        Self::with_flags(flag.as_slice(), beside)
    }

    /// Like [`Self::find`], with the name and text of each flag.
    pub(crate) fn with_flags(
        flags: &[(&'static str, String)],
        beside: Option<&Path>,
    ) -> Result<Self, ConfigErrors> {
        let usual = [
            beside.unwrap_or(Path::new("")).join(FILE_NAME),
            INSTALLED.into(),
        ];
        // A file that exists but cannot be read must cause an error.
        let found = usual.into_iter().find(|it| it.try_exists().unwrap_or(true));
        let lookup = |name: &str| {
            let given = std::env::var_os(name).filter(|_| name != TOKEN_VARIABLE);
            let given = given.filter(|text| !text.is_empty());
            let default = found.clone().filter(|_| name == FILE_KEY.variable());
            given.or(default.map(OsString::from))
        };
        Reader::check(Sources::collect(flags, &lookup), Self::read)
    }

    fn read(reader: &mut Reader) -> Self {
        let listen = ListenSection::read(reader);
        let mut seeds = IdentityKeys::seeds(reader);
        if seeds.is_empty() {
            let members = IdentityKeys::initial_cluster(reader).into_iter();
            seeds.extend(members.map(|member| member.address));
        }
        Self {
            file: reader.sources.file().map(Path::to_owned),
            secret: TlsKeys::secret(reader),
            seeds,
            mode: NodeKeys::mode(reader),
            listen,
            is_derived: TlsKeys::is_derived(reader),
            has_api_certificate: reader.is_given("api-tls-cert-file"),
        }
    }
}
