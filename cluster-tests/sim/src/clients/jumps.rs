//! The numbers by which offsets name entries. Commands such as `roomcast restore` print indexes.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

thread_local! {
    /// The number of each entry that has made the offsets jump, by group and index.
    static JUMPS: RefCell<BTreeMap<(u64, u64), u64>> = RefCell::default();
    /// Also the discarded jumps. Each node reports a jump whenever it applies the entry.
    static REPORTED: RefCell<BTreeSet<((u64, u64), u64)>> = RefCell::default();
}

/// Records the jump that a line of a node's log reports, if any.
pub(crate) fn observe(line: &str) {
    let field = |name: &str| {
        let value = line.split(' ').find_map(|word| word.strip_prefix(name));
        let value = value.and_then(|it| it.parse().ok());
        value.expect("the line has the field")
    };
    if line.starts_with("offsets jump") {
        let (entry, number) = ((field("group="), field("index=")), field("number="));
        if REPORTED.with_borrow_mut(|reported| reported.insert((entry, number))) {
            JUMPS.with_borrow_mut(|jumps| {
                // A jump at a later index belongs to entries that were discarded.
                jumps.retain(|other, _| other.0 != entry.0 || other.1 < entry.1);
                jumps.insert(entry, number);
            });
        }
    }
}

pub(crate) fn number(group: usize, index: u64) -> u64 {
    let group = group as u64;
    JUMPS.with_borrow(|jumps| {
        let jump = jumps.range((group, 0)..=(group, index)).next_back();
        jump.map_or(index, |((_, at), number)| number + (index - at))
    })
}

/// Converts an index of each group to a number.
pub(crate) fn numbers(indexes: &[u64]) -> Vec<u64> {
    let indexes = indexes.iter().enumerate();
    Vec::from_iter(indexes.map(|(group, index)| number(group, *index)))
}
