//! Turns the `retain` of a policy's line into a rule of `retention_by_room`.
//!
//! The state machine knows no claims, so it selects namespaces and rooms by name or by prefix. A
//! claim at the end of a name becomes `*`. No such rule can express a claim in any other place.

use super::mistakes::Mistake;
use super::parse::located;
use super::pattern::{Part, Pattern};
use super::rule::Rule;
use super::section::Section;

const INSTEAD: &str = "use retention_by_room for these rooms";

/// One rule for the retention of rooms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Retained {
    /// A name, or a prefix followed by `*`.
    pub(crate) namespaces: String,
    /// A name, or a prefix followed by `*`.
    pub(crate) rooms: String,
    /// The value of `retain`, which has not been validated.
    pub(crate) rule: String,
    /// The first line with this rule.
    pub(crate) line: usize,
}

/// Returns the rules of all sections, in the order of their lines.
pub(super) fn collect(sections: &[Section]) -> Result<Vec<Retained>, String> {
    let mut lines: Vec<_> = (sections.iter())
        .flat_map(|section| section.all().into_iter().map(move |rule| (section, rule)))
        .filter_map(|(section, rule)| Some((section, rule, rule.retain.as_ref()?)))
        .collect();
    lines.sort_by_key(|(_, rule, _)| rule.line);
    let mut all = Vec::new();
    for (section, rule, text) in lines {
        add(&mut all, section, rule, text).map_err(|problem| {
            let problem = located(
                &rule.key,
                &format!("has `retain`, but {problem}"),
                rule.line,
            );
            format!("{}: {problem}", section.header.as_str())
        })?;
    }
    Ok(all)
}

fn add(all: &mut Vec<Retained>, section: &Section, rule: &Rule, text: &str) -> Result<(), String> {
    let namespaces = namespaces(section).ok_or_else(|| {
        format!("its namespace has a claim or * before the end of its name; {INSTEAD}")
    })?;
    let Pattern::Rooms { parts, is_prefix } = &rule.rooms else {
        return Err("the private rooms of sockets have no retention of their own".to_owned());
    };
    let rooms = name_or_prefix(parts, *is_prefix)
        .ok_or_else(|| format!("its room has a claim before the end of its name; {INSTEAD}"))?;
    let is_same = |it: &&Retained| it.namespaces == namespaces && it.rooms == rooms;
    match all.iter().find(is_same) {
        Some(other) if other.rule == text => {}
        Some(Retained { rule, line, .. }) => {
            return Err(format!(
                "line {line} gives the same rooms, {namespaces}#{rooms}, the retention {rule:?}"
            ));
        }
        None => all.push(Retained {
            namespaces,
            rooms,
            rule: text.to_owned(),
            line: rule.line,
        }),
    }
    Ok(())
}

fn namespaces(section: &Section) -> Option<String> {
    match (&section.binding, section.header.as_str()) {
        (Some(binding), _) => name_or_prefix(&binding.parts, binding.is_prefix),
        (None, "*") => Some("/*".to_owned()),
        (None, name) => {
            let start = name.strip_suffix('*').unwrap_or(name);
            (!start.contains('*')).then(|| name.to_owned())
        }
    }
}

fn name_or_prefix(parts: &[Part], is_prefix: bool) -> Option<String> {
    match parts {
        [Part::Text(name)] if !is_prefix => Some(name.clone()),
        [Part::Text(start)] | [Part::Text(start), Part::Claim(_)] => Some(format!("{start}*")),
        [] | [Part::Claim(_)] => Some("*".to_owned()),
        _ => None,
    }
}

