//! Compares several cells with a model that stores the status of each name, during random changes
//! of their fences and random steps of splits.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::sample::select;
use roomcast_state::{Fence, HistoryFrom, OpResult, Refusal};
use roomcast_types::ids::Position;

use crate::cell::Cell;

/// Each text is both a pattern and a name. As a name, `/a*` stands for all names with that prefix
/// that no other pattern covers. The last two texts share the first byte of a character.
const TEXTS: &[&str] = &[
    "/*", "/", "/a*", "/a", "/ab*", "/abc", "/ac", "/b", "/è*", "/é",
];
const ACTIONS: &[&str] = &[
    "close", "open", "open", "force", "purge", "begin", "abandon",
];
const CELLS_MAX: usize = 4;

#[derive(Debug, Clone)]
enum Step {
    Change(&'static str, Vec<&'static str>),
    Restore,
    Release,
    Accept,
    /// All steps of a split in a row.
    Split(Vec<&'static str>),
    /// Uses the namespace with this index in every cell.
    Use(usize),
}

fn step() -> impl Strategy<Value = Step> {
    let patterns = || prop::collection::vec(select(TEXTS), 1..4);
    prop_oneof![
        12 => (select(ACTIONS), patterns()).prop_map(|(action, it)| Step::Change(action, it)),
        1 => Just(Step::Restore),
        3 => Just(Step::Release),
        3 => Just(Step::Accept),
        1 => patterns().prop_map(Step::Split),
        10 => (0..TEXTS.len()).prop_map(Step::Use),
    ]
}

#[derive(Debug, Clone, Copy, Default)]
struct Status {
    is_closed: bool,
    /// Whether `is_closed` was set for this pattern, rather than for a prefix around it.
    is_own: bool,
    /// `None` if the namespace is here.
    location: Option<Fence>,
}

impl Status {
    fn fence(self) -> Option<Fence> {
        self.location.or(self.is_closed.then_some(Fence::Closed))
    }
}

#[derive(Default)]
struct Model {
    names: BTreeMap<&'static str, Status>,
    /// Counts the changes that outdate a backup.
    version: u32,
    successor: Option<usize>,
    /// The old cell, and its version in the backup.
    origin: Option<(usize, u32)>,
    has_receipt: bool,
}

impl Model {
    /// Whether the longest prefix around a pattern is closed.
    fn is_parent_closed(&self, name: &str) -> bool {
        let around = TEXTS.iter().filter(|it| **it != name && covers(it, name));
        let parent = around.max_by_key(|it| it.len());
        parent.is_some_and(|it| self.names[it].is_closed)
    }

    /// `TEXTS` lists each prefix before the patterns within it.
    fn close_or_open(&mut self, patterns: &[&str], is_closed: bool) {
        for name in TEXTS {
            let is_parent_closed = self.is_parent_closed(name);
            let status = self.names.get_mut(name).expect("a text");
            if patterns.contains(name) {
                (status.is_closed, status.is_own) = (is_closed, true);
            } else if !status.is_own {
                status.is_closed = is_parent_closed;
            }
            status.is_own &= status.is_closed || is_parent_closed;
        }
    }

    fn relocate(&mut self, from: Fence, to: Option<Fence>) {
        let moved = self
            .names
            .values_mut()
            .filter(|it| it.location == Some(from));
        moved.for_each(|it| it.location = to);
    }
}

struct Cells {
    all: Vec<(Cell, Model)>,
    /// The events that any cell has accepted since the last purge, each with its epoch. One session
    /// has been in their room since before the first.
    events: BTreeMap<&'static str, Vec<(u64, Position)>>,
}

fn covers(pattern: &str, name: &str) -> bool {
    pattern
        .strip_suffix('*')
        .map_or(pattern == name, |it| name.starts_with(it))
}

impl Cells {
    fn new() -> Self {
        let model = Model {
            names: TEXTS.iter().map(|it| (*it, Status::default())).collect(),
            ..Model::default()
        };
        Self {
            all: vec![(Cell::new(""), model)],
            events: BTreeMap::new(),
        }
    }

