//! Parses the policy. Each rule and each error knows its line.

use std::sync::Arc;

use roomcast_types::namespace_pattern::NamespacePattern;
use roomcast_types::rights::Rights;
use roomcast_types::units;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::binding::Binding;
use super::near_miss::resembled_key;
use super::pattern::Pattern;
use super::rule::{ClientRule, Condition, Conditions, EVENTS_FORM, EventLimits, Rule, SIZE_FORM};
use super::section::Section;
use super::{Permissions, retain};
use crate::toml_error;

/// The key of the table that holds a namespace's rules for clients without a token.
const GUESTS: &str = "guests";
/// The key that restricts durable subscribers. With a string as its value, it names a room.
pub(super) const SUBSCRIBERS: &str = "durable_subscribers";
/// The key that restricts connects. With rights as its value, it names a room.
pub(super) const CONNECT: &str = "connect";

const RULE_FORM: &str = "needs a quoted list of rights, for example \"join publish history\", or a \
    table such as { allow = \"publish\", when = { role = \"moderator\" } }, because it names a \
    room; only the key `connect` restricts the namespace";
const CLIENT_RULE_FORM: &str = "needs true, false, a condition such as \
    { when = { role = \"admin\" } }, or a list of conditions, and takes no other key than `when`";
const RETAIN_FORM: &str =
    "needs a quoted rule in `retain`, for example \"30d\", \"last:1\" or \"30d/last:100\"";

type Item<'a> = Spanned<DeValue<'a>>;

/// The byte offsets of a file's line breaks.
struct Lines(Vec<usize>);

impl Lines {
    fn at(&self, offset: usize) -> usize {
        1 + self.0.partition_point(|end| *end < offset)
    }

    fn of<T>(&self, item: &Spanned<T>) -> usize {
        self.at(item.span().start)
    }
}

/// Parses the top-level tables whose names `is_wanted` accepts.
pub(super) fn tables(text: &str, is_wanted: fn(&str) -> bool) -> Result<Permissions, String> {
    let lines = Lines(text.match_indices('\n').map(|(at, _)| at).collect());
    let table = DeTable::parse(text).map_err(|error| {
        let (line, problem) = toml_error::describe(text, &error);
        format!("is not valid TOML: {problem} (line {line})")
    })?;
    let mut sections = Vec::new();
    let all = table.get_ref().iter();
    for (name, rules) in all.filter(|(name, _)| is_wanted(name.get_ref())) {
        let (line, name) = (lines.of(name), name.get_ref());
        let mut section = empty_section(name, line, &sections).map_err(|problem| {
            format!("has the namespace `{name}`, which {problem} (line {line})")
        })?;
        let DeValue::Table(rules) = rules.get_ref() else {
            return Err(format!(
                "has `{name}` outside of a namespace: list rooms below a header such as [\"/\"] \
                 (line {line})"
            ));
        };
        fill(&mut section, rules, &lines).map_err(|problem| format!("{name}: {problem}"))?;
        sections.push(section);
    }
    let retained = retain::collect(&sections)?;
    Ok(Permissions { sections, retained })
}

fn empty_section(name: &str, line: usize, others: &[Section]) -> Result<Section, String> {
    let (header, binding) = (NamespacePattern::parse(name)?, Binding::parse(name)?);
    for other in others {
        if let (Some(own), Some(theirs)) = (&binding, &other.binding)
            && own.has_shape_of(theirs)
        {
            return Err(format!(
                "matches the same names as `{}`",
                other.header.as_str()
            ));
        }
    }
    Ok(Section {
        line,
        header,
        binding,
        connect: None,
        authenticated: Vec::new(),
        guests: None,
        subscribers: None,
    })
}

fn fill(all: &mut Section, table: &DeTable<'_>, lines: &Lines) -> Result<(), String> {
    for (key, item) in table {
        match (&**key.get_ref(), item.get_ref()) {
            (GUESTS, DeValue::Table(table)) => {
                all.guests =
                    Some(guests(table, lines).map_err(|problem| format!("{GUESTS}: {problem}"))?);
            }
            (SUBSCRIBERS, value) if !value.is_str() => {
                all.subscribers = Some(client_rule(SUBSCRIBERS, item, lines)?);
            }
            (CONNECT, _) if !has_rights(item) => {
                all.connect = Some(client_rule(CONNECT, item, lines)?);
            }
            (key, _) => all.authenticated.extend(rules(key, item, lines)?),
        }
    }
    let mut implied = Vec::new();
    for rule in &all.authenticated {
        let patterns = rule.rooms.implied().into_iter();
        implied.extend(patterns.map(|rooms| Rule {
            rooms,
            retain: None,
            ..rule.clone()
        }));
    }
    all.authenticated.extend(implied);
    Ok(())
}

pub(super) fn located(key: &str, problem: &str, line: usize) -> String {
    format!("`{key}` {problem} (line {line})")
}

fn guests(table: &DeTable<'_>, lines: &Lines) -> Result<Vec<Rule>, String> {
    let mut all = Vec::new();
    for (key, item) in table {
        all.extend(rules(key.get_ref(), item, lines)?);
    }
    for rule in &all {
        let conditions = rule.when.0.iter().map(|condition| &*condition.claim);
        if let Some(claim) = rule.rooms.claims().chain(conditions).next() {
            let problem = format!("refers to the claim `{claim}`, but guests have no token");
            return Err(located(&rule.key, &problem, rule.line));
        }
    }
    Ok(all)
}

