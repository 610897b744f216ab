//! Parses `retention_by_room`, and the `retain` of a policy line.

use roomcast_platform::edge::is_planted;
use roomcast_proto::command::RoomRetention;
use roomcast_state::is_namespace_pattern;
use roomcast_types::limits;

use super::error::Invalid;
use super::overrides::duration;
use super::pairs;
use crate::auth::policy::Retained;

const FORM: &str = "NAMESPACE#ROOM=TIME, NAMESPACE#ROOM=last:COUNT or \
    NAMESPACE#ROOM=TIME/last:COUNT, separated by commas, for example /#inbox:*=7d,/#gauge=last:1";
const RETAIN_FORM: &str = "TIME, last:COUNT or TIME/last:COUNT, for example 30d";

/// Returns the rules, sorted by their patterns.
pub(super) fn parse(text: &str) -> Result<Vec<RoomRetention>, Invalid> {
    let mut rules: Vec<RoomRetention> = Vec::new();
    for (name, value) in pairs::split(text, "a retention", FORM)? {
        let rule = parse_rule(name, value)?;
        match rules.binary_search_by_key(&patterns(&rule), patterns) {
            Ok(_) => return Err(invalid(format!("lists {name} twice"))),
            Err(index) => rules.insert(index, rule),
        }
    }
    check_count(&rules).map(|()| rules)
}

/// Adds the `retain` of a policy line. Several lines may state the same rule.
pub(super) fn add(rules: &mut Vec<RoomRetention>, retained: &Retained) -> Result<(), Invalid> {
    let name = format!("{}#{}", retained.namespaces, retained.rooms);
    let rule = parse_rule(&name, retained.rule.trim());
    let rule = rule.map_err(|(problem, _)| (problem, RETAIN_FORM.to_owned()))?;
    match rules.binary_search_by_key(&patterns(&rule), patterns) {
        Ok(index) if rules[index] == rule => {}
        Ok(_) => {
            let problem = format!("differs from another retention of the rooms {name}");
            return Err((problem, "one retention for these rooms".to_owned()));
        }
        Err(index) => rules.insert(index, rule),
    }
    check_count(rules)
}

fn check_count(rules: &[RoomRetention]) -> Result<(), Invalid> {
    let max = limits::RETENTION_OVERRIDES_MAX;
    if rules.len() > max {
        let expected = format!("at most {max}; use NAME* to match several rooms");
        return Err((format!("lists {} rules", rules.len()), expected));
    }
    Ok(())
}

fn patterns(rule: &RoomRetention) -> (&str, &str) {
    (&rule.namespaces, &rule.rooms)
}

fn invalid(problem: String) -> Invalid {
    (problem, FORM.to_owned())
}

fn parse_rule(name: &str, value: &str) -> Result<RoomRetention, Invalid> {
    let parts = name.split_once('#');
    let Some((namespaces, rooms)) = parts.filter(|(it, _)| is_namespace_pattern(it)) else {
        return Err(invalid(format!(
            "has `{name}`, which does not start with a namespace and #"
        )));
    };
    let prefix = rooms.strip_suffix('*').unwrap_or(rooms);
    if rooms.is_empty() || prefix.contains('*') || rooms.len() > limits::ROOM_PATTERN_BYTES_MAX {
        return Err(invalid(format!(
            "has `{name}`, whose room is neither a name nor a prefix followed by *"
        )));
    }
    let (time, last) = match value.split_once('/') {
        Some((time, last)) => (Some(time.trim_end()), Some(last.trim_start())),
        None if value.starts_with("last") => (None, Some(value)),
        None => (Some(value), None),
    };
    let time = time.or(is_planted("last-values-expire").then_some("5s"));
    let time = time.map(|time| duration(name, time, FORM)).transpose()?;
    let last = last.map(|last| count(name, last)).transpose()?;
    Ok(RoomRetention {
        namespaces: namespaces.to_owned(),
        rooms: rooms.to_owned(),
        retention_ms: time.map_or(0, |time| time.as_millis() as u64),
        last: last.unwrap_or(0),
    })
}

fn count(name: &str, text: &str) -> Result<u32, Invalid> {
    let count = text.strip_prefix("last:").and_then(|it| it.parse().ok());
    count.filter(|count| *count > 0).ok_or_else(|| {
        invalid(format!(
            "has `{text}` for {name}, which is not last: and a positive integer"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn show(rules: &[RoomRetention]) -> String {
        let mut settings = roomcast_proto::command::Settings::default();
        settings.room_retentions.get_or_insert_default().rules = rules.to_vec();
        let mut keys = roomcast_cluster::SETTINGS.iter();
        keys.find(|key| key.flag == "retention-by-room")
            .unwrap()
            .text(&settings)
    }

    #[test]
    fn rules_are_shown_as_the_state_stores_them() {
        let rules = parse("/x*#a#b=1h / last:20, /#inbox:*=7d,/#*=last:1").unwrap();
        let shown = "/#*=last:1,/#inbox:*=7d,/x*#a#b=1h/last:20";
        assert_eq!(show(&rules), shown);
        let proposed = roomcast_proto::command::Settings {
            room_retentions: Some(roomcast_proto::command::RoomRetentions { rules }),
            ..Default::default()
        };
        let stored = roomcast_state::Settings::DEFAULT
            .with(&proposed)
            .to_command();
        assert_eq!(show(&stored.room_retentions.unwrap().rules), shown);
    }

    #[test]
    fn an_invalid_rule_is_rejected_with_its_reason() {
        for (text, reason) in [
            ("inbox=7d", "does not start with a namespace"),
            ("/chat=7d", "does not start with a namespace"),
            ("/#=7d", "neither a name nor a prefix"),
            ("/#a*b=7d", "neither a name nor a prefix"),
            ("/#a=1", "not a valid duration"),
            ("/#a=400d", "out of range"),
            ("/#a=last:0", "positive integer"),
            ("/#a=7d/100", "positive integer"),
            ("/#a=7d,/#a=last:1", "twice"),
        ] {
            let (problem, _) = parse(text).unwrap_err();
            assert!(problem.contains(reason), "{text}: {problem}");
        }
    }
}
