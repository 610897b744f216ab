//! Compares the current OpenAPI document with the released ones. Every request in its canonical
//! spelling must remain valid, and every response must keep its fields. `api_fuzz` checks that a
//! node follows its document, and `spellings` that it accepts the other spellings.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::{RELEASES, expect_kept, released_text};

pub(super) const TODAY: &str = include_str!("../../../../node/src/api/http/json/openapi.json");
/// Ignored keywords: descriptions, hints for generators, and keywords that only forbid additions.
const SILENT: [&str; 9] = [
    "format",
    "description",
    "summary",
    "title",
    "example",
    "examples",
    "default",
    "deprecated",
    "additionalProperties",
];
/// Bounds on request values: the keyword, and whether it may only grow.
const BOUNDS: [(&str, bool); 6] = [
    ("maximum", true),
    ("maxItems", true),
    ("maxLength", true),
    ("minimum", false),
    ("minItems", false),
    ("minLength", false),
];

/// The pattern of an offset in a response.
const OFFSET: &str = r"^[0-9a-z]+\.[0-9a-z]+\.[0-9a-z]+$";
/// The pattern of an offset in a request. It matches every form that a release has accepted.
const ANY_OFFSET: &str = r"^([0-9a-z]+(\.[0-9a-z]+\.[0-9a-z]+){1,2})?$";

/// Whether a value is part of a request or a response.
#[derive(Clone, Copy, PartialEq)]
enum Way {
    Asked,
    Answered,
}

struct Comparison {
    released: Value,
    today: Value,
    broken: Vec<String>,
}

pub(super) fn resolve<'a>(document: &'a Value, value: &'a Value) -> &'a Value {
    match value["$ref"].as_str() {
        Some(name) => document.pointer(&name[1..]).unwrap(),
        None => value,
    }
}

fn texts(value: &Value) -> BTreeSet<String> {
    match value {
        Value::Array(items) => items.iter().map(ToString::to_string).collect(),
        Value::Null => BTreeSet::new(),
        single => BTreeSet::from([single.to_string()]),
    }
}

fn required_parameters(document: &Value, operation: &Value) -> BTreeSet<String> {
    let all = operation["parameters"].as_array().into_iter().flatten();
    all.map(|parameter| resolve(document, parameter))
        .filter(|parameter| parameter["required"] == true)
        .map(|parameter| format!("{} in {}", parameter["name"], parameter["in"]))
        .collect()
}

impl Comparison {
    fn complain(&mut self, at: &str, what: &str) {
        self.broken.push(format!("{at}: {what}"));
    }

    fn operation(&mut self, at: &str, old: &Value, new: &Value) {
        for parameter in old["parameters"].as_array().into_iter().flatten() {
            let old = resolve(&self.released, parameter).clone();
            let at = format!("{at} parameter {}", old["name"]);
            let same = |new: &&Value| new["name"] == old["name"] && new["in"] == old["in"];
            let all = new["parameters"].as_array().into_iter().flatten();
            let mut all = all.map(|new| resolve(&self.today, new));
            match all.find(same).cloned() {
                Some(new) => self.schema(&at, &old["schema"], &new["schema"], Way::Asked),
                None => self.complain(&at, "is not there"),
            }
        }
        let required = required_parameters(&self.today, new);
        for name in required.difference(&required_parameters(&self.released, old)) {
            self.complain(at, &format!("parameter {name} is required now"));
        }
        self.content(at, &old["requestBody"], &new["requestBody"], Way::Asked);
        for (status, old) in old["responses"].as_object().unwrap() {
            let new = new["responses"][status].clone();
            // Removing an error response breaks no client.
            if new.is_null() && !status.starts_with('2') {
                continue;
            }
            let at = format!("{at} answer {status}");
            let old = resolve(&self.released, old).clone();
            let new = resolve(&self.today, &new).clone();
            self.content(&at, &old, &new, Way::Answered);
        }
    }

    fn content(&mut self, at: &str, old: &Value, new: &Value, way: Way) {
        for (kind, old) in old["content"].as_object().into_iter().flatten() {
            match new["content"].get(kind) {
                Some(new) => self.schema(at, &old["schema"], &new["schema"], way),
                None => self.complain(at, &format!("{kind} is not there")),
            }
        }
    }

