//! The retention times and room rules of one namespace, and whether a change shortens them.

use roomcast_proto::command::RoomRetention;

use super::room_rules::RoomRules;
use super::{Retention, Settings};

/// What decides how old the events of one namespace can become.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RetentionPolicy {
    pub(crate) times: Retention,
    pub(crate) rules: RoomRules,
}

impl RetentionPolicy {
    pub(crate) fn of(settings: &Settings, namespace: &str) -> Self {
        Self {
            times: settings.retention_of(namespace),
            rules: settings.room_rules.of_namespace(namespace),
        }
    }

    /// Returns how long an event stays if every session has acknowledged it.
    pub(crate) fn shortest_us(&self) -> u64 {
        self.times.min_us.min(self.times.max_us)
    }

    fn retains_less_than(&self, other: &Self) -> bool {
        let rules = self.rules.all().iter().chain(other.rules.all());
        let mut rooms = rules.map(|rule| example(&rule.rooms));
        let is_weaker = |room: String| {
            let (own, other) = (self.rules.of_room(&room), other.rules.of_room(&room));
            other.is_some_and(|other| own.is_none_or(|own| has_lower_limit(own, other)))
        };
        self.times.max_us < other.times.max_us
            || self.shortest_us() < other.shortest_us()
            || (self.rules != other.rules && rooms.any(is_weaker))
    }
}

impl Settings {
    /// Whether some event may age out of retention earlier than with `other`.
    #[must_use]
    pub fn retains_less_than(&self, other: &Self) -> bool {
        let mut patterns = std::collections::BTreeSet::from(["/*"]);
        for settings in [self, other] {
            let (overrides, rules) = (&settings.retention_overrides, &settings.room_rules);
            patterns.extend(overrides.iter().map(|it| &*it.namespaces));
            patterns.extend(rules.all().iter().map(|it| &*it.namespaces));
        }
        patterns.into_iter().map(example).any(|name| {
            RetentionPolicy::of(self, &name).retains_less_than(&RetentionPolicy::of(other, &name))
        })
    }
}

/// Returns a name that matches a pattern, but no more specific one.
fn example(pattern: &str) -> String {
    let prefix = pattern.strip_suffix('*');
    prefix.map_or_else(|| pattern.to_owned(), |prefix| format!("{prefix}\0"))
}

fn has_lower_limit(rule: &RoomRetention, other: &RoomRetention) -> bool {
    // Zero means unlimited.
    let is_lower = |own: u64, other: u64| own > 0 && (other == 0 || own < other);
    is_lower(rule.retention_ms, other.retention_ms) || is_lower(rule.last.into(), other.last.into())
}