/// Finds a `retain` whose claim, as `*`, would also take in the rooms of another line.
pub(super) fn of_reach(rule: &Rule, section: &Section) -> Option<Mistake> {
    let prefix_of = |rule: &Rule| match &rule.rooms {
        Pattern::Rooms { parts, is_prefix } => name_or_prefix(parts, *is_prefix),
        Pattern::Sockets => None,
    };
    if rule.retain.is_none() || rule.key.ends_with('*') {
        return None;
    }
    let (pattern, all) = (prefix_of(rule)?, section.all());
    let start = pattern.strip_suffix('*')?;
    let is_taken_in = |other: &&&Rule| {
        let begins_alike = match other.rooms.parts().first() {
            Some(Part::Text(text)) => text.starts_with(start),
            Some(Part::Claim(_)) => start.is_empty(),
            None => false,
        };
        let mut same_key = all.iter().filter(|it| it.key == other.key);
        begins_alike
            && same_key.all(|it| it.retain.is_none() && prefix_of(it).as_ref() != Some(&pattern))
    };
    let other = all.iter().find(is_taken_in)?;
    let problem = format!(
        "has `{}` with `retain`, which applies to {pattern} and thus to `{}` too (line {})",
        rule.key, other.key, rule.line
    );
    let expected = "a retention of its own for the other line, or the rule in retention_by_room";
    Some((problem, expected))
}

#[cfg(test)]
mod tests {
    use crate::auth::policy::Permissions;

    fn retained(text: &str) -> Result<Vec<String>, String> {
        let all = Permissions::of_document(text)?.checked()?.retentions();
        let show =
            |it: super::Retained| format!("{}#{}={} {}", it.namespaces, it.rooms, it.rule, it.line);
        Ok(all.into_iter().map(show).collect())
    }

    #[test]
    fn a_final_claim_becomes_a_star() {
        for (header, room, expected) in [
            ("/", "lobby", "/#lobby"),
            ("/org-{org}", "chat:*", "/org-*#chat:*"),
            ("/game-*", "user:{sub}", "/game-*#user:*"),
            ("/{org}", "o:{org}*", "/*#o:*"),
            ("*", "*", "/*#*"),
            ("/", "{{}}", "/#{}"),
        ] {
            let text = format!("['{header}']\n'{room}' = {{ allow = 'join', retain = '7d' }}");
            assert_eq!(retained(&text), Ok(vec![format!("{expected}=7d 2")]));
        }
    }

    #[test]
    fn alternatives_and_guests_give_one_rule() {
        let text = "retention = '1h'\n['/']\n\
            a = [{ allow = 'join', retain = '1d' }, { allow = 'publish', retain = '1d' }, '']\n\
            guests.a = { allow = 'join', retain = '1d' }";
        assert_eq!(retained(text).unwrap(), ["/#a=1d 3"]);
    }

    #[test]
    fn a_line_that_no_prefix_expresses_is_an_error_that_names_it() {
        let line = |room: &str| format!("'{room}' = {{ allow = 'publish', retain = '7d' }}");
        let other = "guests.a = { allow = 'join', retain = '1d' }";
        for (header, first, second, problem) in [
            ("/", line("o:{org}:*"), "", "its room has a claim before"),
            ("/", line("{a}{b}"), "", "its room has a claim before"),
            ("/", line("{socket}"), "", "private rooms"),
            (
                "/o-{org}/*",
                line("a"),
                "",
                "its namespace has a claim or *",
            ),
            ("/*/admin", line("a"), "", "its namespace has a claim or *"),
            (
                "/",
                other.to_owned() + "\n" + &line("a"),
                "",
                "line 2 gives",
            ),
            (
                "/",
                "a = { allow = '', retain = 7 }".to_owned(),
                "",
                "quoted",
            ),
            (
                "/",
                line("u:{sub}"),
                "'u:{sub}:x' = 'join'",
                "`u:{sub}:x` too",
            ),
            ("/", line("{sub}"), "lobby = 'join'", "`lobby` too"),
        ] {
            let error = retained(&format!("['{header}']\n{first}\n{second}")).unwrap_err();
            let location = format!("(line {})", 1 + first.lines().count());
            assert!(error.contains(problem), "{error}");
            assert!(error.contains(&location), "{error}");
        }
        for second in ["'u:*' = 'join'", "lobby = 'join'", &line("u:all")] {
            retained(&format!("['/']\n{}\n{second}", line("u:{sub}"))).unwrap();
        }
    }
}