    fn schema(&mut self, at: &str, old: &Value, new: &Value, way: Way) {
        let old = resolve(&self.released, old).clone();
        let new = resolve(&self.today, new).clone();
        // The forms of a choice exclude each other, so both keywords accept the same values.
        if let (Some(old), Some(new)) = (old.get("oneOf"), new.get("anyOf")) {
            return self.choice(at, old, new, way);
        }
        // A single form that became a choice is compared as a choice of one.
        if old.get("anyOf").is_none() && new.get("anyOf").is_some() {
            let choice = json!({ "anyOf": [old] });
            return self.schema(at, &choice, &new, way);
        }
        let empty = Map::new();
        for (word, old) in old.as_object().unwrap_or(&empty) {
            let new = &new[word];
            let bound = BOUNDS.iter().find(|(name, _)| name == word);
            match word.as_str() {
                word if SILENT.contains(&word) => {}
                "properties" => {
                    for (name, old) in old.as_object().unwrap() {
                        let at = format!("{at} {name}");
                        match new.get(name) {
                            Some(new) => self.schema(&at, old, new, way),
                            None => self.complain(&at, "is not there"),
                        }
                    }
                }
                "items" => self.schema(&format!("{at}[]"), old, new, way),
                // A request may still omit optional fields, and a response keeps its required
                // fields.
                "required" if way == Way::Answered && texts(old).is_subset(&texts(new)) => {}
                "required" if way == Way::Asked && texts(new).is_subset(&texts(old)) => {}
                // Requests may accept more values. Responses may not add values.
                "type" | "enum" if way == Way::Asked && texts(old).is_subset(&texts(new)) => {}
                "type" | "enum"
                    if way == Way::Answered
                        && !new.is_null()
                        && texts(new).is_subset(&texts(old)) => {}
                _ if bound.is_some() && new.is_null() => {}
                _ if bound.is_some_and(|(_, grows)| {
                    let (old, new) = (old.as_f64().unwrap(), new.as_f64().unwrap());
                    way == Way::Answered || if *grows { new >= old } else { new <= old }
                }) => {}
                "pattern" if way == Way::Asked && old == OFFSET && new == ANY_OFFSET => {}
                "anyOf" | "oneOf" => self.choice(at, old, new, way),
                _ if old == new => {}
                _ => self.complain(at, &format!("{word} was {old} and is {new}")),
            }
        }
        // Any other new keyword would forbid some requests.
        let more = new.as_object().unwrap_or(&empty).keys();
        for word in more.filter(|word| old.get(word).is_none()) {
            if way == Way::Asked && !SILENT.contains(&word.as_str()) {
                self.complain(at, &format!("{word} is new: {}", new[word]));
            }
        }
    }

    /// Each released request variant must remain, and each response variant must be a released one.
    fn choice(&mut self, at: &str, old: &Value, new: &Value, way: Way) {
        let none = Vec::new();
        let (old, new) = (old.as_array().unwrap(), new.as_array().unwrap_or(&none));
        let fits = |old: &Value, new: &Value| {
            let mut alone = Self {
                released: self.released.clone(),
                today: self.today.clone(),
                broken: Vec::new(),
            };
            alone.schema(at, old, new, way);
            alone.broken.is_empty()
        };
        let kept = match way {
            Way::Asked => old.iter().all(|old| new.iter().any(|new| fits(old, new))),
            Way::Answered => new.iter().all(|new| old.iter().any(|old| fits(old, new))),
        };
        if !kept || new.is_empty() {
            self.complain(at, "has other forms");
        }
    }
}

/// The changes in `today` that break clients written for `released`.
fn broken(released: Value, today: Value) -> Vec<String> {
    let paths = released["paths"].as_object().unwrap().clone();
    let mut comparison = Comparison {
        released,
        today,
        broken: Vec::new(),
    };
    for (path, methods) in &paths {
        for (method, old) in methods.as_object().unwrap() {
            let at = format!("{method} {path}");
            match comparison.today["paths"][path].get(method).cloned() {
                Some(new) => comparison.operation(&at, old, &new),
                None => comparison.complain(&at, "is not there"),
            }
        }
    }
    comparison.broken
}

