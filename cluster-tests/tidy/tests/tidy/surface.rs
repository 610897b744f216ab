//! Finds the public API of the workspace's libraries by reading their source.
//!
//! rustdoc's JSON would be exact, but its format is unstable and it needs a build. This reader
//! follows `pub mod`, `pub use` and `impl` across crates. It does not expand macros.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;

use syn::{Attribute, Fields, ImplItem, Item, TraitItem, Type, Visibility};

use super::syntax::{has_attribute, imports, is_hidden, is_test_only, segments, text};

/// A path that a program can name.
#[derive(Debug, Clone, Default)]
pub(super) struct Export {
    /// For example `roomcast::Socket::emit`.
    pub(super) path: String,
    /// For example `fn emit(&self)`.
    pub(super) signature: String,
    /// Whether `#[doc(hidden)]` is on the item or on the way to it.
    pub(super) is_hidden: bool,
    /// Whether the same member was already found under another path of its type.
    pub(super) is_repeated: bool,
}

/// A module or another item: an index into [`Surface::items`].
type Id = usize;

#[derive(Default)]
struct Definition {
    parent: Id,
    root: Id,
    signature: String,
    is_private: bool,
    /// For a type alias: the path of the aliased type.
    alias: Option<Vec<String>>,
    /// Fields, variants, methods and implemented traits.
    members: Vec<Export>,
    /// For a module: its items and imports.
    names: Vec<Name>,
}

struct Name {
    name: String,
    is_public: bool,
    is_hidden: bool,
    target: Target,
}

enum Target {
    Defined(Id),
    Imported(Vec<String>),
}

#[derive(Default)]
pub(super) struct Surface {
    items: Vec<Definition>,
    crates: BTreeMap<String, Id>,
    /// The module, the type's path and the members of each `impl` block.
    impls: Vec<(Id, Vec<String>, Vec<Export>)>,
}

fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

fn member(name: &impl ToString, signature: String, attrs: &[Attribute]) -> Export {
    Export {
        path: name.to_string(),
        signature,
        is_hidden: is_hidden(attrs),
        ..Export::default()
    }
}

fn derived(attrs: &[Attribute]) -> Vec<Export> {
    let lists = attrs.iter().filter(|attr| attr.path().is_ident("derive"));
    let lists = lists.map(|attr| attr.meta.require_list().unwrap().tokens.to_string());
    let lists: Vec<String> = lists.collect();
    let names = lists.iter().flat_map(|list| list.split(','));
    let names = names.filter_map(|path| path.split_whitespace().last());
    names
        .map(|name| member(&format!("<{name}>"), String::new(), &[]))
        .collect()
}

fn fields(fields: &Fields, all: bool) -> impl Iterator<Item = Export> {
    let public = fields
        .iter()
        .enumerate()
        .filter(move |(_, field)| all || is_public(&field.vis));
    public.map(|(index, field)| {
        let name = field
            .ident
            .as_ref()
            .map_or(index.to_string(), ToString::to_string);
        member(&name, text(&field.ty), &field.attrs)
    })
}

fn variants(item: &syn::ItemEnum) -> Vec<Export> {
    let mut members = Vec::new();
    for variant in &item.variants {
        members.push(member(&variant.ident, "variant".to_owned(), &variant.attrs));
        members.extend(fields(&variant.fields, true).map(|field| Export {
            path: format!("{}::{}", variant.ident, field.path),
            is_hidden: is_hidden(&variant.attrs),
            ..field
        }));
    }
    members
}

fn trait_members(item: &syn::ItemTrait) -> Vec<Export> {
    let members = item.items.iter().filter_map(|item| match item {
        TraitItem::Fn(f) => {
            let body = if f.default.is_some() { " { .. }" } else { ";" };
            Some(member(&f.sig.ident, text(&f.sig) + body, &f.attrs))
        }
        TraitItem::Const(c) => Some(member(&c.ident, text(&c.ty), &c.attrs)),
        TraitItem::Type(t) => Some(member(&t.ident, "type".to_owned(), &t.attrs)),
        _ => None,
    });
    members.collect()
}

fn impl_members(item: &syn::ItemImpl) -> Vec<Export> {
    if let Some((_, path, _)) = &item.trait_ {
        let name = &path.segments.last().unwrap().ident;
        return vec![member(&format!("<{name}>"), String::new(), &item.attrs)];
    }
    let members = item.items.iter().filter_map(|item| match item {
        ImplItem::Fn(f) if is_public(&f.vis) && !is_test_only(&f.attrs) => {
            Some(member(&f.sig.ident, text(&f.sig), &f.attrs))
        }
        ImplItem::Const(c) if is_public(&c.vis) => Some(member(&c.ident, text(&c.ty), &c.attrs)),
        _ => None,
    });
    members.collect()
}

