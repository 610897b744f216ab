//! The command line: what the flags are called, and what each command starts.

pub mod check;
mod check_command;
pub mod client;
pub mod dev;
pub(crate) mod download;
mod explain;
pub mod operator;
mod policy;
mod recover;
mod restore;
mod token;

use clap::{Arg, ArgAction, ArgMatches, Command};

use crate::config::keys::{FILE_KEY, KEYS, Key, Section};
use crate::config::{ConfigErrors, ServeConfig, Sources, is_passed};

pub use check_command::{Unwell, check};
pub use policy::{PolicyError, policy};
pub use recover::recover;
pub use restore::restore;
pub use token::{TokenError, token};

/// The flag that says where an operator's command goes.
pub(crate) const API_FLAG: &str = "api";
/// The flag that says where its token is.
pub(crate) const TOKEN_FLAG: &str = "token-file";
/// The flag that says whom it trusts.
pub(crate) const CA_FLAG: &str = "ca-file";
/// How long `pre-stop` waits first.
pub(crate) const DELAY_FLAG: &str = "delay";
/// Whether it may take the node out of the cluster.
pub(crate) const LEAVE_FLAG: &str = "leave-if-scaled-down";
/// The flag that says where a backup goes.
pub(crate) const TO_FLAG: &str = "to";
/// Whether `status` goes on.
pub(crate) const WATCH_FLAG: &str = "watch";
/// Whether `status` reports problems in its exit code.
pub(crate) const CHECK_FLAG: &str = "check";
/// The token's variable: the one that a node reads its tokens from.
const TOKEN_VARIABLE: &str = "ROOMCAST_API_TOKEN_FILE";

/// The whole command line.
#[must_use]
pub fn command() -> Command {
    Command::new("roomcast")
        .version(env!("CARGO_PKG_VERSION"))
        .about("A clustered realtime server for stock Socket.IO clients")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(serve())
        .subcommand(dev())
        .subcommand(status())
        .subcommand(explain::command())
        .subcommand(operator(
            "drain",
            "Ends a node in good order: its clients resume elsewhere. \
             A supervisor may start it again",
        ))
        .subcommand(
            operator(
                "transfer-leader",
                "Hands a group over to another node; ask its leader",
            )
            .arg(number("group", "The group").required(true))
            .arg(number("to", "The node that is to lead").required(true)),
        )
        .subcommand(
            operator("snapshot", "Builds snapshots on a node")
                .arg(number("group", "Of this group only [default: all]")),
        )
        .subcommand(pre_stop())
        .subcommand(check_command::command())
        .subcommand(
            operator("backup", "Writes everything that the cluster has to a file")
                .arg(restore::to().required(true)),
        )
        .subcommand(restore::command())
        .subcommand(recover::command())
        .subcommand(token::command())
        .subcommand(policy::command())
        .subcommand(Command::new("alerts").about("Prints alert rules for Prometheus; asks no node"))
        .subcommands(members())
}

/// What `roomcast alerts` prints.
#[must_use]
pub fn alerts() -> String {
    let rules = crate::diagnostics::alert_rules();
    rules.trim_end().to_owned()
}

/// Collects configuration from a command's flags, the environment and the file they name.
#[must_use]
pub fn sources(matches: &ArgMatches) -> Sources {
    let text = |flag: &str| matches.try_get_one::<String>(flag).ok().flatten().cloned();
    let keys = KEYS.iter().chain([&FILE_KEY]);
    let mut flags: Vec<_> = keys
        .filter_map(|key| Some((key.flag, text(key.flag)?)))
        .collect();
    if matches.try_get_one::<bool>("no-restart").ok().flatten() == Some(&true) {
        flags.push(("restart", "off".to_owned()));
    }
    Sources::collect(&flags, &|name| std::env::var_os(name))
}

/// The configuration of a program that runs a node of its own: its command line takes the flags of
/// `roomcast serve`, beside the variables and the file. A wrong flag, or `--help`, ends the
/// process.
///
/// # Errors
/// Everything that is wrong with the values, at once.
pub fn serve_config() -> Result<ServeConfig, ConfigErrors> {
    ServeConfig::check(sources(&serve().get_matches()))
}

fn status() -> Command {
    let switch = |name: &'static str, help: &'static str| {
        Arg::new(name)
            .long(name)
            .action(ArgAction::SetTrue)
            .help(help)
    };
    let hash = "Hash the states of the groups first, to compare nodes; takes time";
    let watch = "Look again every two seconds, until Ctrl-C";
    let check = "Exit with 1 if the cluster has an error, or with 3 if it has only warnings";
    operator("status", "Tells how a node stands")
        .arg(switch("json", "As JSON"))
        .arg(switch("hash", hash))
        .arg(value(
            "namespace",
            "NAME",
            "Also tell where this namespace lives",
        ))
        .arg(switch(WATCH_FLAG, watch).conflicts_with("json"))
        .arg(switch(CHECK_FLAG, check).conflicts_with(WATCH_FLAG))
}

fn serve() -> Command {
    let keys = KEYS.iter().filter(|key| key.section != Section::Dev);
    Command::new("serve")
        .about("Runs one node")
        .after_help(format!("{SOURCES_HELP}\n\n{STATEFULSET_HELP}"))
        .arg(flag(&FILE_KEY))
        .args(keys.map(flag))
}