fn client_rule(key: &str, item: &Item<'_>, lines: &Lines) -> Result<ClientRule, String> {
    let read = |item: &Item<'_>| {
        let table = item.get_ref().as_table().filter(|table| table.len() == 1);
        let when = match table.and(item.get_ref().get("when")) {
            Some(when) => conditions("", when).map(Conditions),
            None => Err(CLIENT_RULE_FORM.to_owned()),
        };
        when.map_err(|problem| located(key, &problem, lines.of(item)))
    };
    let alternatives = match item.get_ref().as_bool() {
        Some(true) => vec![Conditions::default()],
        Some(false) => Vec::new(),
        None => one_or_many(item)
            .iter()
            .map(read)
            .collect::<Result<_, _>>()?,
    };
    Ok(ClientRule {
        line: lines.of(item),
        alternatives,
    })
}

fn rights(value: &DeValue<'_>) -> Result<Rights, String> {
    let words = value.get("allow").map_or(value, Spanned::get_ref);
    Rights::parse(words.as_str().ok_or(RULE_FORM)?)
}

/// Whether a value has the form of a room's rules.
fn has_rights(item: &Item<'_>) -> bool {
    one_or_many(item)
        .iter()
        .all(|item| rights(item.get_ref()).is_ok())
}

/// Returns the items of a list, or else the value itself.
fn one_or_many<'a, 'i>(item: &'a Item<'i>) -> &'a [Item<'i>] {
    match item.get_ref() {
        DeValue::Array(items) if !items.is_empty() => items,
        _ => std::slice::from_ref(item),
    }
}

fn rules(key: &str, item: &Item<'_>, lines: &Lines) -> Result<Vec<Rule>, String> {
    let read = |item: &Item<'_>| {
        let line = lines.of(item);
        rule(key, item.get_ref(), line).map_err(|problem| located(key, &problem, line))
    };
    one_or_many(item).iter().map(read).collect()
}

fn rule(key: &str, value: &DeValue<'_>, line: usize) -> Result<Rule, String> {
    let rooms = Pattern::parse(key)?;
    let rights = rights(value).map_err(|problem| match resembled_key(key) {
        // Advice to add rights would turn a restriction into a room.
        Some(meant) => format!(
            "is read as a room, and has no valid rights; a restriction needs the key `{meant}` \
             directly below the namespace's header"
        ),
        None => problem,
    })?;
    rooms.check_rights(rights)?;
    let (mut when, mut limits) = (Conditions::default(), EventLimits::default());
    let mut retain = None;
    for (name, item) in value.as_table().into_iter().flatten() {
        match &**name.get_ref() {
            "allow" => {}
            "when" => when = Conditions(conditions("", item)?),
            "events" => limits.names = Some(event_names(item)?),
            "bytes_max" => limits.bytes_max = Some(size(item.get_ref()).ok_or(SIZE_FORM)?),
            "retain" => retain = Some(item.get_ref().as_str().ok_or(RETAIN_FORM)?.to_owned()),
            // A rule that spells out a default equals the rule without that key.
            "except" => {
                let is_allowed = item.get_ref().as_bool();
                let is_allowed = is_allowed.ok_or("needs true or false in `except`")?;
                limits.except = is_allowed.then_some(true);
            }
            "volatile" => {
                let is_allowed = item.get_ref().as_bool();
                let is_allowed = is_allowed.ok_or("needs true or false in `volatile`")?;
                limits.volatile = (!is_allowed).then_some(false);
            }
            name => {
                return Err(format!(
                    "has the unknown key `{name}`; expected: allow, when, events, bytes_max, \
                     except, volatile, retain"
                ));
            }
        }
    }
    limits.validate(rights)?;
    // The other limits also apply to the rights that tokens grant.
    if limits.except.is_some() && !rights.may_send() {
        return Err("has `except`, but does not allow `publish` or `signal`".to_owned());
    }
    let limits = (limits != EventLimits::default()).then(|| Arc::new(limits));
    Ok(Rule {
        line,
        key: key.to_owned(),
        rooms,
        rights,
        when,
        limits,
        retain,
    })
}

/// Reads a `when` table. TOML turns a dotted claim name into nested tables; `path` joins it again.
fn conditions(path: &str, item: &Item<'_>) -> Result<Vec<Condition>, String> {
    let table = item.get_ref().as_table().filter(|table| !table.is_empty());
    let table = table.ok_or("needs claims in `when`, for example { role = \"moderator\" }")?;
    let mut all = Vec::new();
    for (name, item) in table {
        let claim = format!("{path}{}", name.get_ref());
        if item.get_ref().is_table() {
            all.extend(conditions(&format!("{claim}."), item)?);
            continue;
        }
        let values = one_or_many(item).iter().map(|item| match item.get_ref() {
            DeValue::String(text) => Some(text.to_string()),
            DeValue::Boolean(flag) => Some(flag.to_string()),
            other => integer(other).map(|number| number.to_string()),
        });
        let values = values.collect::<Option<_>>().ok_or_else(|| {
            format!("needs a string, an integer, a boolean or a list of them for `{claim}`")
        })?;
        all.push(Condition { claim, values });
    }
    Ok(all)
}

fn event_names(item: &Item<'_>) -> Result<Vec<String>, &'static str> {
    let name = |item: &Item<'_>| item.get_ref().as_str().map(str::to_owned);
    let items = item.get_ref().as_array();
    let names = items.and_then(|items| items.iter().map(name).collect());
    names.ok_or(EVENTS_FORM)
}

fn size(value: &DeValue<'_>) -> Option<usize> {
    match value.as_str() {
        Some(text) => units::bytes(text)?.try_into().ok(),
        None => integer(value)?.try_into().ok(),
    }
}

fn integer(value: &DeValue<'_>) -> Option<i64> {
    let integer = value.as_integer()?;
    i64::from_str_radix(integer.as_str(), integer.radix()).ok()
}