fn type_path(ty: &Type) -> Option<Vec<String>> {
    match ty {
        Type::Path(path) => Some(segments(&path.path)),
        _ => None,
    }
}

/// Describes an item that has a name: its attributes, visibility, name and definition.
fn describe(item: &Item) -> Option<(&[Attribute], &Visibility, &syn::Ident, Definition)> {
    let mut found = Definition::default();
    let (attrs, visibility, name, signature) = match item {
        Item::Mod(i) => (&i.attrs, &i.vis, &i.ident, "mod".to_owned()),
        Item::Fn(i) => (&i.attrs, &i.vis, &i.sig.ident, text(&i.sig)),
        Item::Const(i) => (&i.attrs, &i.vis, &i.ident, format!("const {}", text(&i.ty))),
        Item::Static(i) => (
            &i.attrs,
            &i.vis,
            &i.ident,
            format!("static {}", text(&i.ty)),
        ),
        Item::Type(i) => {
            found.alias = type_path(&i.ty);
            (
                &i.attrs,
                &i.vis,
                &i.ident,
                format!("type = {}", text(&i.ty)),
            )
        }
        Item::Struct(i) => {
            found.members = fields(&i.fields, false).collect();
            (&i.attrs, &i.vis, &i.ident, "struct".to_owned())
        }
        Item::Enum(i) => {
            found.members = variants(i);
            (&i.attrs, &i.vis, &i.ident, "enum".to_owned())
        }
        Item::Trait(i) => {
            found.members = trait_members(i);
            (&i.attrs, &i.vis, &i.ident, "trait".to_owned())
        }
        _ => return None,
    };
    found.signature = signature;
    found.is_private = !is_public(visibility);
    found.members.extend(derived(attrs));
    if has_attribute(attrs, "non_exhaustive") {
        found.signature.push_str(", non-exhaustive");
    }
    Some((attrs, visibility, name, found))
}

impl Surface {
    /// Reads those of the crates, given by name and folder, that exist below `root`.
    pub(super) fn read(root: &Path, crates: &[(&str, &str)]) -> Self {
        let mut surface = Self::default();
        for (name, folder) in crates {
            let folder = root.join(folder).join("src");
            if let Ok(source) = std::fs::read_to_string(folder.join("lib.rs")) {
                let id = surface.items.len();
                surface.items.push(Definition {
                    parent: id,
                    root: id,
                    ..Definition::default()
                });
                surface.crates.insert((*name).to_owned(), id);
                surface.read_module(id, &folder, &syn::parse_file(&source).unwrap().items);
            }
        }
        for (module, path, members) in std::mem::take(&mut surface.impls) {
            for id in surface.resolve(module, &path, &mut Vec::new()) {
                surface.items[id].members.extend(members.iter().cloned());
            }
        }
        surface
    }

    fn read_module(&mut self, module: Id, folder: &Path, items: &[Item]) {
        for item in items {
            match item {
                Item::Use(item) if !is_test_only(&item.attrs) => {
                    let names = imports(&item.tree).into_iter().map(|(name, path)| Name {
                        name,
                        is_public: is_public(&item.vis),
                        is_hidden: is_hidden(&item.attrs),
                        target: Target::Imported(path),
                    });
                    self.items[module].names.extend(names);
                }
                Item::Impl(item) if !is_test_only(&item.attrs) => {
                    let path = type_path(&item.self_ty);
                    self.impls
                        .extend(path.map(|path| (module, path, impl_members(item))));
                }
                _ => self.define(module, folder, item),
            }
        }
    }

    fn define(&mut self, module: Id, folder: &Path, item: &Item) {
        let described = describe(item).filter(|(attrs, ..)| !is_test_only(attrs));
        let Some((attrs, visibility, name, definition)) = described else {
            return;
        };
        let (id, root) = (self.items.len(), self.items[module].root);
        self.items.push(Definition {
            parent: module,
            root,
            ..definition
        });
        self.items[module].names.push(Name {
            name: name.to_string(),
            is_public: is_public(visibility),
            is_hidden: is_hidden(attrs),
            target: Target::Defined(id),
        });
        let Item::Mod(inner) = item else { return };
        let folder = folder.join(name.to_string());
        if let Some((_, items)) = &inner.content {
            return self.read_module(id, &folder, items);
        }
        let source = std::fs::read_to_string(folder.with_extension("rs"))
            .or_else(|_| std::fs::read_to_string(folder.join("mod.rs")));
        self.read_module(
            id,
            &folder,
            &syn::parse_file(&source.unwrap()).unwrap().items,
        );
    }

