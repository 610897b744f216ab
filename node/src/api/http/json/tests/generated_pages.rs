//! Generates the schemas of the JSON bodies in `openapi.json`, and adds the parameters that all
//! routes have. The rest of that file is hand-written.
//!
//! Users generate clients from the document. The transforms therefore keep the established form of
//! each schema, even where the form that schemars chooses accepts the same values.

use std::collections::BTreeMap;

use schemars::Schema;
use schemars::generate::SchemaSettings;
use schemars::transform::{RecursiveTransform, Transform};
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use crate::api::http::diagnostics::{DenialList, SlowList};
use crate::api::http::json::{OPENAPI, fences, follow, requests, responses};
use crate::api::http::scopes::rule;
use crate::api::http::{admin, settings, status};
use crate::backend::webhook;
use crate::diagnostics::{Explanation, NamespaceList, Problems, SeriesReport};
use crate::testing::check_generated;

/// Fields of the diagnostics that this version always sends, but the document does not promise.
const OPTIONAL: [&str; 6] = [
    "arrived",
    "caused_by",
    "config_warnings",
    "details",
    "hosts",
    "round_trips",
];

#[test]
fn the_openapi_schemas_match_the_rust_types() {
    let mut document: Value = serde_json::from_str(OPENAPI).unwrap();
    let mut components = request_schemas();
    for (name, schema) in response_schemas() {
        let shared = components.entry(&name).or_insert_with(|| schema.clone());
        assert_eq!(*shared, schema, "two schemas are named {name}");
    }
    document["components"]["schemas"] = components.into();
    for (path, mut schema) in diagnostics_schemas() {
        RecursiveTransform(diagnostics_form).transform(&mut schema);
        let response = &mut document["paths"][path]["get"]["responses"]["200"];
        response["content"]["application/json"]["schema"] = schema.into();
    }
    add_common_parameters(&mut document);
    let text = serde_json::to_string_pretty(&InOrderOf(&document, OPENAPI)).unwrap() + "\n";
    // JSON contains no NUL, so the generated part is the whole file.
    check_generated("node/src/api/http/json/openapi.json", "", "\0", &text);
}

/// Adds the parameter that middleware reads. A stream cannot be forwarded to another node.
fn add_common_parameters(document: &mut Value) {
    let reference = json!({ "$ref": "#/components/parameters/node" });
    let paths = document["paths"].as_object_mut().unwrap().iter_mut();
    for (_, methods) in paths.filter(|(path, _)| !rule(path).is_stream) {
        for operation in methods.as_object_mut().unwrap().values_mut() {
            let operation = operation.as_object_mut().unwrap();
            let listed = operation.entry("parameters").or_insert(json!([]));
            let listed = listed.as_array_mut().unwrap();
            if !listed.contains(&reference) {
                listed.push(reference.clone());
            }
        }
    }
}

fn settings(form: fn(&mut Schema)) -> SchemaSettings {
    SchemaSettings::draft2020_12()
        .with(|settings| settings.definitions_path = "/components/schemas".into())
        .with_transform(RecursiveTransform(form))
}

/// The bodies that a node reads.
fn request_schemas() -> Map<String, Value> {
    let mut generator = settings(request_form).for_deserialize().into_generator();
    generator.subschema_for::<admin::NoArguments>();
    generator.subschema_for::<admin::Transfer>();
    generator.subschema_for::<admin::Snapshot>();
    generator.subschema_for::<admin::AddNode>();
    generator.subschema_for::<admin::RemoveNode>();
    generator.subschema_for::<settings::PreviewSettings>();
    generator.subschema_for::<requests::Publish>();
    generator.subschema_for::<requests::PublishBatch>();
    generator.subschema_for::<requests::EmitWithAck>();
    generator.subschema_for::<requests::ServerSideEmit>();
    generator.subschema_for::<requests::SocketsJoin>();
    generator.subschema_for::<requests::SocketsLeave>();
    generator.subschema_for::<requests::DisconnectSockets>();
    generator.subschema_for::<requests::SetData>();
    generator.subschema_for::<requests::Revoke>();
    generator.subschema_for::<requests::LiftRevocation>();
    generator.subschema_for::<requests::DeleteEvent>();
    generator.subschema_for::<requests::RenewTokens>();
    generator.subschema_for::<crate::api::http::backups::RecordBackup>();
    generator.subschema_for::<fences::SelectNamespaces>();
    generator.subschema_for::<fences::OpenNamespaces>();
    generator.subschema_for::<fences::ReleaseSplit>();
    generator.subschema_for::<fences::AcceptSplit>();
    webhook::schemas::add_responses(&mut generator);
    generator.take_definitions(true)
}

