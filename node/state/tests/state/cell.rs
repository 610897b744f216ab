//! Drives the one group of a cell, and checks its snapshot and a gateway after every entry.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use roomcast_proto::command::Command;
use roomcast_state::queries::{FenceStatus, Query};
use roomcast_state::thin::{LocalState, Page, Router};
use roomcast_state::{Effect, Fence, GroupState, OpResult, Verdict};
use roomcast_types::ids::Position;

use crate::script;

/// All batches come from gateway 1, whose incarnation equals the epoch.
pub(crate) struct Cell {
    pub(crate) state: GroupState,
    pub(crate) epoch: u64,
    /// The effects of all entries, as the gateway has received them.
    pub(crate) effects: Vec<Effect>,
    gateway: LocalState,
    router: Router,
    log: BTreeMap<u64, Bytes>,
    sequence: u64,
}

impl Cell {
    /// Returns a cell with epoch 7, and with settings in the syntax of a transcript.
    pub(crate) fn new(settings: &str) -> Self {
        let mut cell = Self::start(GroupState::new(), 7);
        cell.line("configure grace_ms=0");
        cell.line(&format!("configure {settings}"));
        cell
    }

    /// Restores a backup as the new cell of a split.
    pub(crate) fn split_off(&self, epoch: u64) -> Self {
        let mut state = reloaded(&self.state);
        state.begin_split_log(self.index(), 0);
        Self::start(reloaded(&state), epoch)
    }

    fn start(mut state: GroupState, epoch: u64) -> Self {
        let line = format!("found epoch={epoch} ");
        let command = script::command(&line, &[]).expect("a command");
        let index = state.position().index + 1;
        state
            .apply_command(index, &command)
            .expect("a known command");
        let mut cell = Self {
            gateway: crate::thin::started(&state),
            router: Router::starting_at(&state),
            state,
            epoch,
            effects: Vec::new(),
            log: BTreeMap::new(),
            sequence: 0,
        };
        cell.line(&format!("register {epoch} node=1 address=h:1"));
        cell
    }

    pub(crate) fn index(&self) -> u64 {
        self.state.position().index
    }

    fn apply(&mut self, command: &Command) -> Vec<Effect> {
        let (index, entry) = (self.index() + 1, Bytes::from(command.encode_to_vec()));
        let applied = self
            .state
            .apply_entry(index, &entry)
            .expect("a known command");
        self.log.insert(index, entry);
        assert_eq!(self.state.check_invariants(), Ok(()));
        assert!(
            reloaded(&self.state) == self.state,
            "the snapshot of entry {index} differs"
        );
        self.router.route(&self.state, &applied);
        let updates = self.router.after(1, index - 1, usize::MAX).expect("no gap");
        let header = applied.changes_header.then(|| self.state.header());
        let entry = |index: u64| self.log.get(&index).cloned();
        let page = Page::encode(self.state.mark(index), header, &updates, entry);
        let page = Page::decode(&page.expect("the log has the events")).expect("a valid page");
        for entry in self.gateway.apply_page(page).expect("the next page") {
            self.effects.extend(entry.effects.iter().cloned());
        }
        applied.effects
    }

    pub(crate) fn line(&mut self, line: &str) {
        self.apply(&script::command(line, &[]).expect("a command"));
    }

    /// Lets time pass, and finishes the backlog.
    pub(crate) fn wait(&mut self, ms: u64) {
        self.line(&format!("tick +{ms}"));
        for _ in 0..100 {
            if !self.state.has_backlog() {
                return;
            }
            self.line("tick");
        }
        panic!("the backlog does not end");
    }

    /// Applies a batch that fits into one entry.
    pub(crate) fn ops(&mut self, lines: &[impl AsRef<str>]) -> Vec<OpResult> {
        self.sequence += 1;
        let lines: Vec<&str> = lines.iter().map(AsRef::as_ref).collect();
        let batch = format!("batch {} {}", self.epoch, self.sequence);
        let effects = self.apply(&script::command(&batch, &lines).expect("a command"));
        let results = Vec::from_iter(effects.into_iter().filter_map(|effect| match effect {
            Effect::Op { result, .. } => Some(result),
            _ => None,
        }));
        assert_eq!(results.len(), lines.len());
        results
    }

    pub(crate) fn op(&mut self, line: &str) -> OpResult {
        self.ops(&[line]).remove(0)
    }

    /// Applies operations that must succeed.
    pub(crate) fn done(&mut self, lines: &[impl AsRef<str>]) {
        for (result, line) in self.ops(lines).iter().zip(lines) {
            assert_eq!(result.stored(), OpResult::Done, "{}", line.as_ref());
        }
    }

    /// Returns the events that a recovered session is sent.
    pub(crate) fn resume(&mut self, words: &str) -> Option<Vec<Position>> {
        let OpResult::Resume(Verdict::Recovered {
            socket,
            generation,
            start,
            ..
        }) = self.op(&format!("resume {words}"))
        else {
            return None;
        };
        let owed = self.state.owed(&socket, generation, start, 10_000)?;
        (!owed.lost).then_some(owed.positions)
    }

    /// Returns the operation with which the old cell releases its namespaces to this cell.
    pub(crate) fn ticket(&self) -> String {
        let origin = self
            .state
            .fences()
            .origin
            .expect("a split has created the cell");
        format!(
            "fence release copied={}:{}.0 to={}",
            origin.epoch, origin.index, self.epoch
        )
    }

    pub(crate) fn fence(&self, namespace: &str) -> Option<Fence> {
        let fence = self.state.fences().of(namespace);
        assert_eq!(self.gateway.fence(namespace), fence, "{namespace}");
        fence
    }

    pub(crate) fn pending(&self) -> usize {
        FenceStatus.run(&self.state).1
    }
}

/// Decoding rebuilds all indexes and timers, and counts the memory again.
fn reloaded(state: &GroupState) -> GroupState {
    GroupState::decode(&state.encode()).expect("its own snapshot")
}
