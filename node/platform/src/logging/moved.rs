//! Keeps the log filters of earlier releases working after modules have moved.
//!
//! The target of a log line is the path of its module. A directive that names an old path is
//! repeated for the paths that the code has now.

/// The top-level modules of the main crate.
const MODULES: &str = "api app auth backend backup cli client_port config diagnostics \
                       kubernetes pubsub socketio";

/// Moves after release fcde98f: the old path below `roomcast::`, and the path in b9a3b6e.
const AFTER_FIRST_RELEASE: &[(&str, &str)] = &[
    ("server", "roomcast::client_port"),
    ("server", "roomcast::listener"),
    ("raft", "roomcast::peers"),
    ("raft", "roomcast::listener"),
    ("adapter", "roomcast::adapter::log"),
    ("adapter", "roomcast::adapter::delivery"),
    ("adapter", "roomcast::adapter::nodes"),
    ("adapter", "roomcast::adapter::upkeep"),
];

/// Moves after release b9a3b6e: the old path below `roomcast::`, and the path in 4845316.
const AFTER_SECOND_RELEASE: &[(&str, &str)] = &[
    ("adapter::upkeep", "roomcast::adapter::maintenance"),
    ("admin_ui", "roomcast::diagnostics::admin_ui"),
    (
        "admin_ui::telling",
        "roomcast::diagnostics::admin_ui::updates",
    ),
    ("api", "roomcast::api::http"),
    ("api::gate", "roomcast::api::http::auth"),
    ("app::exposure", "roomcast::diagnostics::exposure"),
    ("backend::answering", "roomcast::backend::acks"),
    ("backend::other_nodes", "roomcast::backend::discovery"),
    ("backend::peers", "roomcast::backend::peer_service"),
    ("backend::routes", "roomcast::backend::call_table"),
    ("backend::tying", "roomcast::backend::binding"),
    (
        "app::server::statefulset",
        "roomcast::kubernetes::statefulset",
    ),
    ("check", "roomcast::cli::check"),
    ("clock", "roomcast_base::clock"),
    ("demo", "roomcast::app::demo"),
    ("denials", "roomcast_base::denials"),
    ("der", "roomcast_base::files::pem"),
    ("dev", "roomcast::cli::dev"),
    ("dev::children", "roomcast::cli::dev::supervisor"),
    ("dev::run", "roomcast::cli::dev::cluster"),
    ("engine", "roomcast_engine"),
    ("files", "roomcast_base::files"),
    ("grpc", "roomcast::api::grpc"),
    ("https", "roomcast_base::https"),
    ("ids", "roomcast_core::ids"),
    ("insight", "roomcast::diagnostics"),
    ("jwt", "roomcast::auth::jwt"),
    ("late", "roomcast_base::late"),
    ("limits", "roomcast_core::limits"),
    ("listener", "roomcast_base::listener"),
    ("logging", "roomcast_base::logging"),
    ("messages", "roomcast::api::messages"),
    ("metrics", "roomcast_base::metrics"),
    ("operations", "roomcast::api::operations"),
    ("operator", "roomcast::cli"),
    ("peers", "roomcast_raft::peers"),
    ("process", "roomcast_base::process"),
    ("raft", "roomcast_raft"),
    ("raft::agreement", "roomcast_raft::safety::divergence"),
    ("raft::founding", "roomcast_raft::startup::bootstrap"),
    ("raft::handover", "roomcast_raft::group"),
    ("raft::healing", "roomcast_raft::safety::catch_up"),
    ("raft::install", "roomcast_raft::group"),
    ("raft::lives", "roomcast_raft::safety::generation"),
    ("raft::meeting", "roomcast_raft::safety::other_cluster"),
    ("raft::members::drive", "roomcast_raft::members::reconcile"),
    ("raft::network", "roomcast_raft::network::client"),
    (
        "raft::offline::founded",
        "roomcast_raft::offline::new_directory",
    ),
    ("raft::progress", "roomcast_raft::startup::progress"),
    ("raft::seeds", "roomcast_raft::startup::seeds"),
    ("raft::service", "roomcast_raft::network::service"),
    ("raft::snapshot", "roomcast_raft::storage::snapshot"),
    ("raft::space", "roomcast_raft::storage::space"),
    ("raft::start", "roomcast_raft::startup"),
    ("rates", "roomcast_base::rates"),
    ("shutdown", "roomcast_base::shutdown"),
    ("socketio::applicant", "roomcast::socketio::connect"),
    ("socketio::caught", "roomcast::socketio::catch_panic"),
    ("state", "roomcast_state"),
    ("tls", "roomcast_base::tls"),
    ("tokens", "roomcast::auth::tokens"),
    ("traces", "roomcast_base::traces"),
    ("wal", "roomcast_raft::wal"),
    ("wal::note", "roomcast_raft::wal::sync_marker"),
    ("webhook", "roomcast::backend::webhook"),
];

