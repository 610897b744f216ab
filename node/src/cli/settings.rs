//! Generates flags from the configuration keys, for the commands that read a node's settings.

use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, ArgMatches, FromArgMatches};

use crate::config::{FILE_KEY, KEYS, Key, Sources, replacement};

/// The flag of `roomcast dev` that stands for `--restart off`.
pub(super) const NO_RESTART: &str = "no-restart";

/// Follows a default that applies only to production mode.
pub(super) const OFF_IN_DEVELOPMENT: &str = ", or off in development";

pub(super) const SOURCES_HELP: &str = "A setting can be given as a flag, as a ROOMCAST_ \
    environment variable or as a key in the configuration file. Flags override variables, and \
    variables override the file. An empty variable counts as unset. The secret with which the \
    nodes of a cluster authenticate each other has no flag: set ROOMCAST_SECRET, or secret in the \
    file. ROOMCAST_LOG sets the log filter, for example info,roomcast::raft=debug.";

/// The name and text of each setting that was given on the command line.
#[derive(Debug, Clone)]
pub(super) struct SettingFlags(Vec<(&'static str, String)>);

impl SettingFlags {
    pub(super) fn new(matches: &ArgMatches) -> Self {
        let text = |flag: &str| matches.try_get_one::<String>(flag).ok().flatten().cloned();
        let keys = KEYS.iter().chain([&*FILE_KEY]);
        let mut flags: Vec<_> = keys
            .filter_map(|key| Some((key.flag, text(key.flag)?)))
            .collect();
        if matches.try_get_one::<bool>(NO_RESTART).ok().flatten() == Some(&true) {
            flags.push(("restart", "off".to_owned()));
        }
        Self(flags)
    }

    pub(super) fn given(&self) -> &[(&'static str, String)] {
        &self.0
    }

    /// Merges these flags with the current environment and configuration file.
    pub(super) fn sources(&self) -> Sources {
        let mut sources = Sources::collect(&self.0, &|name| std::env::var_os(name));
        sources.check_variables();
        sources
    }
}

impl FromArgMatches for SettingFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self::new(matches))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::new(matches);
        Ok(())
    }
}

// This declares no flags, because each command accepts different settings. A command declares its
// own with `#[command(args = ...)]`.
impl clap::Args for SettingFlags {
    fn augment_args(command: clap::Command) -> clap::Command {
        command
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        command
    }
}

/// Parses this process's arguments, or exits.
pub(super) fn matches(command: clap::Command) -> ArgMatches {
    let parsed = command.try_get_matches();
    parsed.unwrap_or_else(|error| removed_flag(&error).unwrap_or(error).exit())
}

/// Says what applies instead of a removed flag, because clap would suggest an unrelated one.
pub(super) fn removed_flag(error: &clap::Error) -> Option<clap::Error> {
    let flag = error.get(ContextKind::InvalidArg)?.to_string();
    let reason = replacement(&flag.strip_prefix("--")?.replace('-', "_"))?;
    let message = format!("{flag} {reason}\n");
    Some(clap::Error::raw(ErrorKind::UnknownArgument, message))
}

/// `--config`, followed by the flags of the named settings.
pub(super) fn flags(names: &[&str]) -> Vec<Arg> {
    let keys = names.iter().map(|name| Key::known(name));
    [&*FILE_KEY].into_iter().chain(keys).map(flag).collect()
}

/// The flag of a setting. Its help also names its range, default, variable and file key.
pub(super) fn flag(key: &Key) -> Arg {
    let mut help = key.help.to_owned();
    if let Some(range) = &key.range {
        help.push_str(&format!(" [range: {range}]"));
    }
    if let Some(default) = &key.default {
        let development = key.is_off_in_development.then_some(OFF_IN_DEVELOPMENT);
        let development = development.unwrap_or_default();
        help.push_str(&format!(" [default: {default}{development}]"));
    }
    help.push_str(&format!(" [env: {}]", key.variable()));
    if key.flag != FILE_KEY.flag {
        help.push_str(&format!(" [file: {}]", key.path()));
    }
    let flag = Arg::new(key.flag)
        .long(key.flag)
        .value_name(key.value)
        .help_heading(key.section.heading())
        .help(help);
    match key.value {
        "on|off" => flag.num_args(0..=1).default_missing_value("on"),
        _ => flag.allow_hyphen_values(true),
    }
}