/// The bodies that a node writes.
fn response_schemas() -> Map<String, Value> {
    let mut generator = settings(response_form).for_serialize().into_generator();
    generator.subschema_for::<status::StatusResponse>();
    generator.subschema_for::<admin::Added>();
    generator.subschema_for::<admin::Snapshots>();
    generator.subschema_for::<settings::SettingsPreview>();
    generator.subschema_for::<settings::SettingsConfirmed>();
    generator.subschema_for::<responses::Done>();
    generator.subschema_for::<responses::Published>();
    generator.subschema_for::<responses::Outcomes>();
    generator.subschema_for::<responses::Applied>();
    generator.subschema_for::<responses::Revocations>();
    generator.subschema_for::<responses::Answers>();
    generator.subschema_for::<responses::ServerAnswers>();
    generator.subschema_for::<responses::Sockets>();
    generator.subschema_for::<responses::Members>();
    generator.subschema_for::<responses::Rooms>();
    generator.subschema_for::<responses::History>();
    generator.subschema_for::<responses::StoredEvent>();
    generator.subschema_for::<fences::Released>();
    generator.subschema_for::<fences::Fences>();
    generator.subschema_for::<follow::Logged>();
    generator.subschema_for::<follow::Lifecycle>();
    generator.subschema_for::<follow::Position>();
    webhook::schemas::add_requests(&mut generator);
    generator.take_definitions(true)
}

/// The responses that have no name in the document, by path.
fn diagnostics_schemas() -> [(&'static str, Schema); 6] {
    let mut generator = SchemaSettings::draft2020_12()
        .with(|settings| settings.inline_subschemas = true)
        .for_serialize()
        .into_generator();
    [
        ("/v1/problems", generator.subschema_for::<Problems>()),
        ("/v1/series", generator.subschema_for::<SeriesReport>()),
        ("/v1/refused", generator.subschema_for::<DenialList>()),
        ("/v1/slow", generator.subschema_for::<SlowList>()),
        ("/v1/namespaces", generator.subschema_for::<NamespaceList>()),
        ("/v1/explain", generator.subschema_for::<Explanation>()),
    ]
}

fn request_form(schema: &mut Schema) {
    if schema.get("format") == Some(&json!("uint32")) {
        let keywords = schema.ensure_object();
        keywords.entry("maximum").or_insert(u32::MAX.into());
    }
    plain_enum(schema);
    common_form(schema);
}

fn response_form(schema: &mut Schema) {
    schema.remove("minimum");
    if let Some(Value::Object(ok)) = schema.pointer_mut("/properties/ok") {
        ok.entry("const").or_insert(true.into());
    }
    open_object(schema);
    common_form(schema);
}

fn diagnostics_form(schema: &mut Schema) {
    if let Some(Value::Array(required)) = schema.get_mut("required") {
        required.retain(|name| !OPTIONAL.contains(&name.as_str().unwrap()));
    }
    open_object(schema);
    plain_enum(schema);
    common_form(schema);
}

/// Allows unknown fields explicitly. Otherwise OpenAPI Generator's clients reject them.
fn open_object(schema: &mut Schema) {
    if schema.get("properties").is_some() {
        schema.insert("additionalProperties".to_owned(), true.into());
    }
}

/// Removes the traces of Rust: unsigned integers, sets, `Default` values and wrapped comments.
fn common_form(schema: &mut Schema) {
    let format = schema.remove("format");
    if format.is_some_and(|format| format.as_str().unwrap().contains("int")) {
        // Without a format, generators choose 32 bits with a sign.
        schema.insert("format".to_owned(), "int64".into());
    }
    for keyword in ["uniqueItems", "default"] {
        schema.remove(keyword);
    }
    // Some generators cannot read the schema `true`.
    for pointer in ["/items", "/properties/data"] {
        if let Some(any @ Value::Bool(true)) = schema.pointer_mut(pointer) {
            *any = json!({});
        }
    }
    if let Some(Value::String(text)) = schema.get_mut("description") {
        *text = text.replace('\n', " ").replace("`None`", "null");
    }
}

/// Reduces an enum to its values. schemars gives each documented variant its own schema.
fn plain_enum(schema: &mut Schema) {
    if let Some(Value::Array(variants)) = schema.remove("oneOf") {
        let value = |variant: &Value| variant.get("const").cloned();
        let values: Option<Value> = variants.iter().map(value).collect();
        let values = values.expect("each variant has a doc comment and no fields");
        schema.insert("enum".to_owned(), values);
    }
    if schema.get("enum").is_some() {
        schema.remove("type");
    }
}

/// Serializes a value with the key order of its previous JSON text, and with new keys last. The
/// constructors of generated clients take their arguments in the order of the properties.
struct InOrderOf<'a>(&'a Value, &'a str);

impl Serialize for InOrderOf<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let Self(value, text) = *self;
        match value {
            Value::Array(items) => {
                let old: Vec<&RawValue> = serde_json::from_str(text).unwrap_or_default();
                let mut old = old.into_iter().map(RawValue::get);
                let ordered = |item| Self(item, old.next().unwrap_or_default());
                to.collect_seq(items.iter().map(ordered))
            }
            Value::Object(fields) => {
                let old: BTreeMap<String, &RawValue> =
                    serde_json::from_str(text).unwrap_or_default();
                let old = |key: &str| old.get(key).copied().map_or("", RawValue::get);
                let fields = fields.iter().map(|(key, it)| (key, Self(it, old(key))));
                let mut fields: Vec<_> = fields.collect();
                // The old values are slices of `text`, so their addresses give their order.
                fields.sort_by_key(|(_, Self(_, old))| (old.is_empty(), old.as_ptr()));
                to.collect_map(fields)
            }
            scalar => scalar.serialize(to),
        }
    }
}