fn dev() -> Command {
    let data_dir = Key {
        default: Some("roomcast-data/dev"),
        ..*known("data-dir")
    };
    let mode = Key {
        default: Some("development"),
        help: "development: everything is open; production: the demo page logs in, for tokens",
        ..*known("mode")
    };
    let keys = KEYS
        .iter()
        .filter(|key| key.section == Section::Dev || is_passed(key.flag));
    Command::new("dev")
        .about("Runs a whole cluster on this machine, with a balancer in front, for development")
        .after_help(SOURCES_HELP)
        .arg(flag(&FILE_KEY))
        .arg(flag(&data_dir).help_heading(Section::Dev.heading()))
        .arg(flag(known("page-dir")).help_heading(Section::Dev.heading()))
        .arg(flag(&mode).help_heading(Section::Dev.heading()))
        .args(keys.map(flag))
        .arg(
            Arg::new("no-restart")
                .long("no-restart")
                .action(ArgAction::SetTrue)
                .conflicts_with("restart")
                .help_heading(Section::Dev.heading())
                .help("The same as --restart off"),
        )
}

const SOURCES_HELP: &str = "Flags win over variables, variables over the file, the file over \
    defaults. An empty variable counts as not given. Every flag has a variable, ROOMCAST_ and its \
    name, and a key in the file. ROOMCAST_LOG filters the log, for example \
    info,roomcast::raft=debug.";

const STATEFULSET_HELP: &str = "In a Kubernetes StatefulSet, ROOMCAST_LEAVE_TIMEOUT makes the \
    nodes remove members whose pods were scaled away. Its value, for example 30s, is the time that \
    a stopping node may spend on that.";

fn flag(key: &Key) -> Arg {
    let mut help = key.help.to_owned();
    if let Some(default) = key.default {
        help.push_str(&format!(" [default: {default}]"));
    }
    help.push_str(&format!(" [env: {}]", key.variable()));
    if key.flag != FILE_KEY.flag {
        help.push_str(&format!(" [file: {}]", key.path()));
    }
    Arg::new(key.flag)
        .long(key.flag)
        .value_name(key.value)
        .help_heading(key.section.heading())
        .allow_hyphen_values(true)
        .help(help)
}

fn known(flag: &str) -> &'static Key {
    Key::find(flag).expect("a key of the table")
}

fn operator(name: &'static str, about: &'static str) -> Command {
    let api = value(
        API_FLAG,
        "HOST:PORT",
        "The node's API port; https://HOST:PORT where it has TLS",
    );
    let ca = value(
        CA_FLAG,
        "FILE",
        "CA of the port's certificate, in PEM [default: those that this machine trusts]",
    );
    let token = value(
        TOKEN_FLAG,
        "FILE",
        "File with a token of the node's --api-token-file, or that file itself",
    );
    Command::new(name)
        .about(about)
        .arg(api.default_value("127.0.0.1:4000"))
        .arg(ca)
        .arg(token.env(TOKEN_VARIABLE).hide_env_values(true))
}

/// Those that change who is in the cluster.
fn members() -> [Command; 2] {
    let new = Arg::new("node")
        .value_name("[ID=]HOST:PORT")
        .required(true)
        .help("Its peer address; without an id it gets the next one");
    let old = Arg::new("node")
        .value_name("ID")
        .required(true)
        .value_parser(clap::value_parser!(u64))
        .help("Its id");
    [
        operator("add-node", "Takes a node into the cluster").arg(new),
        operator("remove-node", "Lets a node go; its id is never used again").arg(old),
    ]
}

fn pre_stop() -> Command {
    let delay = value(DELAY_FLAG, "TIME", "Wait first: new clients still come");
    let leave = Arg::new(LEAVE_FLAG)
        .long(LEAVE_FLAG)
        .action(ArgAction::SetTrue)
        .help("Then remove the node from the cluster if the pod's StatefulSet was made smaller");
    operator(
        "pre-stop",
        "What Kubernetes runs in a pod before it ends it, without a shell",
    )
    .arg(delay.default_value("5s"))
    .arg(leave)
}

fn value(name: &'static str, value_name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).value_name(value_name).help(help)
}

fn number(name: &'static str, help: &'static str) -> Arg {
    value(name, "N", help).value_parser(clap::value_parser!(u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent_and_names_every_key() {
        let mut command = command();
        command.build();
        command.clone().debug_assert();
        let serve = command
            .find_subcommand_mut("serve")
            .unwrap()
            .render_help()
            .to_string();
        for key in KEYS.iter().filter(|key| key.section != Section::Dev) {
            let flag = format!("--{} <{}>", key.flag, key.value);
            assert!(serve.contains(&flag), "{flag} in\n{serve}");
            assert!(serve.contains(&key.variable()) && serve.contains(&key.path()));
        }
        let dev = command
            .find_subcommand_mut("dev")
            .unwrap()
            .render_help()
            .to_string();
        for flag in [
            "--nodes",
            "--port",
            "--data-dir",
            "--page-dir",
            "--no-restart",
            "--retention",
        ] {
            assert!(dev.contains(flag), "{flag}");
        }
        assert!(!dev.contains("--node-id"));
    }

    #[test]
    fn flags_reach_the_configuration() {
        let line = [
            "roomcast",
            "dev",
            "--nodes",
            "2",
            "--lease=4s",
            "--no-restart",
        ];
        let matches = command().try_get_matches_from(line).unwrap();
        let (_, matches) = matches.subcommand().unwrap();
        let config = crate::config::DevConfig::check(sources(matches)).unwrap();
        assert_eq!(
            (config.node_count, config.port, config.restart),
            (2, 3000, None)
        );
        assert_eq!(config.passed, [("lease", "4s".to_owned())]);
    }
}
