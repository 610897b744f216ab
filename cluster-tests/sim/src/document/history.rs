//! Records which contents each version of the document has, or may have.
//!
//! A commit without a response may take effect at any later time, but only as the successor of the
//! version that it replaces.

use std::collections::BTreeMap;

use super::contents::{Contents, Right};

#[derive(Debug, Default)]
pub(super) struct History {
    /// The versions that a response or a status has shown.
    known: BTreeMap<u64, Contents>,
    commits: Vec<Commit>,
    /// The newest version that `apply` has reported as in effect everywhere.
    pub(super) in_effect: u64,
    /// The lowest `lifecycle_records` that an operator may have confirmed.
    pub(super) confirmed_records: u64,
}

#[derive(Debug)]
struct Commit {
    contents: Contents,
    /// The version that it can create. `None` after a response that says that it has not.
    creates: Option<u64>,
}

impl History {
    pub(super) fn starting_with(version: u64, contents: Contents) -> Self {
        Self {
            known: BTreeMap::from([(version, contents)]),
            commits: Vec::new(),
            in_effect: version,
            confirmed_records: contents.lifecycle_records(),
        }
    }

    /// Records a commit before it is sent, and returns its number.
    pub(super) fn begin(&mut self, contents: Contents, replaces: u64, confirms: bool) -> usize {
        if confirms {
            self.confirmed_records = self.confirmed_records.min(contents.lifecycle_records());
        }
        let creates = Some(replaces + 1);
        self.commits.push(Commit { contents, creates });
        self.commits.len() - 1
    }

    pub(super) fn has_no_effect(&mut self, commit: usize) {
        self.commits[commit].creates = None;
    }

    /// The versions from `first` on, each with all contents that it may have.
    fn possible(&self, first: u64) -> impl Iterator<Item = (u64, Contents)> {
        let known = self.known.range(first..).map(|(at, it)| (*at, *it));
        let commits = self.commits.iter();
        let open = commits.filter_map(|it| Some((it.creates?, it.contents)));
        known.chain(open.filter(move |(at, _)| *at >= first && !self.known.contains_key(at)))
    }

    /// Records that a version has the contents with this `subscribers_max`.
    pub(super) fn observe(&mut self, version: u64, subscribers_max: u64) -> Result<(), String> {
        let possible = self.possible(version).filter(|it| it.0 == version);
        let possible = Vec::from_iter(possible.map(|it| it.1));
        let mut matching = possible.iter();
        let Some(contents) = matching.find(|it| it.subscribers_max() == subscribers_max) else {
            return Err(format!(
                "version {version} has subscribers_max = {subscribers_max}, but the commits that \
                 replace its predecessor allow only {:?}",
                Vec::from_iter(possible.iter().map(|it| it.subscribers_max()))
            ));
        };
        self.known.insert(version, *contents);
        Ok(())
    }

    /// Checks a node's decision on a request that began while version `since` was in effect.
    pub(super) fn check(&self, right: Right, since: u64, is_granted: bool) -> Result<(), String> {
        let versions = Vec::from_iter(self.possible(since).map(|it| it.0));
        let mut possible = self.possible(since);
        match possible.any(|it| it.1.grants(right) == is_granted) {
            true => Ok(()),
            false => Err(format!(
                "version {since} was in effect before it began, and the versions {versions:?} all \
                 {} the right {right:?}",
                if is_granted { "withhold" } else { "grant" }
            )),
        }
    }
}
