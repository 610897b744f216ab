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
        .about("A clustered realtime server for unmodified Socket.IO clients")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(serve())
        .subcommand(dev())
        .subcommand(status())
        .subcommand(explain::command())
        .subcommand(operator(
            "drain",
            "Stop a node gracefully. Its clients recover their sessions on other nodes. A \
             supervisor may restart it",
        ))
        .subcommand(
            operator(
                "transfer-leader",
                "Transfer leadership of a Raft group to another node. Send this to the current \
                 leader",
            )
            .arg(number("group", "Number of the Raft group").required(true))
            .arg(number("to", "ID of the new leader").required(true)),
        )
        .subcommand(
            operator("snapshot", "Take a snapshot of the Raft groups on a node").arg(number(
                "group",
                "Snapshot only this Raft group [default: all]",
            )),
        )
        .subcommand(pre_stop())
        .subcommand(check_command::command())
        .subcommand(
            operator("backup", "Write a backup of the whole cluster to a file")
                .arg(restore::to().required(true)),
        )
        .subcommand(restore::command())
        .subcommand(recover::command())
        .subcommand(token::command())
        .subcommand(policy::command())
        .subcommand(
            Command::new("alerts")
                .about("Print the alerting rules for Prometheus, without contacting a node"),
        )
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
    let hash = "Include a hash of each Raft group's state, to compare nodes. This can be slow";
    let watch = "Refresh every two seconds until interrupted";
    let check = "Exit with 1 if the cluster has an error, or with 3 if it has only warnings";
    operator(
        "status",
        "Show the cluster's problems and the status of a node",
    )
    .arg(switch("json", "Print JSON"))
    .arg(switch("hash", hash))
    .arg(value(
        "namespace",
        "NAME",
        "Also show the Raft group that this namespace belongs to",
    ))
    .arg(switch(WATCH_FLAG, watch).conflicts_with("json"))
    .arg(switch(CHECK_FLAG, check).conflicts_with(WATCH_FLAG))
}

fn serve() -> Command {
    let keys = KEYS.iter().filter(|key| key.section != Section::Dev);
    Command::new("serve")
        .about("Run a node")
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
        help: "Access mode of the nodes: development allows everything; production requires \
            tokens, which the demo page gets from a mock login server",
        ..*known("mode")
    };
    let keys = KEYS
        .iter()
        .filter(|key| key.section == Section::Dev || is_passed(key.flag));
    Command::new("dev")
        .about("Run a development cluster and a load balancer on this machine")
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
                .help("Do not restart nodes that exit; equivalent to --restart off"),
        )
}

const SOURCES_HELP: &str = "Every setting can be given as a flag, as a ROOMCAST_ environment \
    variable or as a key in the configuration file. Flags override variables, and variables \
    override the file. An empty variable counts as unset. ROOMCAST_LOG sets the log filter, for \
    example info,roomcast::raft=debug.";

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
    Key::find(flag).expect("the flag is in the key table")
}

fn operator(name: &'static str, about: &'static str) -> Command {
    let api = value(
        API_FLAG,
        "HOST:PORT",
        "Address of the node's API port. Use https://HOST:PORT if it has TLS",
    );
    let ca = value(
        CA_FLAG,
        "FILE",
        "PEM file with the CA of the API port's certificate [default: the system's trusted CAs]",
    );
    let token = value(
        TOKEN_FLAG,
        "FILE",
        "File with an API token. The node's own --api-token-file works too",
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
        .help("Peer address of the new node. Without ID=, the cluster assigns the next ID");
    let old = Arg::new("node")
        .value_name("ID")
        .required(true)
        .value_parser(clap::value_parser!(u64))
        .help("ID of the node to remove");
    [
        operator("add-node", "Add a node to the cluster").arg(new),
        operator(
            "remove-node",
            "Remove a node from the cluster. Its ID is never reused",
        )
        .arg(old),
    ]
}

fn pre_stop() -> Command {
    let delay = value(
        DELAY_FLAG,
        "TIME",
        "How long to wait for Kubernetes to stop sending new clients",
    );
    let leave = Arg::new(LEAVE_FLAG)
        .long(LEAVE_FLAG)
        .action(ArgAction::SetTrue)
        .help("After the delay, remove the node from the cluster if its pod was scaled away");
    operator(
        "pre-stop",
        "Run the preStop hook of a Kubernetes pod; needs no shell",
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
