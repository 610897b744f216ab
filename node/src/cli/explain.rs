//! The flags of `roomcast explain`.

use clap::{Arg, ArgAction, ArgGroup, Command};

use super::{operator, value};

/// The flags that conflict with `--refused` and `--slow`.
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
        "Explain why an event was not delivered, for a socket, an identity or an event",
    )
    .arg(
        value(
            "namespace",
            "NAME",
            "Namespace of the socket, identity or event",
        )
        .default_value("/"),
    )
    .arg(value(
        "socket",
        "ID",
        "Explain delivery to the socket with this ID",
    ))
    .arg(value(
        "identity",
        "NAME",
        "Explain delivery to all sockets of this identity",
    ))
    .arg(value(
        "offset",
        "OFFSET",
        "Explain delivery of the event at this offset",
    ))
    .arg(value(
        "key",
        "KEY",
        "Explain delivery of the event that was published with this idempotency key",
    ))
    .arg(
        flag(
            "refused",
            "List recent rejections on all nodes, with their reasons",
        )
        .conflicts_with_all(ABOUT),
    )
    .arg(
        flag(
            "slow",
            "List the sockets that cannot keep up with their events",
        )
        .conflicts_with_all(ABOUT),
    )
    .arg(flag(
        "json",
        "Print JSON; not available with --refused or --slow",
    ))
    .group(
        ArgGroup::new("about")
            .args(["socket", "identity", "offset", "key", "refused", "slow"])
            .multiple(true)
            .required(true),
    )
}
