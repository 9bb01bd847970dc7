//! Compares answers with the OpenAPI description. Stricter than JSON Schema: a field that is not described is an error.

use super::{HttpAnswer, list};
use serde_json::Value;
use std::sync::LazyLock;

pub(super) static DESCRIPTION: LazyLock<Value> =
    LazyLock::new(|| serde_json::from_str(include_str!("../../../../server/src/http/openapi.json")).unwrap());

/// Follows a `$ref`.
pub(super) fn resolved(value: &Value) -> &Value {
    let Some(reference) = value["$ref"].as_str() else { return value };
    DESCRIPTION.pointer(&reference[1..]).unwrap_or_else(|| panic!("{reference} leads nowhere"))
}

/// Panics unless status, headers, type and body are as described. Requests that are not described pass.
pub(super) fn check_answer(request: &str, answer: &HttpAnswer) {
    let (method, target) = request.split_once(' ').unwrap();
    let path = target.split('?').next().unwrap();
    let path = if path.starts_with("/v1/kv/") { "/v1/kv/{key}" } else { path };
    let Some(operation) = DESCRIPTION["paths"][path].get(method.to_ascii_lowercase()) else { return };
    let response = operation["responses"].get(answer.status.to_string());
    let response =
        resolved(response.unwrap_or_else(|| panic!("{request}: the status is not described: {answer:?}")));
    for (name, header) in response["headers"].as_object().into_iter().flatten() {
        let is_there = answer.header(&name.to_ascii_lowercase()).is_some();
        assert!(is_there || resolved(header)["required"] != true, "{request}: no {name}");
    }
    let Some(kind) = answer.header("content-type") else { return };
    let content = response["content"].get(kind.split(';').next().unwrap());
    let content = content.unwrap_or_else(|| panic!("{request}: {kind} is not described"));
    if let Some(Err(why)) = content.get("schema").map(|schema| check(schema, &answer.json)) {
        panic!("{request}: {why}");
    }
}

fn check(schema: &Value, value: &Value) -> Result<(), String> {
    let schema = resolved(schema);
    let is = |kind: &Value| match kind.as_str().unwrap() {
        "null" => value.is_null(),
        "boolean" => value.is_boolean(),
        "integer" => value.is_i64() || value.is_u64(),
        "number" => value.is_number(),
        "string" => value.is_string(),
        "array" => value.is_array(),
        "object" => value.is_object(),
        other => panic!("{other} is no type"),
    };
    let alternatives = schema.get("oneOf").or(schema.get("anyOf"));
    if let Some(alternatives) = alternatives {
        let fits = list(alternatives).iter().any(|schema| check(schema, value).is_ok());
        return if fits { Ok(()) } else { Err(format!("{value} fits none of {alternatives}")) };
    }
    let kinds = schema["type"].as_array().map_or(std::slice::from_ref(&schema["type"]), Vec::as_slice);
    if !kinds.iter().any(is) || schema["enum"].as_array().is_some_and(|values| !values.contains(value)) {
        return Err(format!("{value} is not {} {}", schema["type"], schema["enum"]));
    }
    for element in value.as_array().into_iter().flatten() {
        check(&schema["items"], element)?;
    }
    let Some(fields) = value.as_object() else { return Ok(()) };
    let mut required = schema["required"].as_array().into_iter().flatten();
    if let Some(name) = required.find(|name| !fields.contains_key(name.as_str().unwrap())) {
        return Err(format!("{name} is missing"));
    }
    fields.iter().try_for_each(|(name, field)| {
        let described = schema["properties"].get(name).or(schema.get("additionalProperties"));
        check(described.ok_or(format!("{name} is not described"))?, field)
            .map_err(|why| format!("{name}: {why}"))
    })
}

#[test]
fn answers_that_differ_from_their_schema_are_seen() {
    use serde_json::json;
    let receipt = |value| check(&json!({ "$ref": "#/components/schemas/Receipt" }), &value);
    let ack = |durable| json!([{ "member": "s1", "owner": true, "durable": durable }]);
    assert_eq!(receipt(json!({ "epoch": 1, "required": 2, "acks": ack(json!(true)) })), Ok(()));
    for (value, why) in [
        (json!({ "epoch": 1, "required": 2, "acks": ack(json!(null)) }), "acks: durable: null is not"),
        (json!({ "epoch": 1, "acks": [] }), "is missing"),
        (json!({ "epoch": 1, "required": 2, "acks": [], "more": 1 }), "more is not described"),
    ] {
        assert!(receipt(value).unwrap_err().contains(why), "{why}");
    }
}
