//! Small questions about parsed Rust source.

use quote::ToTokens;
use syn::{Attribute, UseTree};

/// Whether one of the attributes contains this text, written without spaces.
pub(super) fn has_attribute(attrs: &[Attribute], text: &str) -> bool {
    let mut others = attrs
        .iter()
        .filter(|attr| !matches!(attr.meta, syn::Meta::NameValue(_)));
    others.any(|attr| {
        attr.meta
            .to_token_stream()
            .to_string()
            .replace(' ', "")
            .starts_with(text)
    })
}

pub(super) fn is_hidden(attrs: &[Attribute]) -> bool {
    has_attribute(attrs, "doc(hidden)")
}

pub(super) fn is_test_only(attrs: &[Attribute]) -> bool {
    has_attribute(attrs, "cfg(test)") || has_attribute(attrs, "cfg(any(test")
}

pub(super) fn segments(path: &syn::Path) -> Vec<String> {
    path.segments
        .iter()
        .map(|segment| segment.ident.to_string())
        .collect()
}

/// Each name that a `use` tree binds, with the path behind it. The name of a glob is `*`.
pub(super) fn imports(tree: &UseTree) -> Vec<(String, Vec<String>)> {
    match tree {
        UseTree::Name(name) => vec![(name.ident.to_string(), vec![name.ident.to_string()])],
        UseTree::Rename(name) => vec![(name.rename.to_string(), vec![name.ident.to_string()])],
        UseTree::Glob(_) => vec![("*".to_owned(), Vec::new())],
        UseTree::Group(group) => group.items.iter().flat_map(imports).collect(),
        UseTree::Path(parent) => {
            let mut found = imports(&parent.tree);
            for (name, path) in &mut found {
                if name == "self" {
                    *name = parent.ident.to_string();
                }
                path.retain(|segment| segment != "self");
                path.insert(0, parent.ident.to_string());
            }
            found
        }
    }
}

/// The tokens on one line, spaced roughly as rustfmt does.
pub(super) fn text(tokens: &impl ToTokens) -> String {
    let spacing = [
        (" :: ", "::"),
        (" < ", "<"),
        (" <", "<"),
        (" >", ">"),
        (" ,", ","),
        (" :", ":"),
        ("& ", "&"),
        (" (", "("),
        ("->(", "-> ("),
        (":(", ": ("),
        (",(", ", ("),
        (",)", ")"),
        ("? ", "?"),
    ];
    let text = tokens.to_token_stream().to_string();
    spacing
        .iter()
        .fold(text, |text, (from, to)| text.replace(from, to))
}
