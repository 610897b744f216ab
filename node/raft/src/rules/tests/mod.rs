//! Explores every reachable state of two models that make their decisions with the real rules.
//! `cargo test -p roomcast-raft --lib rules -- --nocapture` prints the number of states.
//!
//! Each model also runs with one rule taken away, to show that the search finds the fault.

mod bootstrap;
mod examples;
mod logs;
mod membership;

use std::collections::{HashSet, VecDeque};
use std::fmt::Debug;
use std::hash::Hash;

/// A search that needs more has a model without a bound.
const STATES_MAX: usize = 3_000_000;

trait Model: Debug {
    type State: Clone + Eq + Hash + Debug;

    fn initial(&self) -> Self::State;
    /// Every state that one step can lead to, with the name of the step.
    fn next(&self, state: &Self::State, found: &mut Vec<(&'static str, Self::State)>);
    /// The invariant that this state violates, if any.
    fn violation(&self, state: &Self::State) -> Option<&'static str>;
}

/// The number of reachable states, or a violated invariant with the shortest way to it.
fn explore<M: Model>(model: &M) -> Result<usize, String> {
    let mut seen = HashSet::from([model.initial()]);
    let mut steps = vec![(0, "start")];
    let mut queue = VecDeque::from([(0, model.initial())]);
    let mut found = Vec::new();
    while let Some((number, state)) = queue.pop_front() {
        if let Some(violation) = model.violation(&state) {
            let way = std::iter::successors(Some(number), |n| (*n > 0).then(|| steps[*n].0));
            let mut way: Vec<&str> = way.map(|n| steps[n].1).collect();
            way.reverse();
            return Err(format!("{violation}: {model:?}\n{way:?}\n{state:?}"));
        }
        model.next(&state, &mut found);
        for (step, next) in found.drain(..) {
            if seen.insert(next.clone()) {
                queue.push_back((steps.len(), next));
                steps.push((number, step));
            }
        }
        assert!(seen.len() < STATES_MAX, "{model:?}");
    }
    Ok(seen.len())
}

fn holds(model: &impl Model) {
    match explore(model) {
        Ok(states) => println!("{states} states: {model:?}"),
        Err(violation) => panic!("{violation}"),
    }
}

fn fails(model: &impl Model, violation: &str) {
    let found = explore(model).unwrap_err();
    assert!(found.starts_with(violation), "{found}");
}

fn address(slot: usize) -> String {
    format!("host{slot}:1")
}
