//! The modules of the largest crates import only from the layers below them.
//!
//! Cargo enforces the order of the crates. ARCHITECTURE.md gives the order within these crates.

use syn::visit::{self, Visit};

use super::syntax::{imports, is_test_only, segments};
use super::{expect_none, root, sources};

/// The source folders with layers, and the prefix of their modules in the tables.
const LAYERED: [(&str, &str); 4] = [
    ("node/src/", ""),
    ("node/state/src/", "state::"),
    ("node/cluster/src/", "cluster::"),
    ("node/raft/src/", "raft::"),
];

/// Imports that are forbidden although they point downward: module, import, reason.
const FORBIDDEN: [(&str, &str, &str); 3] = [
    (
        "socketio",
        "roomcast_raft",
        "only roomcast-cluster handles the Raft log and its leaders",
    ),
    (
        "pubsub",
        "roomcast_raft",
        "it uses the handler interface only",
    ),
    (
        "pubsub",
        "roomcast_cluster",
        "it uses the handler interface only",
    ),
];

/// The modules in the layer table of ARCHITECTURE.md, such as `api::http`, with their layers.
pub(super) fn layers() -> Vec<(String, u32)> {
    let text = std::fs::read_to_string(root().join("ARCHITECTURE.md")).unwrap();
    let mut layers = Vec::new();
    for line in text.lines() {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        if let Some(Ok(layer)) = cells.get(1).map(|cell| cell.parse::<u32>()) {
            let modules = cells[2].split('`').skip(1).step_by(2);
            layers.extend(modules.map(|module| (module.to_owned(), layer)));
        }
    }
    assert!(layers.len() > 10, "ARCHITECTURE.md has no layer table");
    layers
}

fn is_within(path: &str, module: &str) -> bool {
    let rest = path.strip_prefix(module);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

/// The most specific entry of the table that contains the path.
fn layer_of<'a>(layers: &'a [(String, u32)], path: &str) -> Option<&'a (String, u32)> {
    let containing = layers.iter().filter(|(module, _)| is_within(path, module));
    containing.max_by_key(|(module, _)| module.len())
}

/// Resolves a path in `module` that starts with `crate` or `super`.
fn from_crate_root(module: &str, path: &str) -> Option<String> {
    let Some(rest) = path.strip_prefix("super::") else {
        return path.strip_prefix("crate::").map(str::to_owned);
    };
    match module.rsplit_once("::") {
        Some((parent, _)) => from_crate_root(parent, rest).or(Some(format!("{parent}::{rest}"))),
        None => Some(rest.to_owned()),
    }
}

/// Collects the paths that a file names outside its tests and hidden re-exports.
#[derive(Default)]
struct Paths(Vec<String>);

impl Visit<'_> for Paths {
    fn visit_item_mod(&mut self, module: &syn::ItemMod) {
        if !is_test_only(&module.attrs) {
            visit::visit_item_mod(self, module);
        }
    }

    fn visit_item_use(&mut self, item: &syn::ItemUse) {
        if !is_test_only(&item.attrs) && !super::syntax::is_hidden(&item.attrs) {
            let paths = imports(&item.tree)
                .into_iter()
                .map(|(_, path)| path.join("::"));
            self.0.extend(paths);
        }
    }

    fn visit_visibility(&mut self, _: &syn::Visibility) {}

    fn visit_path(&mut self, path: &syn::Path) {
        self.0.push(segments(path).join("::"));
        visit::visit_path(self, path);
    }
}

#[test]
fn a_module_imports_only_from_lower_layers() {
    let layers = layers();
    let mut complaints = Vec::new();
    for source in sources().iter().filter(|source| !source.is_test()) {
        let file = &source.path;
        let within = |(folder, prefix)| Some((file.strip_prefix(folder)?, prefix));
        let Some((inner, prefix)) = LAYERED.into_iter().find_map(within) else {
            continue;
        };
        if ["lib.rs", "main.rs"].contains(&inner) {
            continue;
        }
        let inner = inner
            .trim_end_matches(".rs")
            .trim_end_matches("/mod")
            .replace('/', "::");
        let own = format!("{prefix}{inner}");
        let Some((module, layer)) = layer_of(&layers, &own) else {
            complaints.push(format!("{file} has no layer in ARCHITECTURE.md"));
            continue;
        };
        let mut paths = Paths::default();
        paths.visit_file(&syn::parse_file(&source.text).unwrap());
        for path in paths.0 {
            for (from, to, reason) in FORBIDDEN {
                if from == module && is_within(&path, to) {
                    complaints.push(format!("{file} must not name {path}: {reason}"));
                }
            }
            let Some(target) = from_crate_root(&inner, &path) else {
                continue;
            };
            match layer_of(&layers, &format!("{prefix}{target}")) {
                Some((other, theirs)) if other == module || theirs < layer => {}
                Some(_) => complaints.push(format!("{file}: {path} is not in a lower layer")),
                None => complaints.push(format!("{file}: {path} is a re-export; name its module")),
            }
        }
    }
    expect_none(&complaints);
}

#[test]
fn the_manifests_keep_openraft_and_tokio_in_their_crates() {
    let mut complaints = Vec::new();
    let manifests = super::files(&["toml"]);
    for manifest in manifests
        .iter()
        .filter(|file| file.path.ends_with("/Cargo.toml"))
    {
        let forbidden: &[&str] = match manifest.path.as_str() {
            "node/raft/Cargo.toml" => &[],
            "node/types/Cargo.toml" | "node/state/Cargo.toml" => &[
                "openraft",
                "tokio",
                "tracing",
                "metrics",
                "roomcast-platform",
            ],
            _ => &["openraft"],
        };
        for line in manifest.text.lines() {
            if forbidden.iter().any(|name| line.starts_with(name)) {
                complaints.push(format!("{} must not contain `{line}`", manifest.path));
            }
        }
    }
    expect_none(&complaints);
}
