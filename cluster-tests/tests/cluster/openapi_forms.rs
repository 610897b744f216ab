//! Tests that the OpenAPI document avoids the forms that break generated clients.
//! `make generated-clients` runs the generators themselves.

use std::collections::BTreeSet;

use serde_json::{Value, json};

const DOCUMENT: &str = include_str!("../../../node/src/api/http/json/openapi.json");

/// Names each form that generators mishandle, with its location.
fn collect(at: &str, schema: &Value, found: &mut Vec<(&'static str, String)>) {
    let forms = |value: &Value| match value {
        Value::Array(forms) => forms.clone(),
        single => vec![single.clone()],
    };
    let is_not_null = |form: &&Value| *form != "null" && **form != json!({ "type": "null" });
    let is_union = |keyword| forms(&schema[keyword]).iter().filter(is_not_null).count() > 1;
    let is = |kind: &str| forms(&schema["type"]).contains(&json!(kind));
    let is_small = schema["maximum"].as_i64().is_some_and(|it| it < 1 << 31);
    let is_header = at.contains("/headers/");
    let is_mixed =
        schema["enum"].is_array() && !forms(&schema["enum"]).iter().all(Value::is_string);
    let is_spelled_twice = is_union("anyOf") && !at.ends_with("/outcomes/items");
    let mut fields = schema["properties"].as_object().into_iter().flatten();
    let faults = [
        ("boolean schema", fields.any(|(_, it)| it.is_boolean())),
        ("union", is_spelled_twice || is_union("type") || is_mixed),
        // The Go client validates each form, and its validator rejects nullable strings.
        ("oneOf", schema["oneOf"].is_array()),
        ("no items", is("array") && !schema["items"].is_object()),
        (
            "32 bits",
            is("integer") && schema["format"] != "int64" && !is_small && !is_header,
        ),
        (
            "implicitly closed",
            is("object")
                && schema["properties"].is_object()
                && schema["additionalProperties"].is_null(),
        ),
    ];
    let faults = faults.into_iter().filter(|(_, is_found)| *is_found);
    found.extend(faults.map(|(fault, _)| (fault, at.to_owned())));
    for (key, child) in schema.as_object().into_iter().flatten() {
        collect(&format!("{at}/{key}"), child, found);
    }
    for (index, child) in schema.as_array().into_iter().flatten().enumerate() {
        collect(&format!("{at}/{index}"), child, found);
    }
}

fn faults(document: &Value) -> Vec<(&'static str, String)> {
    let mut found = Vec::new();
    collect("", document, &mut found);
    found
}

#[test]
fn the_document_has_only_forms_that_generators_handle() {
    assert_eq!(faults(&serde_json::from_str(DOCUMENT).unwrap()), []);
}

#[test]
fn the_check_finds_each_form() {
    let found = faults(&json!({
        "a": { "type": ["string", "number"] },
        "b": { "oneOf": [] },
        "c": { "type": "array" },
        "d": { "type": "integer" },
        "e": { "type": "object", "properties": { "f": true } },
    }));
    let kinds: BTreeSet<&str> = found.iter().map(|(fault, _)| *fault).collect();
    assert_eq!(kinds.len(), 6, "{kinds:?}");
}

/// Collects the object schemas below `value`, by their location after references are resolved.
fn objects<'a>(document: &'a Value, at: &str, value: &'a Value) -> Vec<(String, &'a Value)> {
    let named = value["$ref"].as_str();
    let value = named.map_or(value, |name| document.pointer(&name[1..]).unwrap());
    let mut found = Vec::new();
    if value["properties"].is_object() {
        found.push((at.to_owned(), value));
    }
    for (key, child) in value.as_object().into_iter().flatten() {
        found.extend(objects(document, &format!("{at}/{key}"), child));
    }
    for (index, child) in value.as_array().into_iter().flatten().enumerate() {
        found.extend(objects(document, &format!("{at}/{index}"), child));
    }
    found
}

/// A later version can then add fields without breaking generated clients.
#[test]
fn response_schemas_allow_unknown_fields() {
    let document: Value = serde_json::from_str(DOCUMENT).unwrap();
    let mut found = Vec::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let at = format!("{method} {path}");
            found.extend(objects(&document, &at, &operation["responses"]));
        }
    }
    assert!(found.len() > 100, "the responses were not found");
    found.retain(|(_, object)| object["additionalProperties"] != true);
    assert!(found.is_empty(), "{found:#?}");
}
