//! The flags of `roomcast explain`.

use clap::{Arg, ArgAction, ArgGroup, Command};

use super::{operator, value};

/// What goes with a question about somebody or something alone.
const ABOUT: [&str; 5] = ["socket", "identity", "offset", "key", "json"];

pub(super) fn command() -> Command {
    let flag = |name: &'static str, help: &'static str| {
        Arg::new(name)
            .long(name)
            .action(ArgAction::SetTrue)
            .help(help)
    };
    operator(
        "explain",
        "Tells why an event did not arrive, for a socket or an identity or an event",
    )
    .arg(value("namespace", "NAME", "Their namespace").default_value("/"))
    .arg(value("socket", "ID", "This socket"))
    .arg(value("identity", "NAME", "All sockets of this identity"))
    .arg(value("offset", "OFFSET", "The event at this offset"))
    .arg(value(
        "key",
        "KEY",
        "The event that was published with this key",
    ))
    .arg(flag("refused", "Whom the nodes refused lately, and why").conflicts_with_all(ABOUT))
    .arg(flag("slow", "Sockets that do not keep up").conflicts_with_all(ABOUT))
    .arg(flag("json", "As JSON; not with --refused or --slow"))
    .group(
        ArgGroup::new("about")
            .args(["socket", "identity", "offset", "key", "refused", "slow"])
            .multiple(true)
            .required(true),
    )
}
