//! Collects the text and the line of each key of a document, without interpreting it.

use toml::de::DeTable;
use toml::{Table, Value};

use super::Bundle;
use crate::config::error::{ConfigError, Origin};
use crate::config::sources::{Sources, suggestion, text_for};
use crate::config::{Key, Mode, Permissions, Section, removed};
use crate::toml_error;

const AT_THE_TOP: &str = "this key at the top of the document, above the first table";

/// Reads the keys above the policy's tables.
pub(super) fn collect(bundle: &Bundle) -> Sources {
    let (text, mut sources) = (bundle.text.as_str(), Sources::default());
    let breaks = Vec::from_iter(text.match_indices('\n').map(|(at, _)| at));
    let origin = |offset: usize| bundle.origin(1 + breaks.partition_point(|end| *end < offset));
    let parsed = DeTable::parse(text).and_then(|it| Ok((it, toml::from_str::<Table>(text)?)));
    let (spans, table) = match parsed {
        Ok(parsed) => parsed,
        Err(error) => {
            let (line, problem) = toml_error::describe(text, &error);
            let (origin, problem) = (bundle.origin(line), format!("is not valid TOML: {problem}"));
            let expected = "key = value lines, followed by the policy's tables";
            (sources.errors).push(line_error("the document", origin, problem, expected));
            sources.is_file_unread = true;
            return sources;
        }
    };
    for (name, item) in spans.get_ref() {
        let (at, name) = (origin(name.span().start), &**name.get_ref());
        if !Permissions::is_namespace_key(name) {
            read_key(&mut sources, name, &table[name], at);
            continue;
        }
        // A line that was appended to the file belongs to its last table.
        for (inner, _) in item.get_ref().as_table().into_iter().flatten() {
            let (at, inner) = (origin(inner.span().start), &**inner.get_ref());
            if find(inner).is_some() && !is_rule(&table[name][inner]) {
                let problem = format!("is below the header of `{name}`, so it names a room");
                (sources.errors).push(line_error(inner, at, problem, AT_THE_TOP));
                sources.is_file_unread = true;
            }
        }
    }
    sources
}

/// A failed command or a full disk leaves an empty file, which must not lock out all clients.
pub(super) fn emptiness_error(bundle: &Bundle) -> Option<ConfigError> {
    let is_empty = toml::from_str(&bundle.text).is_ok_and(|it: Table| it.is_empty());
    (is_empty && bundle.mode() == Mode::Production).then(|| {
        let origin = Origin::File(bundle.path().to_owned());
        let expected = "at least one key or table, in production mode";
        line_error("the document", origin, "is empty".to_owned(), expected)
    })
}

/// The policy's messages name their lines.
pub(super) fn policy_error(bundle: &Bundle, problem: String) -> ConfigError {
    let origin = Origin::File(bundle.path().to_owned());
    let expected = "a table per namespace, such as [\"/\"], with a line per room, such as \
        \"lobby\" = \"join publish history\"";
    line_error("the policy", origin, problem, expected)
}

fn find(name: &str) -> Option<&'static Key> {
    let key = Key::find(&name.replace('_', "-"));
    key.filter(|key| key.section == Section::Document && key.name() == name)
}

fn is_rule(value: &Value) -> bool {
    match value {
        Value::String(words) => roomcast_types::rights::Rights::parse(words).is_ok(),
        Value::Array(items) => items.iter().any(is_rule),
        other => other.get("allow").is_some(),
    }
}

fn read_key(sources: &mut Sources, name: &str, value: &Value, origin: Origin) {
    let (problem, expected) = match find(name).map(|key| (key, text_for(key, value))) {
        Some((key, Ok(text))) => return sources.insert(key, text, origin),
        Some((_, Err(invalid))) => invalid,
        None if ["cluster", "engine"].contains(&name) => {
            let expected = "its keys above the first table, and its subtables without this prefix";
            ("is not a table of the document".into(), expected.into())
        }
        None => match removed::replacement(name).filter(|_| !name.contains('-')) {
            Some(reason) => (reason, "no value".to_owned()),
            None => (
                "is neither a key of the document nor a namespace, which begins with /".to_owned(),
                suggestion(Section::Document, name, &origin),
            ),
        },
    };
    (sources.errors).push(line_error(name, origin, problem, &expected));
}

fn line_error(key: &str, origin: Origin, wrong: String, expected: &str) -> ConfigError {
    ConfigError {
        key: key.to_owned(),
        origin: Some(origin),
        wrong,
        right: expected.to_owned(),
    }
}
