//! The description of one configuration key: its names, section and help text.

/// A key's table in the TOML file, which is also its heading in `--help`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Section {
    /// The top level: settings of this node only.
    Node,
    /// `[cluster]`: proposed to the replicated settings, never used directly
    /// (docs/internals/design.md, "Settings").
    Cluster,
    /// `[engine]`: this node's client connections.
    Engine,
    /// `[dev]`: `roomcast dev` only.
    Dev,
}

impl Section {
    /// All sections, in the order of `--help`.
    pub const ALL: [Self; 4] = [Self::Node, Self::Cluster, Self::Engine, Self::Dev];

    /// Name of the TOML table; empty for the top level.
    #[must_use]
    pub const fn table(self) -> &'static str {
        match self {
            Self::Node => "",
            Self::Cluster => "cluster",
            Self::Engine => "engine",
            Self::Dev => "dev",
        }
    }

    /// Heading in `--help`.
    #[must_use]
    pub const fn heading(self) -> &'static str {
        match self {
            Self::Node => "This node",
            Self::Cluster => "Cluster settings (a change on any node applies to the whole cluster)",
            Self::Engine => "Client connections on this node",
            Self::Dev => "Development cluster",
        }
    }
}

/// One configuration key.
#[derive(Debug, Clone, Copy)]
pub struct Key {
    /// The flag without its leading dashes. The variable and the file key are derived from it.
    pub flag: &'static str,
    /// The key's section.
    pub section: Section,
    /// The value placeholder in `--help`.
    pub value: &'static str,
    /// The default, written as a user would write it. `None` if the key is required or optional.
    pub default: Option<&'static str>,
    /// The description in `--help`.
    pub help: &'static str,
}

impl Key {
    /// The key's environment variable, for example `ROOMCAST_CLIENT_ADDR`.
    #[must_use]
    pub fn variable(&self) -> String {
        format!("ROOMCAST_{}", self.flag.replace('-', "_").to_uppercase())
    }

    /// The key's name within its TOML table, for example `client_addr`.
    #[must_use]
    pub fn name(&self) -> String {
        self.flag.replace('-', "_")
    }

    /// The key's full name in messages, for example `cluster.retention`.
    #[must_use]
    pub fn path(&self) -> String {
        match self.section.table() {
            "" => self.name(),
            table => format!("{table}.{}", self.name()),
        }
    }

    /// Whether the key has a flag. Every user of a machine can read a command line.
    pub(crate) fn has_flag(&self) -> bool {
        self.flag != "secret"
    }

    /// Whether the value names a file or a directory.
    pub(crate) fn is_path(&self) -> bool {
        ["DIR", "FILE"].contains(&self.value)
    }
}

/// The flag that names the TOML file; not a key of the file itself.
pub const FILE_KEY: Key = Key {
    flag: "config",
    section: Section::Node,
    value: "FILE",
    default: None,
    help: "TOML configuration file. Flags override environment variables, which override the file",
};
