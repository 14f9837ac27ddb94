//! The OpenAPI document, generated from the list of paths and their request and response types.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};

use crate::api::Failure;
use crate::paths::{Entry, ResponseType, entries};
use crate::route::{Shared, json as respond};

/// `GET /api/v1/openapi.json`
pub(crate) async fn document(State(shared): State<Shared>) -> Response {
    respond(StatusCode::OK, &describe(shared.node.version()))
}

fn describe(version: &str) -> Value {
    let mut schemas = SchemaSettings::openapi3().into_generator();
    let mut paths: Map<String, Value> = Map::new();
    for entry in entries() {
        let method = entry.route.method.to_ascii_lowercase();
        let operation = operation(&entry, &mut schemas);
        let path = paths.entry(entry.route.path).or_insert_with(|| json!({}));
        if let Some(path) = path.as_object_mut() {
            path.insert(method, operation);
        }
    }
    let security = json!({ "user": { "type": "http", "scheme": "basic" }, "default": { "type": "http", "scheme": "bearer" } });
    json!({
        "openapi": "3.0.3",
        "info": {
            "title": "Mnemon",
            "version": version,
            "description": "The operator API of a Mnemon node. Fields may be added within a version; clients must \
             ignore unknown fields.",
        },
        "paths": paths,
        "components": { "schemas": schemas.take_definitions(true), "securitySchemes": security },
    })
}

fn operation(entry: &Entry, schemas: &mut SchemaGenerator) -> Value {
    let route = entry.route;
    let names = route.path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let text = json!({ "type": "string" });
    let in_path = names.map(|name| json!({ "name": name, "in": "path", "required": true, "schema": text }));
    let in_query = entry
        .query
        .iter()
        .map(|(name, means)| json!({ "name": name, "in": "query", "description": means, "schema": text }));
    let parameters: Vec<Value> = in_path.chain(in_query).collect();
    let content = match entry.answers {
        ResponseType::Text(kind @ "application/json") => json!({ kind: { "schema": { "type": "object" } } }),
        ResponseType::Text(kind) => json!({ kind: { "schema": text } }),
        ResponseType::Json(schema) => json!({ "application/json": { "schema": schema(schemas) } }),
    };
    let failure = json!({ "application/json": { "schema": schemas.subschema_for::<Failure>() } });
    let mut operation = json!({
        "summary": entry.summary,
        "parameters": parameters,
        "responses": {
            "2XX": { "description": "The request has completed or started.", "content": content },
            "default": { "description": "The error and a suggested remedy.", "content": failure },
        },
    });
    if let Some(schema) = entry.request_body {
        let schema = schema(schemas);
        operation["requestBody"] = json!({ "content": { "application/json": { "schema": schema } } });
    }
    if let Some(role) = route.role {
        operation["description"] = json!(format!("Requires the role {role}."));
        operation["security"] = json!([{ "user": [] }, { "default": [] }]);
    }
    operation
}