pub(super) fn document(release: &str) -> Value {
    serde_json::from_str(&released_text(release, "openapi.json")).unwrap()
}

/// Reduces each value of a released request to its canonical spelling, which is listed first.
fn canonical(mut document: Value) -> Value {
    fn reduce(schema: &mut Value) {
        let forms = schema["anyOf"].as_array();
        let no_spellings = [
            json!({ "type": "null" }),
            json!({ "$ref": "#/components/schemas/Refused" }),
        ];
        if forms.is_some_and(|forms| !forms.iter().any(|form| no_spellings.contains(form))) {
            *schema = schema["anyOf"][0].take();
        }
        match schema {
            Value::Array(items) if items.starts_with(&[json!("string"), json!("number")]) => {
                items.remove(1);
            }
            Value::Array(items) if items.ends_with(&[json!("")]) => drop(items.pop()),
            Value::Array(items) => items.iter_mut().for_each(reduce),
            Value::Object(keywords) => keywords.values_mut().for_each(reduce),
            _ => {}
        }
    }
    if let Some(offset) = document.pointer_mut("/components/schemas/RequestOffset") {
        *offset = json!({ "type": "string", "pattern": ANY_OFFSET });
    }
    reduce(&mut document);
    document
}

#[test]
fn every_released_route_parameter_and_field_is_still_there() {
    let today: Value = serde_json::from_str(TODAY).unwrap();
    for release in RELEASES {
        let broken = broken(canonical(document(release)), today.clone());
        expect_kept(&format!("HTTP routes of {release}"), &broken);
    }
}

/// Tests the comparison itself with compatible additions and with breaking changes.
#[test]
fn the_api_comparison_allows_additions_and_detects_breaking_changes() {
    let changed = |pointer: &str, value: Value| {
        let mut today = document(RELEASES[0]);
        let (parent, name) = pointer.rsplit_once('/').unwrap();
        let parent = today.pointer_mut(parent).unwrap();
        let parent = parent.as_object_mut().unwrap();
        match value {
            Value::Null => drop(parent.remove(name).unwrap()),
            value => drop(parent.insert(name.to_owned(), value)),
        }
        broken(document(RELEASES[0]), today)
    };
    let publish = "/components/schemas/Publish";
    let status = "/components/schemas/Status";
    let text = || json!({ "type": "string" });
    let key = document(RELEASES[0])
        .pointer(&format!("{publish}/properties/key"))
        .cloned();
    let zone = document(RELEASES[0])
        .pointer(&format!("{status}/properties/zone"))
        .cloned();
    let or_list = |form: Option<Value>| json!({ "anyOf": [form.unwrap(), { "type": "array" }] });
    let passes = [
        (format!("{publish}/properties/key"), or_list(key)),
        (format!("{publish}/properties/more"), text()),
        (format!("{publish}/properties/rooms/maxItems"), json!(2000)),
        (format!("{status}/properties/more"), text()),
        ("/paths/~1v1~1more".to_owned(), json!({})),
    ];
    for (pointer, value) in passes {
        assert_eq!(changed(&pointer, value), [""; 0], "{pointer}");
    }
    let breaks = [
        (
            format!("{publish}/properties/key"),
            or_list(Some(json!({ "type": "integer" }))),
        ),
        (format!("{status}/properties/zone"), or_list(zone)),
        (format!("{publish}/properties/key"), Value::Null),
        (format!("{publish}/properties/rooms/maxItems"), json!(10)),
        (format!("{publish}/required"), json!(["event", "key"])),
        (format!("{status}/properties/zone"), Value::Null),
        (format!("{status}/properties/node_id/type"), json!("string")),
        (format!("{status}/required"), json!(["node_id"])),
        ("/paths/~1v1~1rooms/get".to_owned(), Value::Null),
        (
            "/components/schemas/Published/properties/offset".to_owned(),
            json!({ "type": "integer" }),
        ),
        (
            "/paths/~1v1~1openapi.json/get/parameters".to_owned(),
            json!([{ "name": "more", "in": "query", "required": true }]),
        ),
        (
            "/components/parameters/namespace/name".to_owned(),
            json!("ns"),
        ),
    ];
    for (pointer, value) in breaks {
        assert!(!changed(&pointer, value).is_empty(), "{pointer}");
    }
}
