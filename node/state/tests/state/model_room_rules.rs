//! The reference model of room rules.

use roomcast_proto::command::RoomRetention;

use crate::model::{Model, ModelEvent};

fn matches(pattern: &str, name: &str) -> bool {
    pattern == name || pattern.ends_with('*') && name.starts_with(pattern.trim_end_matches('*'))
}

impl Model {
    fn rule(&self, namespace: &str, room: &str) -> Option<&RoomRetention> {
        let exactness = |pattern: &str| (!pattern.ends_with('*'), pattern.len());
        let rules = self.room_rules.iter();
        let rules =
            rules.filter(|it| matches(&it.namespaces, namespace) && matches(&it.rooms, room));
        rules.max_by_key(|rule| (exactness(&rule.namespaces), exactness(&rule.rooms)))
    }

    /// Iterates over a room's readable events.
    pub(crate) fn readable(
        &self,
        namespace: &str,
        room: &String,
    ) -> impl Iterator<Item = &ModelEvent> {
        let events = self.events.iter().filter(|event| event.is_readable());
        events.filter(move |event| event.namespace == namespace && event.rooms.contains(room))
    }

    fn is_kept_by_rule(&self, event: &ModelEvent) -> bool {
        let (min_us, max_us) = self.retention_us(&event.namespace);
        let shortest_us = min_us.min(max_us);
        // The minimum retention may have grown since the event aged.
        event.at_us + shortest_us > self.now_us || self.is_covered(event, shortest_us / 4)
    }

    /// Whether a rule covers an event, if events younger than `grace_us` displace nothing.
    pub(crate) fn is_covered(&self, event: &ModelEvent, grace_us: u64) -> bool {
        let is_past_grace = |it: &&ModelEvent| it.at_us + grace_us <= self.now_us;
        event.rooms.iter().any(|room| {
            let all = self.readable(&event.namespace, room).filter(is_past_grace);
            let newer = all.filter(|it| it.position > event.position && !it.is_notice);
            let newer = newer.count();
            self.rule(&event.namespace, room).is_some_and(|rule| {
                let is_in_time = match rule.retention_ms {
                    0 => !event.deleted && !event.is_notice,
                    ms => event.at_us + ms * 1000 > self.now_us,
                };
                is_in_time && (rule.last == 0 || newer < rule.last as usize)
            })
        })
    }

    /// Takes the aged events that no rule keeps out of retention.
    pub(crate) fn release_aged(&mut self) {
        for index in 0..self.events.len() {
            let event = &self.events[index];
            if event.aged && !event.beyond {
                let is_kept = self.is_kept_by_rule(event);
                let event = &mut self.events[index];
                event.beyond = !is_kept;
                event.charge.is_charged |= is_kept;
                event.early &= !is_kept;
            }
        }
        self.judge();
    }

    /// Shortens a step of time so that no subscriber expires in the entry in which an event ages.
    /// A rule counts pinned events, so the result would depend on the order of the two timers.
    pub(crate) fn unambiguous_ms(&self, elapsed_ms: u64) -> u64 {
        let pinning = self
            .sessions
            .iter()
            .filter(|(id, _)| !self.spared(id).is_empty());
        let due_us = pinning
            .filter_map(|(_, session)| session.away_until_us)
            .min();
        match due_us.filter(|_| !self.room_rules.is_empty()) {
            Some(due_us) => elapsed_ms.min(((due_us - self.now_us) / 1000 - 1).max(1)),
            None => elapsed_ms,
        }
    }
}
