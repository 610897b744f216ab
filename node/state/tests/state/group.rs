//! Drives one state with transcript lines, for tests that need thousands of operations.

use roomcast_proto::command::{self, command::Body};
use roomcast_state::{COMMAND_VERSION, Effect, FEATURE_LEVEL, GroupState, OpResult, Settings};

use crate::script;

/// A bootstrapped group that applies consecutive batches of producer 10.
#[derive(Clone)]
pub(crate) struct Group {
    pub(crate) state: GroupState,
    pub(crate) index: u64,
    sequence: u64,
    pub(crate) is_suspended: bool,
}

impl Group {
    pub(crate) fn new() -> Self {
        Self::bootstrapped("")
    }

    /// Adds `options` to the line that bootstraps the group.
    pub(crate) fn bootstrapped(options: &str) -> Self {
        let mut group = Self {
            state: GroupState::new(),
            index: 0,
            sequence: 0,
            is_suspended: false,
        };
        group.line(&format!("found epoch=7 {options}"));
        group.line("register 10 node=1");
        group
    }

    /// Returns a group with settings in the syntax of a transcript. It has no early drops and no
    /// grace periods until a test sets `retention_min_ms` or `grace_ms`.
    pub(crate) fn configured(settings: &str) -> Self {
        let never = Settings::NO_EARLY_DROPS_MS;
        let mut group = Self::bootstrapped(&format!("retention_min_ms={never}"));
        group.line(&format!("configure grace_ms=0 {settings}"));
        group
    }

    /// Returns a group of a level that is only replayed. It has no snapshots until it is raised.
    pub(crate) fn replaying(level: u32, settings: &str) -> Self {
        let mut group = Self::bootstrapped(&format!("level={level}"));
        group.line(&format!("configure grace_ms=0 {settings}"));
        group
    }

    pub(crate) fn raise(&mut self) {
        self.line(&format!("level {FEATURE_LEVEL}"));
    }

    pub(crate) fn line(&mut self, line: &str) {
        let command = script::command(line, &[]).expect("a command");
        self.index += 1;
        self.state
            .apply_command(self.index, &command)
            .expect("a known command");
    }

    /// Applies a batch, in as many entries as it needs.
    pub(crate) fn batch(&mut self, ops: Vec<command::Op>) -> Vec<OpResult> {
        let mut results = Vec::new();
        for _ in 0..1_000 {
            results.extend(
                self.entry(&ops)
                    .into_iter()
                    .filter_map(|effect| match effect {
                        Effect::Op { result, .. } => Some(result),
                        _ => None,
                    }),
            );
            if !self.is_suspended {
                return results;
            }
        }
        panic!("the batch does not end");
    }

    /// Applies one entry with the next batch, or with the suspended one.
    pub(crate) fn entry(&mut self, ops: &[command::Op]) -> Vec<Effect> {
        self.index += 1;
        self.sequence += u64::from(!self.is_suspended);
        let body = Some(Body::Batch(script::batch(10, self.sequence, ops.to_vec())));
        let command = command::Command {
            version: COMMAND_VERSION,
            body,
            ..command::Command::default()
        };
        let effects = self
            .state
            .apply_command(self.index, &command)
            .expect("a known command")
            .effects;
        self.is_suspended = effects
            .iter()
            .any(|it| matches!(it, Effect::Suspended { .. }));
        effects
    }

    pub(crate) fn ops(&mut self, lines: &[&str]) -> Vec<OpResult> {
        self.batch(lines.iter().map(|line| script::operation(line)).collect())
    }
}

/// Replaces the state with its snapshot.
pub(crate) fn reload(group: &mut Group) {
    let decoded = GroupState::decode(&group.state.encode()).expect("its own snapshot");
    assert!(decoded == group.state);
    assert_eq!(group.state.check_invariants(), Ok(()));
    group.state = decoded;
}
