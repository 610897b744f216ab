//! Describes the bodies of webhooks for the OpenAPI document.

use schemars::{JsonSchema, SchemaGenerator};

use super::message::{ConnectResponse, EventResponse, Message};

/// Adds a schema for each `type` of request, such as `WebhookConnect`.
pub(crate) fn add_requests(generator: &mut SchemaGenerator) {
    let message = Message::json_schema(generator);
    for variant in message.get("oneOf").unwrap().as_array().unwrap() {
        let kind = variant["properties"]["type"]["const"].as_str().unwrap();
        let name = format!("Webhook{}{}", kind[..1].to_uppercase(), &kind[1..]);
        generator.definitions_mut().insert(name, variant.clone());
    }
}

pub(crate) fn add_responses(generator: &mut SchemaGenerator) {
    generator.subschema_for::<ConnectResponse>();
    generator.subschema_for::<EventResponse>();
}
