//! Parses the policy file. Each rule and each error knows its line.

use std::sync::Arc;

use roomcast_types::namespace_pattern::NamespacePattern;
use roomcast_types::rights::Rights;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::Permissions;
use super::binding::Binding;
use super::pattern::Pattern;
use super::rule::{ClientRule, Condition, Conditions, EventLimits, Rule};
use super::section::Section;

/// The key of the table that holds a namespace's rules for clients without a token.
const GUESTS: &str = "guests";
/// The key that restricts durable subscribers. With a string as its value, it names a room.
pub(super) const SUBSCRIBERS: &str = "durable_subscribers";
/// The key that restricts connects. With rights as its value, it names a room.
pub(super) const CONNECT: &str = "connect";

const RULE_FORM: &str = "needs a quoted list of rights, for example \"join publish history\", or a \
    table such as { allow = \"publish\", when = { role = \"moderator\" } }";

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

pub(super) fn file(text: &str) -> Result<Permissions, String> {
    let lines = Lines(text.match_indices('\n').map(|(at, _)| at).collect());
    let table = DeTable::parse(text).map_err(|error| {
        let line = lines.at(error.span().map_or(0, |span| span.start));
        format!("is not valid TOML: {} (line {line})", error.message())
    })?;
    let mut sections = Vec::new();
    for (name, rules) in table.get_ref() {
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
    if sections.is_empty() {
        return Err("has no namespace, so it would reject every client".to_owned());
    }
    Ok(Permissions { sections })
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
                let line = lines.of(item);
                let rule = client_rule(value, line);
                all.subscribers =
                    Some(rule.map_err(|problem| located(SUBSCRIBERS, &problem, line))?);
            }
            (CONNECT, value @ (DeValue::Boolean(_) | DeValue::Table(_)))
                if value.get("allow").is_none() =>
            {
                let line = lines.of(item);
                let rule = client_rule(value, line);
                all.connect = Some(rule.map_err(|problem| located(CONNECT, &problem, line))?);
            }
            (key, _) => all.authenticated.extend(rules(key, item, lines)?),
        }
    }
    let mut implied = Vec::new();
    for rule in &all.authenticated {
        let patterns = rule.rooms.implied().into_iter();
        implied.extend(patterns.map(|rooms| Rule {
            rooms,
            ..rule.clone()
        }));
    }
    all.authenticated.extend(implied);
    Ok(())
}

fn located(key: &str, problem: &str, line: usize) -> String {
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

fn client_rule(value: &DeValue<'_>, line: usize) -> Result<ClientRule, String> {
    let (is_allowed, when) = match (value, value.get("when")) {
        (DeValue::Boolean(is_allowed), _) => (*is_allowed, Conditions::default()),
        (DeValue::Table(table), Some(when)) if table.len() == 1 => {
            (true, Conditions(conditions("", when)?))
        }
        _ => {
            return Err(
                "needs true, false, or a table such as { when = { role = \"worker\" } }".to_owned(),
            );
        }
    };
    Ok(ClientRule {
        line,
        is_allowed,
        when,
    })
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
    let rights = value.get("allow").map_or(value, Spanned::get_ref);
    let rights = Rights::parse(rights.as_str().ok_or(RULE_FORM)?)?;
    rooms.check_rights(rights)?;
    let (mut when, mut limits) = (Conditions::default(), EventLimits::default());
    for (name, item) in value.as_table().into_iter().flatten() {
        match &**name.get_ref() {
            "allow" => {}
            "when" => when = Conditions(conditions("", item)?),
            "events" => limits.names = Some(event_names(item)?),
            "bytes_max" => {
                let bytes = integer(item.get_ref()).and_then(|bytes| usize::try_from(bytes).ok());
                let bytes = bytes.filter(|bytes| *bytes > 0);
                limits.bytes_max = Some(bytes.ok_or("needs a positive number in `bytes_max`")?);
            }
            "except" => {
                let is_allowed = item.get_ref().as_bool();
                limits.forbids_except = !is_allowed.ok_or("needs true or false in `except`")?;
            }
            "volatile" => {
                let is_allowed = item.get_ref().as_bool();
                limits.forbids_volatile = !is_allowed.ok_or("needs true or false in `volatile`")?;
            }
            name => {
                return Err(format!(
                    "has the unknown key `{name}`; expected: allow, when, events, bytes_max, \
                     except, volatile"
                ));
            }
        }
    }
    // Without `publish`, this limit still applies to the rights that tokens grant.
    let is_for_tokens = limits == EventLimits::only_stored();
    let limits = (limits != EventLimits::default()).then(|| Arc::new(limits));
    if limits.is_some() && !is_for_tokens && !rights.contains(Rights::PUBLISH) {
        return Err(
            "has `events`, `bytes_max` or `except`, but does not allow `publish`".to_owned(),
        );
    }
    Ok(Rule {
        line,
        key: key.to_owned(),
        rooms,
        rights,
        when,
        limits,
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
    let name = |item: &Item<'_>| {
        let name = item.get_ref().as_str()?;
        let has_inner_star = name.strip_suffix('*').unwrap_or(name).contains('*');
        (!has_inner_star).then(|| name.to_owned())
    };
    let items = item.get_ref().as_array().filter(|items| !items.is_empty());
    let names = items.and_then(|items| items.iter().map(name).collect());
    names.ok_or("needs a list of names in `events`, for example [\"chat\", \"cursor:*\"]")
}

fn integer(value: &DeValue<'_>) -> Option<i64> {
    let integer = value.as_integer()?;
    i64::from_str_radix(integer.as_str(), integer.radix()).ok()
}
