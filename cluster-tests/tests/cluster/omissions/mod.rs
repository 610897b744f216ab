//! Takes valid inputs, and removes, empties or nulls one field at a time. Nobody may then receive
//! or do more than before. An error has no effect, so it always passes. `SEEDS` lengthens
//! the search.
//!
//! - `audience`: sockets that report what has happened to them.
//! - `requests`: requests to the HTTP API, and a client's publishes.
//! - `grpc`: requests to the gRPC API.
//! - `stream`: requests for the event stream, over HTTP and gRPC.
//! - `webhooks`: a webhook's responses.
//! - `permissions`: login tokens, room tokens and policies.
//!
//! Each SDK has such a test for its options.

mod audience;
mod grpc;
mod permissions;
mod requests;
mod stream;
mod webhooks;

use std::collections::BTreeSet;

use rand::SeedableRng;
use rand::rngs::StdRng;
use serde_json::{Value, json};

/// What someone has received or was allowed to do, one sentence each.
type Effects = BTreeSet<String>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Way {
    Removed,
    Emptied,
    Nulled,
}

/// An omission that is meant to have further effects.
#[derive(Debug)]
struct Exception {
    /// The end of the field's path.
    field: &'static str,
    ways: &'static [Way],
    #[expect(
        dead_code,
        reason = "it is for readers, and for the message of a failure"
    )]
    reason: &'static str,
}

/// An input in which one field is omitted.
struct Omission {
    path: String,
    way: Way,
    input: Value,
}

/// The generators of a run. The default suits `make test-ci`.
fn generators() -> impl Iterator<Item = StdRng> {
    let seeds = std::env::var("SEEDS").map_or(2, |seeds| seeds.parse().unwrap());
    (0..seeds).map(StdRng::seed_from_u64)
}

/// Every way to omit one field of an object at any depth, or one item of a list.
fn omissions(input: &Value) -> Vec<Omission> {
    let children: Vec<(String, &Value)> = match input {
        Value::Object(fields) => fields.iter().map(|(k, it)| (k.clone(), it)).collect(),
        Value::Array(items) => (0..).map(|n| n.to_string()).zip(items).collect(),
        _ => Vec::new(),
    };
    let mut all = Vec::new();
    for (index, (name, child)) in children.into_iter().enumerate() {
        let mut add = |path: String, way, child: Option<Value>| {
            let mut input = input.clone();
            match (&mut input, child) {
                (Value::Array(items), Some(child)) => items[index] = child,
                (Value::Array(items), None) => drop(items.remove(index)),
                (fields, Some(child)) => fields[&name] = child,
                (fields, None) => drop(fields.as_object_mut().unwrap().remove(&name)),
            }
            all.push(Omission { path, way, input });
        };
        // An item has the path of its list.
        let own = match input.is_array() {
            true => String::new(),
            false => format!(".{name}"),
        };
        add(own.clone(), Way::Removed, None);
        add(own.clone(), Way::Nulled, Some(Value::Null));
        add(own.clone(), Way::Emptied, Some(json!("")));
        match child {
            Value::Array(_) => add(own.clone(), Way::Emptied, Some(json!([]))),
            Value::Object(_) => add(own.clone(), Way::Emptied, Some(json!({}))),
            _ => {}
        }
        for inner in omissions(child) {
            add(format!("{own}{}", inner.path), inner.way, Some(inner.input));
        }
    }
    all
}

/// Compares the effects of omissions with those of their valid inputs.
struct Checker {
    exceptions: &'static [Exception],
    /// The indexes of the exceptions that an omission has needed.
    needed: BTreeSet<usize>,
    faults: Vec<String>,
}

impl Checker {
    fn new(exceptions: &'static [Exception]) -> Self {
        Self {
            exceptions,
            needed: BTreeSet::new(),
            faults: Vec::new(),
        }
    }

    /// Checks all omissions of a valid input.
    async fn search(&mut self, input: &Value, mut observe: impl AsyncFnMut(&Value) -> Effects) {
        let before = observe(input).await;
        assert!(!before.is_empty(), "{input} has no effect");
        for omission in omissions(input) {
            self.compare(&before, &omission, &observe(&omission.input).await);
        }
    }

    fn compare(&mut self, before: &Effects, omission: &Omission, after: &Effects) {
        let Omission { path, way, input } = omission;
        if after.is_subset(before) {
            return;
        }
        let covers = |it: &Exception| path.ends_with(it.field) && it.ways.contains(way);
        if let Some(index) = self.exceptions.iter().position(covers) {
            self.needed.insert(index);
        } else {
            let further: Vec<_> = after.difference(before).collect();
            let fault = format!("{path} {way:?}: {input}\n  adds {further:?}");
            self.faults.push(fault);
        }
    }

    /// An exception that nothing needs is outdated, or shows that the observers miss effects.
    fn finish(self) {
        assert!(self.faults.is_empty(), "{}", self.faults.join("\n"));
        let all = self.exceptions.iter().enumerate();
        let needless: Vec<_> = all.filter(|(n, _)| !self.needed.contains(n)).collect();
        assert!(needless.is_empty(), "nothing needs {needless:#?}");
    }
}
