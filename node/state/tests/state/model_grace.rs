//! Checks grace periods against a model, with random changes of the retention settings.
//!
//! The model keeps every replaced setting for the whole period. It gives a lower and an upper bound
//! for the stored events and for the visible ones.

use bytes::Bytes;
use proptest::prelude::*;
use prost::Message;
use roomcast_proto::command::{Command, command::Body};
use roomcast_state::HistoryFrom;
use roomcast_types::ids::Position;

use crate::group::{Group, reload};

const GRACE_MS: u64 = 6_000;
const ROOMS: [&str; 3] = ["a", "ab", "c"];
/// The most specific pattern comes first.
const PATTERNS: [&str; 3] = ["ab", "a*", "*"];

/// Enables grace periods in a log of the main reference model, which has none.
pub(crate) fn with_grace(entry: Bytes) -> Bytes {
    let mut command = Command::decode(entry).expect("a command");
    if let Some(Body::Founding(founding)) = &mut command.body {
        founding.settings.get_or_insert_default().retention_grace_ms = Some(GRACE_MS);
    }
    command.encode_to_vec().into()
}

#[derive(Debug, Clone, Copy)]
struct Policy {
    max_ms: u64,
    min_ms: u64,
    is_override: bool,
    /// The time and the count of each pattern. Two zeros mean no rule.
    rules: [(u64, usize); 3],
}

#[derive(Debug, Clone)]
enum Step {
    Publish(Vec<&'static str>),
    Delete(prop::sample::Index),
    Tick(u64),
    Acknowledge,
    Configure(usize),
    Confirm,
}

#[derive(Debug)]
struct Event {
    position: Position,
    at_ms: u64,
    rooms: Vec<&'static str>,
    is_deleted: bool,
    is_acknowledged: bool,
    /// Whether some policy has required the event at every moment so far.
    is_required: bool,
}

struct Model {
    group: Group,
    now_ms: u64,
    policy: Policy,
    /// Each with the end of its period.
    former: Vec<(Policy, u64)>,
    events: Vec<Event>,
}

impl Policy {
    fn text(&self) -> String {
        let Self { max_ms, min_ms, .. } = self;
        let rules = PATTERNS.iter().zip(self.rules).filter(|it| it.1 != (0, 0));
        let rules = rules.map(|(pattern, (ms, last))| format!(",/:{pattern}:{ms}:{last}"));
        let times = match self.is_override {
            true => format!("retention_overrides=/:{max_ms}"),
            false => format!("retention_overrides=/other:1 retention_ms={max_ms}"),
        };
        let rules = String::from_iter(rules);
        format!("{times} retention_min_ms={min_ms} room_rules=/other:*:1:0{rules}")
    }

    fn rule(&self, room: &str) -> Option<(u64, usize)> {
        let mut rules = PATTERNS.iter().zip(self.rules).filter(|it| it.1 != (0, 0));
        Some(
            rules
                .find(|it| room.starts_with(it.0.trim_end_matches('*')))?
                .1,
        )
    }
}

impl Model {
    fn apply(&mut self, step: &Step, policies: &[Policy]) {
        let group = &mut self.group;
        match step {
            Step::Publish(rooms) => {
                let to = (!rooms.is_empty()).then(|| format!("to={} ", rooms.join(",")));
                group.ops(&[&format!("publish server / {}x", to.unwrap_or_default())]);
                self.events.push(Event {
                    position: Position::new(group.index, 0),
                    at_ms: self.now_ms,
                    rooms: rooms.clone(),
                    is_deleted: false,
                    is_acknowledged: false,
                    is_required: true,
                });
            }
            Step::Delete(_) if self.events.is_empty() => {}
            Step::Delete(pick) => {
                let event = pick.get_mut(&mut self.events);
                group.ops(&[&format!("delete / 7:{}.0", event.position.index)]);
                event.is_deleted = true;
            }
            Step::Tick(ms) => {
                group.line(&format!("tick +{ms}"));
                self.now_ms += ms;
                self.former.retain(|(_, end_ms)| *end_ms > self.now_ms);
            }
            Step::Acknowledge => {
                group.ops(&[&format!("ack s1#1 7:{}.0", group.index)]);
                (self.events.iter_mut()).for_each(|it| it.is_acknowledged = true);
            }
            Step::Configure(number) => {
                self.former.push((self.policy, self.now_ms + GRACE_MS));
                self.policy = policies[*number];
                group.line(&format!("configure {}", self.policy.text()));
            }
            Step::Confirm => {
                group.line(&format!("configure confirm={}", group.index));
                self.former.clear();
            }
        }
        reload(group);
    }

    fn is_stored(&self, event: &Event) -> bool {
        self.group.state.is_kept("/", event.position)
    }