    /// What a path means in a module: nothing if it is not defined in the workspace's source.
    /// `open` holds the imports that are being resolved, which ends cycles.
    fn resolve(&self, module: Id, path: &[String], open: &mut Vec<(Id, usize)>) -> Vec<Id> {
        let mut found = vec![module];
        for (index, segment) in path.iter().enumerate() {
            found = match segment.as_str() {
                "crate" => vec![self.items[module].root],
                "self" => found,
                "super" => found.iter().map(|id| self.items[*id].parent).collect(),
                name if index == 0 && self.crates.contains_key(name) => vec![self.crates[name]],
                name => found
                    .iter()
                    .flat_map(|id| self.look_up(*id, name, open))
                    .collect(),
            };
        }
        found
    }

    fn look_up(&self, module: Id, wanted: &str, open: &mut Vec<(Id, usize)>) -> Vec<Id> {
        let names = &self.items[module].names;
        let is_named = names.iter().any(|name| name.name == wanted);
        let mut found = Vec::new();
        for (index, name) in names.iter().enumerate() {
            let applies = name.name == if is_named { wanted } else { "*" };
            match &name.target {
                _ if !applies || open.contains(&(module, index)) => {}
                Target::Defined(id) => found.push(*id),
                Target::Imported(path) => {
                    open.push((module, index));
                    let glob = (!is_named).then(|| wanted.to_owned());
                    let path: Vec<String> = path.iter().cloned().chain(glob).collect();
                    found.extend(self.resolve(module, &path, open));
                    open.pop();
                }
            }
        }
        found
    }

    /// The public names of a module: name, whether it is hidden, and its definition if known.
    fn public_names(&self, module: Id) -> Vec<(String, bool, Option<Id>)> {
        let mut found = Vec::new();
        for name in self.items[module]
            .names
            .iter()
            .filter(|name| name.is_public)
        {
            let ids = match &name.target {
                Target::Defined(id) => vec![*id],
                Target::Imported(path) => self.resolve(module, path, &mut Vec::new()),
            };
            if name.name == "*" {
                let inner = ids.into_iter().flat_map(|id| self.public_names(id));
                found
                    .extend(inner.map(|(inner, hidden, id)| (inner, hidden || name.is_hidden, id)));
            } else if ids.is_empty() {
                found.push((name.name.clone(), name.is_hidden, None));
            } else {
                // A re-export does not publish a private module that shares the item's name.
                let ids = ids.into_iter().filter(|id| !self.items[*id].is_private);
                found.extend(ids.map(|id| (name.name.clone(), name.is_hidden, Some(id))));
            }
        }
        found
    }

    /// Every path that starts at this crate, the shortest first.
    pub(super) fn exports(&self, name: &str) -> Vec<Export> {
        let (mut exports, mut seen) = (Vec::new(), BTreeSet::new());
        let mut modules = VecDeque::from([(name.to_owned(), false, self.crates[name])]);
        while let Some((parent, is_parent_hidden, module)) = modules.pop_front() {
            assert!(parent.len() < 200, "modules re-export each other: {parent}");
            for (name, is_hidden, id) in self.public_names(module) {
                let (path, is_hidden) =
                    (format!("{parent}::{name}"), is_hidden || is_parent_hidden);
                let Some(id) = id else {
                    exports.push(Export {
                        path,
                        is_hidden,
                        ..Export::default()
                    });
                    continue;
                };
                let item = &self.items[id];
                let is_repeated = !seen.insert((id, is_hidden));
                let aliased = item
                    .alias
                    .iter()
                    .flat_map(|alias| self.resolve(item.parent, alias, &mut Vec::new()));
                let members = aliased.chain([id]).flat_map(|id| &self.items[id].members);
                exports.extend(members.map(|member| Export {
                    path: format!("{path}::{}", member.path),
                    is_hidden: is_hidden || member.is_hidden,
                    is_repeated,
                    ..member.clone()
                }));
                modules.push_back((path.clone(), is_hidden, id));
                exports.push(Export {
                    path,
                    signature: item.signature.clone(),
                    is_hidden,
                    is_repeated: false,
                });
            }
        }
        exports
    }
}