/// Moves after release 4845316: the old path, and the path in 6f87ef0.
const AFTER_THIRD_RELEASE: &[(&str, &str)] = &[
    ("roomcast::adapter", "roomcast_cluster"),
    ("roomcast::adapter::adapter", "roomcast_cluster::cluster"),
    (
        "roomcast::adapter::delivery::catch_up",
        "roomcast_cluster::fanout::catch_up",
    ),
    (
        "roomcast::adapter::delivery::fanout",
        "roomcast_cluster::fanout",
    ),
    (
        "roomcast::adapter::delivery::history",
        "roomcast_cluster::replica::history",
    ),
    (
        "roomcast::adapter::delivery::replica",
        "roomcast_cluster::replica",
    ),
    (
        "roomcast::adapter::delivery::socket",
        "roomcast_cluster::socket",
    ),
    (
        "roomcast::adapter::delivery::window_cuts",
        "roomcast_cluster::fanout::window_cuts",
    ),
    ("roomcast::adapter::log", "roomcast_cluster::propose"),
    (
        "roomcast::adapter::log::renewal",
        "roomcast_cluster::tasks::renewal",
    ),
    ("roomcast::adapter::maintenance", "roomcast_cluster::tasks"),
    ("roomcast::adapter::nodes", "roomcast_cluster::peers"),
    (
        "roomcast::adapter::nodes::dispatcher",
        "roomcast_cluster::cluster::dispatcher",
    ),
    (
        "roomcast::adapter::nodes::requests",
        "roomcast_cluster::fanout::requests",
    ),
    (
        "roomcast::adapter::thin::queries",
        "roomcast_cluster::replica::queries",
    ),
    ("roomcast::backend::hub", "roomcast::backend::backends"),
    ("roomcast_base", "roomcast_platform"),
    ("roomcast_core", "roomcast_types"),
    (
        "roomcast_engine::moving::departure",
        "roomcast_engine::session_task",
    ),
    ("roomcast_raft::following", "roomcast_raft::gateways"),
    ("roomcast_raft::network::service", "roomcast_raft::service"),
    (
        "roomcast_raft::peers::contacts",
        "roomcast_raft::peers::prober",
    ),
    (
        "roomcast_raft::safety::divergence",
        "roomcast_raft::divergence",
    ),
    (
        "roomcast_raft::startup::bootstrap",
        "roomcast_raft::progress",
    ),
    (
        "roomcast_raft::startup::progress",
        "roomcast_raft::progress",
    ),
    (
        "roomcast_raft::wal::shortage",
        "roomcast_raft::wal::ballast",
    ),
    ("roomcast::socketio::ack", "roomcast::socketio::socket::ack"),
    (
        "roomcast::socketio::broadcast",
        "roomcast::socketio::emit::broadcast",
    ),
    (
        "roomcast::socketio::catch_panic",
        "roomcast::socketio::handler::catch_panic",
    ),
    (
        "roomcast::socketio::client",
        "roomcast::socketio::connection::client",
    ),
    (
        "roomcast::socketio::deletion",
        "roomcast::socketio::emit::deletion",
    ),
    (
        "roomcast::socketio::extensions",
        "roomcast::socketio::socket::extensions",
    ),
    (
        "roomcast::socketio::follow",
        "roomcast::socketio::rooms::follow",
    ),
    (
        "roomcast::socketio::history",
        "roomcast::socketio::rooms::history",
    ),
    (
        "roomcast::socketio::moving",
        "roomcast::socketio::connection::moving",
    ),
    (
        "roomcast::socketio::server_side",
        "roomcast::socketio::emit::server_side",
    ),
];