    /// Whether a room's rule covers an event, if only some later events displace it.
    fn covers(
        &self,
        (policy, room): (&Policy, &str),
        event: &Event,
        by: impl Fn(&Event) -> bool,
    ) -> bool {
        let later = self.events.iter().filter(|it| it.position > event.position);
        let later = later
            .filter(|it| it.rooms.contains(&room) && by(it))
            .count();
        policy.rule(room).is_some_and(|(ms, last)| {
            (ms == 0 || self.now_ms < event.at_ms + ms) && (last == 0 || later < last)
        })
    }

    fn requires(&self, policy: &Policy, event: &Event, rooms: &[&str]) -> bool {
        let age_ms = self.now_ms - event.at_ms;
        let by_time = age_ms < policy.max_ms && (age_ms < policy.min_ms || !event.is_acknowledged);
        by_time
            || rooms
                .iter()
                .any(|room| self.covers((policy, room), event, |_| true))
    }

    fn allows(&self, policy: &Policy, event: &Event) -> bool {
        let displaces = |it: &Event| self.is_stored(it) && it.at_ms + 1_000 <= self.now_ms;
        let covers = |room: &&str| self.covers((policy, room), event, displaces);
        self.now_ms < event.at_ms + policy.max_ms || event.rooms.iter().any(covers)
    }

    fn check_storage(&mut self) {
        let all = Vec::from_iter(self.former.iter().map(|it| it.0).chain([self.policy]));
        for index in 0..self.events.len() {
            let event = &self.events[index];
            let is_required = (event.is_required && !event.is_deleted)
                && all.iter().any(|it| self.requires(it, event, &event.rooms));
            match self.is_stored(event) {
                true => assert!(all.iter().any(|it| self.allows(it, event)), "{event:?}"),
                false => assert!(!is_required, "{event:?}"),
            }
            self.events[index].is_required = is_required;
        }
    }

    fn check_history(&self, room: &'static str) {
        let state = &self.group.state;
        let page = state.room_events("/", room, HistoryFrom::Oldest, 999);
        let events = Vec::from_iter(self.events.iter().filter(|it| it.rooms.contains(&room)));
        for event in &events {
            if page.positions.contains(&event.position) {
                assert!(self.allows(&self.policy, event), "{event:?}");
            } else if !event.is_deleted {
                let is_due = event.is_required && self.requires(&self.policy, event, &[room]);
                assert!(!is_due && !page.complete, "{room}: {event:?}");
                assert!(state.grace().is_some() || !self.is_stored(event));
                assert!(state.floor("/") >= event.position);
            }
        }
        assert!(page.complete || page.positions.len() < events.len());
        let newest = &page.positions[page.positions.len().saturating_sub(2)..];
        let last = state.room_events("/", room, HistoryFrom::Last(2), 999);
        let before = state.room_events_before("/", room, state.position(), 2);
        assert_eq!([&last.positions, &before.positions], [newest; 2]);
        assert_eq!(before.more, page.positions.len() > 2);
    }
}

fn policy() -> impl Strategy<Value = Policy> {
    let of = |values: &'static [u64]| prop::sample::select(values);
    let rule = prop_oneof![Just((0, 0)), (of(&[0, 3_000, 20_000]), 0..3usize)];
    let times = (of(&[500, 2_000, 9_000]), of(&[400, 4_000]), any::<bool>());
    (times, prop::array::uniform3(rule)).prop_map(|((max_ms, min_ms, is_override), rules)| Policy {
        max_ms,
        min_ms,
        is_override,
        rules,
    })
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => prop::sample::subsequence(&ROOMS[..], 0..3).prop_map(Step::Publish),
        1 => any::<prop::sample::Index>().prop_map(Step::Delete),
        10 => (1..15u64).prop_map(|count| Step::Tick(100 * count)),
        2 => Just(Step::Acknowledge),
        4 => (0..3usize).prop_map(Step::Configure),
        1 => Just(Step::Confirm),
    ]
}

proptest! {
    #[test]
    fn former_settings_decide_what_is_stored_and_current_settings_what_is_visible(
        policies in prop::array::uniform3(policy()),
        steps in prop::collection::vec(step(), 1..60),
    ) {
        let policy = policies[0];
        let mut group = Group::configured(&policy.text());
        group.line(&format!("configure grace_ms={GRACE_MS}"));
        group.ops(&["connect s1 pid=p1 /"]);
        let mut model = Model { group, now_ms: 0, policy, former: Vec::new(), events: Vec::new() };
        for step in &steps {
            let before = model.group.state.clone();
            model.apply(step, &policies);
            assert_eq!(model.group.state.check_since(&before), Ok(()));
            model.check_storage();
            ROOMS.into_iter().for_each(|room| model.check_history(room));
        }
    }
}
