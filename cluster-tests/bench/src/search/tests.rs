//! Tests the generators and the judges, without a cluster.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use serde_json::Value;

use super::cost::{self, Cost};
use super::ledger::{Fate, Published};
use super::operations::{self, Action};
use super::plan::{Plan, TOUR, Times};
use super::scene::{Scene, is_among};
use super::shapes::{SHAPES, Shape};
use super::sizes::{DIMENSIONS, Dimension};

fn read(path: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    std::fs::read_to_string(root.join(path)).unwrap()
}

/// The client events and the routes that the generators really request.
fn generated() -> BTreeSet<String> {
    let scene = Scene::new(Plan::of(TOUR));
    let mut all = BTreeSet::new();
    for step in scene.plan.steps() {
        let requests = (step.operation.generate)(&scene.turn(step, 0, 1));
        let subjects = requests.into_iter().map(|request| match request.action {
            Action::Emit(event) => {
                let values: Vec<Value> =
                    serde_json::from_str(&format!("[{}]", event.json)).unwrap();
                values[0].as_str().unwrap().to_owned()
            }
            Action::Get(target) | Action::Follow(target) => {
                format!("GET {}", target.split('?').next().unwrap())
            }
            Action::Post(path, body) => {
                let is_valid = serde_json::from_str::<Value>(&body).is_ok();
                assert!(is_valid || step.operation.must_fail, "{path}: {body}");
                format!("POST {path}")
            }
            Action::ReadPublished => "GET /v1/event".to_owned(),
            Action::DeletePublished => "POST /v1/delete-event".to_owned(),
            Action::Renew => "token".to_owned(),
            Action::JoinWithToken(_) => "join".to_owned(),
            Action::Connect(_) | Action::Resume => "connect".to_owned(),
            Action::Break => "broken connection".to_owned(),
            Action::Disconnect => "disconnect".to_owned(),
        });
        let subjects = BTreeSet::from_iter(subjects);
        assert!(
            subjects.contains(step.operation.subject),
            "{}",
            step.operation
        );
        all.extend(subjects);
    }
    all
}

#[test]
fn every_api_route_has_a_generator() {
    let document: Value =
        serde_json::from_str(&read("node/src/api/http/json/openapi.json")).unwrap();
    let mut routes = BTreeSet::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        let methods = methods.as_object().unwrap().keys();
        routes.extend(methods.map(|method| format!("{} {path}", method.to_uppercase())));
    }
    let mut generated = generated();
    generated.retain(|subject| subject.contains('/'));
    assert_eq!(generated, routes);
}

#[test]
fn every_event_of_the_built_in_handler_has_a_generator() {
    let page = read("docs/reference/events.md");
    let rows = page.lines().take_while(|line| !line.starts_with("## "));
    let documented = rows.filter_map(|row| row.strip_prefix("| [`")?.split('`').next());
    let source = read("node/src/pubsub/mod.rs");
    let (_, handler) = source.split_once("async fn on_event").unwrap();
    let arms = handler.lines().take_while(|line| *line != "    }");
    let handled = arms.filter_map(|arm| Some(arm.trim().strip_prefix('"')?.split_once("\" =>")?.0));
    let generated = generated();
    for events in [Vec::from_iter(documented), Vec::from_iter(handled)] {
        assert!(
            events.contains(&"join"),
            "the events were not found: {events:?}"
        );
        for event in events {
            assert!(generated.contains(event), "`{event}` has no generator");
        }
    }
}

#[test]
fn a_search_reaches_every_operation_and_the_top_of_every_dimension() {
    let plans = Vec::from_iter((1..=1_000).map(Plan::of));
    let steps = || plans.iter().flat_map(Plan::steps);
    let drawn = BTreeSet::from_iter(steps().map(|step| step.operation.to_string()));
    for operation in operations::all() {
        assert!(drawn.contains(&operation.to_string()), "{operation}");
    }
    assert!(steps().all(|step| step.times != Times::Count(0)));
    for (index, (dimension, name, least, greatest)) in DIMENSIONS.into_iter().enumerate() {
        assert_eq!(dimension as usize, index);
        let sizes = || plans.iter().map(|plan| plan.sizes[dimension]);
        assert!(
            sizes().any(|size| size <= 2 * least),
            "{name} is never small"
        );
        assert!(
            sizes().any(|size| size > greatest / 2),
            "{name} is never large"
        );
    }
}

#[test]
fn a_seed_determines_its_plan() {
    assert_eq!(Plan::of(7).to_string(), Plan::of(7).to_string());
    assert_ne!(Plan::of(7).to_string(), Plan::of(8).to_string());
}

#[test]
fn every_shape_is_json_of_about_the_requested_size() {
    for shape in SHAPES {
        for bytes in [0, 10, 1_000, 100_000] {
            let json = shape.json(bytes, 8);
            serde_json::from_str::<Value>(&json).unwrap();
            assert!(
                json.len().abs_diff(bytes as usize) <= 16,
                "{shape:?} {bytes}"
            );
        }
    }
}

#[test]
fn a_habit_has_its_percentage_of_the_connections() {
    for (salt, percent) in [(0, 0), (1, 10), (2, 50), (3, 100)] {
        let count = (0..1_000)
            .filter(|item| is_among(*item, percent, salt))
            .count();
        assert!(count.abs_diff(10 * percent as usize) <= percent as usize % 100);
    }
}

#[test]
fn cost_may_grow_with_the_size_or_the_bytes_but_not_quadratically() {
    let cost = |net: f64, bytes| Cost {
        total: net + 0.05,
        idle: 0.05,
        bytes,
    };
    let is_found = |scaled, full| {
        let scaled = Some(scaled);
        let plan = Plan {
            scaled,
            ..Plan::of(1)
        };
        cost::judge(&plan, &[full], &[cost(0.2, 1_000)]).is_some()
    };
    assert!(!is_found(Dimension::Connections, cost(2.5, 10_000)));
    assert!(!is_found(Dimension::Connections, cost(20.0, 100_000)));
    assert!(is_found(Dimension::Connections, cost(20.0, 10_000)));
    assert!(!is_found(Dimension::Streams, cost(2.0, 10_000)));
    assert!(is_found(Dimension::Streams, cost(0.9, 1_000)));
}

#[test]
fn only_a_page_with_the_same_event_shows_it_intact() {
    let published = Published {
        namespace: "/".to_owned(),
        room: "r".to_owned(),
        event: "e1".to_owned(),
        payload: Arc::new(Shape::Text.payload(2)),
    };
    let fate = |event: &str, text: &str, complete: bool| {
        let event = format!(r#"{{"event":"{event}","args":["{text}"],"attachments":[]}}"#);
        published.fate(&format!(r#"{{"events":[{event}],"complete":{complete}}}"#))
    };
    assert_eq!(fate("e1", "xx", true), Fate::Intact);
    assert_eq!(fate("e1", "xy", true), Fate::Changed);
    assert_eq!(fate("e2", "xx", true), Fate::Lost);
    assert_eq!(fate("e2", "xx", false), Fate::Dropped);
}