/// Moves after release 6f87ef0: the old path, and today's path.
const AFTER_FOURTH_RELEASE: &[(&str, &str)] = &[
    ("roomcast_raft::safety::catch_up", "roomcast_raft::catch_up"),
    (
        "roomcast_raft::safety::other_cluster",
        "roomcast_raft::identify::other_cluster",
    ),
    (
        "roomcast_raft::storage::small_files",
        "roomcast_raft::repair::small_files",
    ),
    (
        "roomcast_raft::transfer::incoming",
        "roomcast_raft::service::snapshot",
    ),
    ("roomcast_raft::wal", "roomcast_wal"),
];

/// Whether the main crate has or had a top-level module with this name.
pub(super) fn is_module(name: &str) -> bool {
    let moves = AFTER_FIRST_RELEASE.iter().chain(AFTER_SECOND_RELEASE);
    MODULES
        .split(' ')
        .chain(moves.map(|(old, _)| *old))
        .any(|module| module == name)
}

/// The directives, preceded by their equivalents for today's paths. A later directive overrides an
/// earlier one for the same target, so the user's own directives take precedence.
pub(super) fn with_current_paths(directives: &[&str]) -> Vec<String> {
    let mut all: Vec<String> = directives.iter().map(ToString::to_string).collect();
    for (root, moves) in [
        ("roomcast::", AFTER_FIRST_RELEASE),
        ("roomcast::", AFTER_SECOND_RELEASE),
        ("", AFTER_THIRD_RELEASE),
        ("", AFTER_FOURTH_RELEASE),
    ] {
        let moved = all
            .iter()
            .flat_map(|directive| translate(directive, root, moves));
        all = moved.chain(all.iter().cloned()).collect();
    }
    all
}

/// The rest of `path` after `module`, if the path is that module or lies within it.
fn within<'a>(path: &'a str, module: &str) -> Option<&'a str> {
    let rest = path.strip_prefix(module)?;
    (rest.is_empty() || rest.starts_with("::")).then_some(rest)
}

/// The old paths of `moves` are relative to `root`.
fn translate(directive: &str, root: &str, moves: &[(&str, &str)]) -> Vec<String> {
    let (target, level) = directive.split_at(directive.find(['[', '=']).unwrap_or(directive.len()));
    let Some(path) = target.strip_prefix(root) else {
        return Vec::new();
    };
    let renamed = moves
        .iter()
        .filter_map(|(old, new)| Some(format!("{new}{}", within(path, old)?)));
    let mut targets: Vec<String> = renamed.collect();
    // A module that has left the target still counts as a part of it.
    for (_, new) in moves.iter().filter(|(old, _)| within(old, path).is_some()) {
        if !targets.iter().any(|known| within(new, known).is_some()) {
            targets.push((*new).to_owned());
        }
    }
    // A directive already covers every path that starts with its target.
    targets.retain(|new| !new.starts_with(target));
    targets.iter().map(|new| format!("{new}{level}")).collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn the_tables_match_the_source_tree() {
        let node = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let exists = |path: &String| {
            let (name, inner) = path.split_once("::").unwrap_or((path, ""));
            let folder = node.join(name.strip_prefix("roomcast_").unwrap_or(""));
            let module = folder.join("src").join(inner.replace("::", "/"));
            module.is_dir() || module.with_extension("rs").exists()
        };
        for (_, path) in [AFTER_SECOND_RELEASE, AFTER_THIRD_RELEASE].concat() {
            let current = with_current_paths(&[path]);
            assert!(current.iter().any(exists), "{path} has no current path");
        }
        for (_, path) in AFTER_FOURTH_RELEASE {
            assert!(exists(&path.to_string()), "{path} does not exist");
        }
        for entry in std::fs::read_dir(node.join("src")).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_stem().unwrap().to_str().unwrap();
            let silent = "compat lib main spelling testing";
            let is_silent = silent.split(' ').any(|module| module == name);
            assert!(is_silent || is_module(name), "MODULES lacks {name}");
        }
    }
}
