//! The description of one configuration key, and the macro that turns the table into code.

use std::sync::LazyLock;

use super::keys::KEYS;
use super::syntax::{Rule, Unset};

/// A key's table in the TOML file, which is also its heading in `--help`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Section {
    /// The top level: settings of this node only.
    Node,
    /// The top of the cluster's document. A node's own configuration cannot have such a key.
    Document,
    /// `[engine]`: this node's client connections.
    Engine,
    /// `[dev]`: `roomcast dev` only.
    Dev,
    /// Fixed limits that the project's tests lower, in order to reach them. Such a key is no
    /// setting: it has no flag, no file key and no place in the manual.
    Test,
}

impl Section {
    /// The sections that users see, in the order of the reference page.
    #[cfg(test)]
    pub(crate) const ALL: [Self; 4] = [Self::Document, Self::Node, Self::Engine, Self::Dev];

    /// Name of the TOML table; empty for the top level.
    pub(crate) const fn table(self) -> &'static str {
        match self {
            Self::Node | Self::Document | Self::Test => "",
            Self::Engine => "engine",
            Self::Dev => "dev",
        }
    }

    /// Heading in `--help`.
    pub(crate) const fn heading(self) -> &'static str {
        match self {
            Self::Node | Self::Test => "This node",
            Self::Document => "The cluster's document",
            Self::Engine => "Client connections on this node",
            Self::Dev => "Development cluster",
        }
    }
}

/// One configuration key.
#[derive(Debug, Clone)]
pub(crate) struct Key {
    /// The flag without its leading dashes. The variable and the file key are derived from it.
    pub(crate) flag: &'static str,
    /// The key's section.
    pub(crate) section: Section,
    /// The value placeholder in `--help`.
    pub(crate) value: &'static str,
    /// The default, written as a user would write it. `None` if the key is required or optional.
    pub(crate) default: Option<String>,
    /// Whether the default is `off` in development mode.
    pub(crate) is_off_in_development: bool,
    /// The bounds of a number, a size or a duration, as in `1s to 30d`.
    pub(crate) range: Option<String>,
    /// The description in `--help`.
    pub(crate) help: &'static str,
}

impl Key {
    pub(super) fn new<T>(
        section: Section,
        flag: &'static str,
        Rule { syntax, unset }: Rule<T>,
        help: &'static str,
    ) -> Self {
        Self {
            flag,
            section,
            // The table is built once.
            value: syntax.placeholder.leak(),
            is_off_in_development: matches!(unset, Unset::ProductionText(_)),
            default: match unset {
                Unset::Text(text) | Unset::ProductionText(text) => Some(text),
                Unset::Value(_) => None,
            },
            range: syntax.range,
            help,
        }
    }

    /// Finds a key by its flag.
    pub(crate) fn find(flag: &str) -> Option<&'static Self> {
        KEYS.iter().find(|key| key.flag == flag)
    }

    /// Returns the key of a flag that the code names.
    pub(crate) fn known(flag: &str) -> &'static Self {
        Self::find(flag).expect("the flag is in the table")
    }

    /// The key's environment variable, for example `ROOMCAST_CLIENT_ADDR`.
    pub(crate) fn variable(&self) -> String {
        format!("ROOMCAST_{}", self.flag.replace('-', "_").to_uppercase())
    }

    /// The key's name within its TOML table, for example `client_addr`.
    pub(crate) fn name(&self) -> String {
        self.flag.replace('-', "_")
    }

    /// The key's full name in messages, for example `engine.parser`.
    pub(crate) fn path(&self) -> String {
        match self.section.table() {
            "" => self.name(),
            table => format!("{table}.{}", self.name()),
        }
    }

    /// Whether the key has a flag. Every user of a machine can read a command line.
    pub(crate) fn has_flag(&self) -> bool {
        self.flag != "secret" && ![Section::Test, Section::Document].contains(&self.section)
    }

    /// Whether the value names a file or a directory.
    pub(crate) fn is_path(&self) -> bool {
        ["DIR", "FILE"].contains(&self.value)
    }
}

/// The flag that names the TOML file; not a key of the file itself.
pub(crate) static FILE_KEY: LazyLock<Key> = LazyLock::new(|| {
    let help = "TOML configuration file. Flags override environment variables, which override the \
        file";
    let rule = super::syntax::text("FILE").optional();
    Key::new(Section::Node, "config", rule, help)
});

/// Defines `KEYS`, and a struct for each group of rows. A struct gets `read`, and a function per
/// field that reads only this field.
macro_rules! table {
    ($($(#[$attribute:meta])* $group:ident {
        $($section:ident $flag:literal => $field:ident: $type:ty = $rule:expr, $help:literal;)+
    })+) => {
        /// Every key, in the order of `--help`.
        pub(crate) static KEYS: std::sync::LazyLock<Vec<super::Key>> =
            std::sync::LazyLock::new(|| vec![$($(
                super::Key::new::<$type>(super::Section::$section, $flag, $rule, $help),
            )+)+]);

        $(
            $(#[$attribute])*
            pub(crate) struct $group {
                $(pub(crate) $field: $type,)+
            }

            impl $group {
                pub(super) fn read(reader: &mut super::reader::Reader) -> Self {
                    Self { $($field: Self::$field(reader),)+ }
                }

                $(pub(super) fn $field(reader: &mut super::reader::Reader) -> $type {
                    reader.read($flag, $rule)
                })+
            }
        )+
    };
}
pub(super) use table;