    fn step(&mut self, at: usize, step: &Step) {
        match step {
            // Force can give a namespace to two cells.
            Step::Change("force", _) if self.all.len() > 1 => {}
            Step::Change(action, patterns) => self.change(at, action, patterns),
            Step::Restore if self.all.len() < CELLS_MAX => self.restore(at),
            Step::Release => self.release(at),
            Step::Accept if self.all[at].1.has_receipt => {
                self.all[at].0.done(&["fence accept"]);
                self.all[at].1.relocate(Fence::Arriving, None);
            }
            Step::Restore | Step::Accept => {}
            Step::Split(patterns) => {
                self.change(at, "begin", patterns);
                self.step(at, &Step::Restore);
                self.step(self.all.len() - 1, &Step::Release);
                self.step(self.all.len() - 1, &Step::Accept);
            }
            Step::Use(number) => self.use_namespace(*number),
        }
        self.check();
    }

    fn change(&mut self, at: usize, action: &str, patterns: &[&'static str]) {
        let (cell, model) = &mut self.all[at];
        let is_selected = |name: &str| patterns.iter().any(|it| covers(it, name));
        let is_in_transit = model.names.iter().any(|(name, it)| {
            is_selected(name) && matches!(it.location, Some(Fence::Leaving | Fence::Arriving))
        });
        // A purge skips the open exceptions of a closed prefix.
        let names_open = patterns.iter().any(|inner| {
            let is_nested = patterns.iter().any(|it| it != inner && covers(it, inner));
            !is_nested && model.names[inner].fence().is_none()
        });
        let is_allowed = match action {
            "close" | "open" => !is_in_transit,
            "purge" => !is_in_transit && !names_open,
            "abandon" => model.successor.is_none(),
            _ => true,
        };
        let words = if action == "abandon" {
            String::new()
        } else {
            patterns.join(" ")
        };
        let result = cell.op(&format!("fence {action} {words}"));
        assert_eq!(
            result == OpResult::Done,
            is_allowed,
            "{action} {words}: {result:?}"
        );
        if !is_allowed {
            return;
        }
        for (name, status) in model.names.iter_mut().filter(|it| is_selected(it.0)) {
            match action {
                "force" => status.location = None,
                "begin" => status.location = status.location.or(Some(Fence::Leaving)),
                "purge" if status.fence().is_some() => {
                    assert!(cell.state.namespace_counts().all(|it| *it.name != **name));
                    if status.location.is_none() {
                        self.events.remove(name);
                    }
                }
                _ => {}
            }
        }
        match action {
            "close" | "open" | "force" => return model.close_or_open(patterns, action == "close"),
            "begin" => model.successor = None,
            "abandon" => model.relocate(Fence::Leaving, None),
            _ => return,
        }
        model.version += 1;
    }

    fn restore(&mut self, at: usize) {
        let (cell, old) = &self.all[at];
        let mut new = Model {
            names: old.names.clone(),
            origin: Some((at, old.version)),
            ..Model::default()
        };
        for status in new.names.values_mut() {
            status.location = Some(match status.location {
                Some(Fence::Leaving) => Fence::Arriving,
                _ => Fence::Elsewhere,
            });
            status.is_closed &= status.location == Some(Fence::Arriving);
        }
        for name in TEXTS {
            let is_parent_closed = new.is_parent_closed(name);
            let status = new.names.get_mut(name).expect("a text");
            status.is_own =
                status.is_own && status.is_closed || status.is_closed != is_parent_closed;
        }
        let cell = cell.split_off(7 + self.all.len() as u64);
        for held in cell.state.namespace_counts() {
            assert_eq!(cell.fence(&held.name), Some(Fence::Arriving));
        }
        self.all.push((cell, new));
    }

    fn release(&mut self, new: usize) {
        let Some((old, version)) = self.all[new].1.origin else {
            return;
        };
        let (ticket, is_repeat) = (self.all[new].0.ticket(), self.all[new].1.has_receipt);
        let (cell, model) = &mut self.all[old];
        let is_done = cell.op(&ticket) == OpResult::Done;
        if is_repeat {
            // It must not release the namespaces of a later split, so the model is unchanged.
            assert!(is_done || model.successor != Some(new));
            return;
        }
        assert_eq!(
            is_done,
            model.successor.is_none() && model.version == version
        );
        if is_done {
            model.successor = Some(new);
            model.relocate(Fence::Leaving, Some(Fence::Elsewhere));
            self.all[new].1.has_receipt = true;
        }
    }

    fn use_namespace(&mut self, number: usize) {
        let (name, id) = (TEXTS[number], number + 1);
        let connect = format!("connect s{id} pid=p{id} {name} rooms=r");
        let (publish, session) = (
            format!("publish server {name} to=r x"),
            format!("p{id} {name}"),
        );
        for (cell, model) in &mut self.all {
            if let Some(fence) = model.names[name].fence() {
                let results = cell.ops(&[&connect, &publish, &format!("resume {session}")]);
                assert_eq!(results, vec![OpResult::Refused(Refusal::Fenced(fence)); 3]);
                continue;
            }
            let events = self.events.entry(name).or_default();
            if let Some((epoch, first)) = events.first() {
                let all = Vec::from_iter(events.iter().map(|it| it.1));
                assert_eq!(cell.resume(&session).as_ref(), Some(&all));
                let words = format!("{session} at={epoch}:{}.0", first.index);
                assert_eq!(cell.resume(&words).as_deref(), Some(&all[1..]));
            } else {
                assert_eq!(cell.resume(&session), None);
                cell.done(&[&connect]);
            }
            cell.done(&[&publish]);
            events.push((cell.epoch, Position::new(cell.index(), 0)));
        }
    }

    fn check(&self) {
        for (cell, _) in &self.all {
            for counts in cell.state.namespace_counts() {
                assert!(counts.connected == 0 || cell.fence(&counts.name).is_none());
            }
        }
        for name in TEXTS {
            let events = Vec::from_iter(self.events.get(name).into_iter().flatten().map(|it| it.1));
            let mut owners = 0;
            for (cell, model) in &self.all {
                assert_eq!(cell.fence(name), model.names[name].fence(), "{name}");
                if matches!(
                    cell.fence(name),
                    None | Some(Fence::Closed | Fence::Leaving)
                ) {
                    owners += 1;
                    let page = cell
                        .state
                        .room_events(name, "r", HistoryFrom::Oldest, 1_000);
                    assert_eq!(page.positions, events, "{name}");
                }
            }
            assert!(owners <= 1, "{owners} cells can accept {name}");
        }
    }
}

#[test]
fn a_suspended_customer_stays_closed_after_its_prefix_is_closed_and_opened() {
    let mut cell = Cell::new("");
    cell.done(&[
        "fence close /org-a",
        "fence close /org-*",
        "fence close /org-b",
    ]);
    cell.done(&["fence open /org-*"]);
    let fences = ["/org-a", "/org-b", "/org-c"].map(|name| cell.fence(name));
    assert_eq!(fences, [Some(Fence::Closed), Some(Fence::Closed), None]);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn at_most_one_cell_accepts_a_namespace_and_its_sessions_resume_exactly(
        steps in prop::collection::vec((0..12usize, step()), 1..60),
    ) {
        let mut cells = Cells::new();
        (0..TEXTS.len()).step_by(3).for_each(|number| cells.use_namespace(number));
        for (at, step) in &steps {
            cells.step(at % cells.all.len(), step);
        }
        (0..TEXTS.len()).for_each(|number| cells.use_namespace(number));
        for (cell, _) in &mut cells.all {
            cell.done(&[format!("fence force {}", TEXTS.join(" "))]);
            prop_assert_eq!(cell.state.fences().bytes(), 0);
        }
    }
}
