//! The OpenAPI document lists every path, and the responses match its schemas.

use mnemon_http::{HttpConfig, LogBuffer, routes};
use mnemon_table::schema::Schema;
use serde_json::Value;

use crate::stand_in::{MockNode, TestServer};

/// Describes how a value violates its schema, if it does: an unknown or missing field, or a wrong type.
fn schema_violation(document: &Value, schema: &Value, value: &Value) -> Option<String> {
    if value.is_null() && schema["nullable"] == true {
        return None;
    }
    if let Some(name) = schema["$ref"].as_str() {
        let schema = document.pointer(name.strip_prefix('#')?).expect("references lead somewhere");
        return schema_violation(document, schema, value);
    }
    for list in ["anyOf", "oneOf"] {
        if let Some(schemas) = schema[list].as_array() {
            let mut all = schemas.iter().map(|schema| schema_violation(document, schema, value));
            return if all.any(|found| found.is_none()) {
                None
            } else {
                Some(format!("{value} is none of {schemas:?}"))
            };
        }
    }
    if let Some(schemas) = schema["allOf"].as_array() {
        return schemas.iter().find_map(|schema| schema_violation(document, schema, value));
    }
    let is_right = match schema["type"].as_str() {
        Some("object") => value.is_object(),
        Some("array") => value.is_array(),
        Some("string") => value.is_string(),
        Some("boolean") => value.is_boolean(),
        Some("integer") => value.is_i64() || value.is_u64(),
        Some("number") => value.is_number(),
        _ => true,
    };
    if !is_right {
        return Some(format!("{value} is no {}", schema["type"]));
    }
    if let Some(items) = value.as_array() {
        return items.iter().find_map(|item| schema_violation(document, &schema["items"], item));
    }
    let (fields, known) = (value.as_object()?, schema["properties"].as_object()?);
    let required = schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let missing =
        required.filter(|name| !fields.contains_key(*name)).map(|name| format!("{name} is missing"));
    let wrong = fields.iter().filter_map(|(name, value)| match known.get(name) {
        None => Some(format!("{name} is unknown")),
        Some(schema) => schema_violation(document, schema, value).map(|found| format!("{name}: {found}")),
    });
    missing.chain(wrong).next()
}

#[test]
fn the_document_names_every_path_and_answers_are_as_it_says() {
    let (site, node) = TestServer::start(
        HttpConfig::default(),
        MockNode { logs: Some(LogBuffer::new()), ..MockNode::new() },
    );
    site.runtime.block_on(node.catalog.admin().create(Schema::builder("orders").build().unwrap())).unwrap();
    let document: Value = serde_json::from_str(&site.get("/api/v1/openapi.json").body).unwrap();
    let paths = document["paths"].as_object().unwrap();
    let named: usize = paths.values().map(|methods| methods.as_object().unwrap().len()).sum();
    assert_eq!(named, routes().count());
    let mut compared = 0;
    for route in routes() {
        let operation = &paths[route.path][route.method.to_ascii_lowercase()];
        assert!(operation["summary"].as_str().is_some_and(|text| text.ends_with('.')), "{}", route.path);
        let schema = &operation["responses"]["2XX"]["content"]["application/json"]["schema"];
        let answer = site.ask(route.method, &route.path.replace("{name}", "orders"), None, "");
        if schema.is_null() || answer.status != 200 {
            continue;
        }
        let answer: Value = serde_json::from_str(&answer.body).unwrap();
        assert_eq!(schema_violation(&document, schema, &answer), None, "{}: {answer}", route.path);
        compared += 1;
    }
    assert!(compared > 15, "only {compared} paths were compared");
}

#[test]
fn a_field_that_the_document_does_not_have_is_found() {
    let document = serde_json::json!({ "a": { "type": "object", "properties": { "b": { "type": "string" } }, "required": ["b"] } });
    let found = |value: Value| schema_violation(&document, &serde_json::json!({ "$ref": "#/a" }), &value);
    assert_eq!(found(serde_json::json!({ "b": "" })), None);
    for wrong in
        [serde_json::json!({}), serde_json::json!({ "b": 1 }), serde_json::json!({ "b": "", "c": 1 })]
    {
        assert!(found(wrong.clone()).is_some(), "{wrong}");
    }
}
